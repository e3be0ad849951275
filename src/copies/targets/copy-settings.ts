/**
 * Gives a copy the tags and the lock of its source. It first reads what the target has, because some servers ignore
 * what they cannot hold.
 */
import * as s3 from '@aws-sdk/client-s3';
import { asOperatingError, type OperatingError, refuse } from '../../base/errors.js';
import { isTransient, statusOf } from '../../data/disk/s3/failures.js';
import { objectTags } from '../../frontend/s3/protocol/tags.js';
import type { Retention } from '../../engine/namespace/api/locks.js';
import type { ObjectInfo } from '../../engine/namespace/api/object-store.js';

export const MODES = { governance: 'GOVERNANCE', compliance: 'COMPLIANCE' } as const;

export interface Copy {
  readonly name: { readonly Bucket: string; readonly Key: string; readonly VersionId: string | undefined };
  readonly call: <T>(send: (sdk: s3.S3Client, options: { abortSignal: AbortSignal }) => Promise<T>) => Promise<T>;
}

/** The server, or this bucket of it, does not offer what a request has asked for. */
export function isUnsupported(error: OperatingError): boolean {
  if (error.code === 'ENOTSUP') return true;
  return error.code === 'EIO' && !isTransient(error) && [400, 405, 501].includes(statusOf(error) ?? 0);
}

/** The SDK and some servers keep whole seconds, so the end is rounded up. */
export function inForce(retention: Retention | undefined, nowMs: number): Retention | undefined {
  return retention !== undefined && retention.untilMs > nowMs
    ? { ...retention, untilMs: 1000 * Math.ceil(retention.untilMs / 1000) }
    : undefined;
}

/** A key that may only write learns nothing, and so writes in any case. */
function unknownIfDenied(thrown: unknown): undefined {
  if (statusOf(asOperatingError(thrown)) !== 403) throw thrown;
}

export async function copyTags({ name, call }: Copy, { metadata }: ObjectInfo): Promise<void> {
  const TagSet = objectTags(metadata).map(([Key, Value]) => ({ Key, Value }));
  const isSame = async (): Promise<boolean | undefined> => {
    const found = await call((sdk, options) => sdk.send(new s3.GetObjectTaggingCommand(name), options)).catch(
      unknownIfDenied,
    );
    const there = new Map(found?.TagSet?.map(({ Key, Value = '' }) => [Key, Value]));
    return found && there.size === TagSet.length && TagSet.every(({ Key, Value }) => there.get(Key) === Value);
  };
  try {
    if ((await isSame()) === true) return;
    if (TagSet.length === 0) {
      await call((sdk, options) => sdk.send(new s3.DeleteObjectTaggingCommand(name), options));
    } else {
      await call((sdk, options) => sdk.send(new s3.PutObjectTaggingCommand({ ...name, Tagging: { TagSet } }), options));
    }
  } catch (thrown) {
    if (TagSet.length > 0 || !isUnsupported(asOperatingError(thrown))) throw thrown;
  }
}

/** It never shortens or weakens a retention. @param isNew the copy cannot have a legal hold that must be lifted */
export async function copyLock(
  { name, call }: Copy,
  lock: ObjectInfo['lock'],
  nowMs: number,
  isNew: boolean,
): Promise<void> {
  const wanted = inForce(lock.retention, nowMs);
  // SeaweedFS stores and shows a lock in any bucket, but enforces it only with Object Lock.
  if (wanted !== undefined || lock.legalHold) {
    await call((sdk, options) =>
      sdk.send(new s3.GetObjectLockConfigurationCommand({ Bucket: name.Bucket }), options),
    ).catch((thrown: unknown) =>
      statusOf(asOperatingError(thrown)) === 404
        ? refuse('ENOTSUP', 'the bucket has no Object Lock')
        : unknownIfDenied(thrown),
    );
  }
  const found = await call((sdk, options) => sdk.send(new s3.HeadObjectCommand(name), options)).catch(unknownIfDenied);
  if (lock.legalHold !== (found?.ObjectLockLegalHoldStatus === 'ON') || (found === undefined && !isNew)) {
    const LegalHold = { Status: lock.legalHold ? 'ON' : 'OFF' } as const;
    await call((sdk, options) => sdk.send(new s3.PutObjectLegalHoldCommand({ ...name, LegalHold }), options));
  }
  const foundMs = found?.ObjectLockRetainUntilDate?.getTime() ?? 0;
  const isStrict = found?.ObjectLockMode === 'COMPLIANCE' && foundMs > nowMs;
  if (wanted === undefined || (wanted.untilMs <= foundMs && (isStrict || wanted.mode === 'governance'))) return;
  const Retention = {
    Mode: MODES[isStrict ? 'compliance' : wanted.mode],
    RetainUntilDate: new Date(Math.max(wanted.untilMs, foundMs)),
  };
  // Even the change from governance to compliance mode counts as a bypass.
  const BypassGovernanceRetention =
    (found?.ObjectLockMode === 'GOVERNANCE' && Retention.Mode === 'COMPLIANCE') || undefined;
  await call((sdk, options) =>
    sdk.send(new s3.PutObjectRetentionCommand({ ...name, Retention, BypassGovernanceRetention }), options),
  );
}
