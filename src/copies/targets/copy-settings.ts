/**
 * Gives a copy the tags and the lock of its source. It first reads what the target has, because some servers ignore
 * what they cannot hold.
 */
import { asOperatingError, type OperatingError, refuse } from '../../base/errors.js';
import { escapeXml } from '../../base/values/xml-text.js';
import { parseDateMs } from '../../data/disk/s3/answers.js';
import { type BucketHttpAnswer, type BucketHttpCall, withDocument } from '../../data/disk/s3/bucket-http.js';
import { settingCall } from '../../data/disk/s3/bucket-settings.js';
import { isTransient, errorHttpStatus } from '../../data/disk/s3/failures.js';
import { retentionCall } from '../../data/disk/s3/object-versions.js';
import { objectTags } from '../../frontend/s3/protocol/tags.js';
import type { Retention } from '../../engine/namespace/api/locks.js';
import type { ObjectInfo } from '../../engine/namespace/api/object-store.js';

/** The names of the retention modes in the S3 API. */
export const MODES = { governance: 'GOVERNANCE', compliance: 'COMPLIANCE' } as const;

/** The copy of a version at the target, with the function that sends requests there. */
export interface ReplicatedObject {
  readonly key: string;
  readonly versionId: string | undefined;
  readonly ask: (call: BucketHttpCall) => Promise<BucketHttpAnswer>;
}

/** The server, or this bucket of it, does not offer what a request has asked for. */
export function isUnsupportedByTarget(error: OperatingError): boolean {
  if (error.code === 'ENOTSUP') return true;
  return error.code === 'EIO' && !isTransient(error) && [400, 405, 501].includes(errorHttpStatus(error) ?? 0);
}

/** Returns a retention unless it has ended. Some servers keep whole seconds, so the end is rounded up. */
export function inForce(retention: Retention | undefined, nowMs: number): Retention | undefined {
  return retention !== undefined && retention.untilMs > nowMs
    ? { ...retention, untilMs: 1000 * Math.ceil(retention.untilMs / 1000) }
    : undefined;
}

/** A key that may only write learns nothing, and so writes in any case. */
function unknownIfDenied(thrown: unknown): undefined {
  if (errorHttpStatus(asOperatingError(thrown)) !== 403) throw thrown;
}

export async function copyTags({ key, versionId, ask }: ReplicatedObject, { metadata }: ObjectInfo): Promise<void> {
  const tags = objectTags(metadata);
  const tagging = { key, query: { versionId, tagging: '' } };
  const isSame = async (): Promise<boolean | undefined> => {
    const found = await ask({ ...tagging, method: 'GET' }).catch(unknownIfDenied);
    const elements = found?.document?.first('TagSet')?.all('Tag') ?? [];
    const there = new Map(elements.map((tag) => [tag.textOf('Key'), tag.textOf('Value') ?? '']));
    return found && there.size === tags.length && tags.every(([name, value]) => there.get(name) === value);
  };
  try {
    if ((await isSame()) === true) return;
    if (tags.length === 0) {
      await ask({ ...tagging, method: 'DELETE' });
    } else {
      const elements = tags.map(
        ([name, value]) => `<Tag><Key>${escapeXml(name)}</Key><Value>${escapeXml(value)}</Value></Tag>`,
      );
      await ask(await withDocument({ ...tagging, method: 'PUT' }, 'Tagging', `<TagSet>${elements.join('')}</TagSet>`));
    }
  } catch (thrown) {
    if (tags.length > 0 || !isUnsupportedByTarget(asOperatingError(thrown))) throw thrown;
  }
}

/**
 * Gives a copy the retention and legal hold of its version. It never shortens or weakens a retention.
 * @param isNew the copy cannot have a legal hold that must be lifted
 */
export async function copyLock(
  { key, versionId, ask }: ReplicatedObject,
  lock: ObjectInfo['lock'],
  nowMs: number,
  isNew: boolean,
): Promise<void> {
  const wanted = inForce(lock.retention, nowMs);
  // SeaweedFS stores and shows a lock in any bucket, but enforces it only with Object Lock.
  if (wanted !== undefined || lock.legalHold) {
    await ask(settingCall('object-lock')).catch((thrown: unknown) =>
      errorHttpStatus(asOperatingError(thrown)) === 404
        ? refuse('ENOTSUP', 'the bucket has no Object Lock')
        : unknownIfDenied(thrown),
    );
  }
  const found = await ask({ method: 'HEAD', key, query: { versionId } }).catch(unknownIfDenied);
  const shown = (name: string): string | undefined => found?.headers[`x-amz-object-lock-${name}`]?.toString();
  if (lock.legalHold !== (shown('legal-hold') === 'ON') || (found === undefined && !isNew)) {
    const call = { method: 'PUT', key, query: { versionId, 'legal-hold': '' } } as const;
    await ask(await withDocument(call, 'LegalHold', `<Status>${lock.legalHold ? 'ON' : 'OFF'}</Status>`));
  }
  const foundMs = parseDateMs(shown('retain-until-date')) ?? 0;
  const isStrict = shown('mode') === 'COMPLIANCE' && foundMs > nowMs;
  if (wanted === undefined || (wanted.untilMs <= foundMs && (isStrict || wanted.mode === 'governance'))) return;
  const mode = MODES[isStrict ? 'compliance' : wanted.mode];
  const untilSeconds = Math.ceil(Math.max(wanted.untilMs, foundMs) / 1000);
  // Even the change from governance to compliance mode counts as a bypass.
  const bypasses = shown('mode') === 'GOVERNANCE' && mode === 'COMPLIANCE';
  const headers = { 'x-amz-bypass-governance-retention': bypasses ? 'true' : undefined };
  await ask(await retentionCall({ key, query: { versionId }, headers }, mode, untilSeconds));
}
