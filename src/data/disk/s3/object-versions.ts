/** Lists, deletes and retains the versions of objects. */
import { Buffer } from 'node:buffer';
import {
  DeleteObjectCommand,
  GetBucketVersioningCommand,
  GetObjectLockConfigurationCommand,
  GetObjectRetentionCommand,
  ListObjectVersionsCommand,
  type ObjectVersion,
  PutObjectRetentionCommand,
  type S3Client,
} from '@aws-sdk/client-s3';
import { systemClock } from '../../../base/async/clock.js';
import { md5Of } from '../../../base/crypto/md5.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { BucketPlace } from './bucket-settings.js';
import { isTransient, statusOf } from './failures.js';
import { KEYS_PER_REQUEST_MAX } from './limits.js';
import { listedObject, withRestoreStatus } from './listed.js';
import type { Requests } from './requests.js';
import type {
  ListedVersion,
  Protection,
  RetentionMode,
  VersionCursor,
  VersionPage,
  Versions,
} from './versioned-client.js';

const DAY_SECONDS = 86_400;

/** Returns the error if the store has refused a request for good, and throws any other. */
function refusal(thrown: unknown): OperatingError {
  const error = asOperatingError(thrown);
  if (statusOf(error) === undefined || isTransient(error) || error.code === 'ENXIO') throw error;
  return error;
}

export class ObjectVersions implements Versions {
  constructor(
    private readonly sdk: S3Client,
    private readonly requests: Requests,
    private readonly place: BucketPlace,
  ) {}

  async protection(): Promise<Protection> {
    const input = { Bucket: this.place.bucket };
    const versioning = await this.requests
      .run(({ signal }) => this.sdk.send(new GetBucketVersioningCommand(input), { abortSignal: signal }))
      .catch(refusal);
    // Credentials that are limited to a prefix may list its versions without seeing the bucket's settings.
    const isVersioned =
      versioning instanceof OperatingError
        ? versioning.code === 'EACCES' && !((await this.list('ostraka.none').catch(refusal)) instanceof OperatingError)
        : versioning.Status !== undefined;
    if (!isVersioned) return { isVersioned, hasLock: false };
    const lock = await this.requests
      .run(({ signal }) => this.sdk.send(new GetObjectLockConfigurationCommand(input), { abortSignal: signal }))
      .catch(refusal);
    const { ObjectLockEnabled, Rule } =
      (lock instanceof OperatingError ? undefined : lock.ObjectLockConfiguration) ?? {};
    const { Mode: mode, Days = 0, Years = 0 } = Rule?.DefaultRetention ?? {};
    const retention = mode && { mode, seconds: (Days + 366 * Years) * DAY_SECONDS };
    return { isVersioned, hasLock: ObjectLockEnabled === 'Enabled', retention };
  }

  async list(prefix: string, from?: VersionCursor): Promise<VersionPage> {
    const { address, bucket: Bucket, prefix: own } = this.place;
    const input = {
      Bucket,
      Prefix: own + prefix,
      KeyMarker: from?.key,
      VersionIdMarker: from?.version,
      MaxKeys: KEYS_PER_REQUEST_MAX,
    };
    const page = await withRestoreStatus((more) =>
      this.requests.run(({ signal }) =>
        this.sdk.send(new ListObjectVersionsCommand({ ...input, ...more }), { abortSignal: signal }),
      ),
    );
    const key = page.NextKeyMarker ?? '';
    const version = page.NextVersionIdMarker === '' ? undefined : page.NextVersionIdMarker;
    if (
      page.IsTruncated === undefined ||
      (page.IsTruncated && (key === '' || (key === from?.key && version === from.version)))
    ) {
      throw new OperatingError('EIO', 'the store did not answer with a valid listing of versions', { disk: address });
    }
    const listed = (all: readonly ObjectVersion[] | undefined, isMarker: boolean): ListedVersion[] =>
      (all ?? []).flatMap(({ Key = '', VersionId = 'null', ...entry }) =>
        Key.startsWith(input.Prefix)
          ? { ...listedObject(Key.slice(own.length), entry), version: VersionId, isMarker }
          : [],
      );
    const versions = [...listed(page.Versions, false), ...listed(page.DeleteMarkers, true)];
    versions.sort((a, b) => Number(a.key > b.key) - Number(a.key < b.key));
    return { versions, next: page.IsTruncated ? { key, version } : undefined };
  }

  async delete(key: string, version: string): Promise<void> {
    const input = { Bucket: this.place.bucket, Key: this.place.prefix + key, VersionId: version };
    const answer = await this.requests
      .run(({ signal }) => this.sdk.send(new DeleteObjectCommand(input), { abortSignal: signal }))
      .catch(refusal);
    if (!(answer instanceof OperatingError) || answer.code === 'ENOENT') return;
    // MinIO refuses a retained version with the status 400, and Amazon with 403.
    if (statusOf(answer) !== 400 && answer.code !== 'EACCES') throw answer;
    const hint =
      'Allow s3:DeleteObjectVersion. If the bucket has Object Lock, also allow s3:GetBucketObjectLockConfiguration.';
    throw new OperatingError('EACCES', `a version cannot be deleted: ${answer.message}`, {
      disk: this.place.address,
      path: key,
      hint,
    });
  }

  async retain(key: string, version: string, mode: RetentionMode, untilSeconds: number): Promise<void> {
    const input = { Bucket: this.place.bucket, Key: this.place.prefix + key, VersionId: version };
    const RetainUntilDate = new Date(untilSeconds * 1000);
    const put = (Mode: RetentionMode): Promise<unknown> =>
      this.requests.run(({ signal }) => {
        const command = new PutObjectRetentionCommand({ ...input, Retention: { Mode, RetainUntilDate } });
        // Older stores accept the call only with an MD5.
        command.middlewareStack.add(
          (next) => async (call) => {
            const { headers, body } = call.request as { headers: Record<string, string>; body: string };
            headers['content-md5'] = await md5Of([Buffer.from(body)], systemClock);
            return next(call);
          },
          { step: 'build' },
        );
        return this.sdk.send(command, { abortSignal: signal });
      });
    const refused = await put(mode).catch(refusal);
    if (!(refused instanceof OperatingError) || refused.code === 'ENOENT') return;
    // A store neither shortens a retention nor changes its mode.
    const present = await this.requests
      .run(({ signal }) => this.sdk.send(new GetObjectRetentionCommand(input), { abortSignal: signal }))
      .catch(refusal);
    const { Mode = mode, RetainUntilDate: until } =
      (present instanceof OperatingError ? undefined : present.Retention) ?? {};
    if (until !== undefined && until >= RetainUntilDate) return;
    if (Mode !== mode) {
      await put(Mode);
      return;
    }
    throw new OperatingError(refused.code, `the retention of an object cannot be extended: ${refused.message}`, {
      disk: this.place.address,
      path: key,
      hint: 'Allow s3:PutObjectRetention and s3:GetObjectRetention.',
    });
  }
}
