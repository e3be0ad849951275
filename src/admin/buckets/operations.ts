/** Handles the requests of `ostraka bucket`. */
import { Buffer } from 'node:buffer';
import { must } from '../../base/assert.js';
import { systemClock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { BYPASS_SETTING, bypassOf, type Bypass } from '../../frontend/s3/api/object-lock.js';
import { ROOT_INO } from '../../index/schema/inode-row.js';
import { userNamed } from '../../namespace/accounts/references.js';
import { isDirectory } from '../../namespace/api/modes.js';
import { ObjectError, type Bucket } from '../../namespace/api/object-store.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import type { AccessContext } from '../access/authoriser.js';
import type * as BucketAccess from '../access/bucket-access.js';
import { defaultOwner } from '../accounts/users.js';
import type { ControlRequest, VersioningRequest } from '../control-protocol.js';
import { type BucketReport, pageOf, summariseUploads } from '../../monitoring/api/server-report.js';
import { directoryPaths } from '../../pool/jobs/inode-paths.js';
import type { Pool } from '../../pool/pool.js';

type Request<Verb extends string> = Extract<ControlRequest, { verb: Verb }>;

/** No user has this name, so a bucket with this owner belongs to no user. */
const NO_OWNER = '';

/** It is loaded on demand, because most daemons never parse a policy. */
const bucketAccess = (): Promise<typeof BucketAccess> => import('../access/bucket-access.js');

export async function handleS3Request(pool: Pool, access: AccessContext, request: Request<`bucket-${string}`>): Promise<unknown> {
  const { buckets } = pool.namespace.objects;
  switch (request.verb) {
    case 'bucket-create':
      return bucketReport(pool, access, await createBucket(pool, request));
    case 'bucket-list': {
      const { items, next } = pageOf(buckets.all(), ({ name }) => name, request.after);
      return { items: await bucketReports(pool, access, items), next };
    }
    case 'bucket-show': {
      const bucket = bucketNamed(pool.namespace.objects, request.name);
      const uploads = summariseUploads([(await pool.namespace.objects.uploads.totals()).get(bucket.directory)]);
      return { ...(await bucketReport(pool, access, bucket)), ...(await bucketAccess()).accessReport(access, bucket), uploads };
    }
    case 'bucket-set':
      return bucketReport(pool, access, await setBucket(access, request));
    case 'bucket-delete':
      return deleteBucket(pool, access, request);
  }
}

async function createBucket(pool: Pool, request: Request<'bucket-create'>): Promise<Bucket> {
  const { accounts, buckets } = pool.namespace.objects;
  const { name, owner = NO_OWNER, directory: where } = request;
  const creator = request.owner === undefined ? defaultOwner() : userNamed(accounts, owner);
  const { uid = creator.uid, gid = creator.gid } = request;
  const files = request.uid === undefined && request.gid === undefined ? undefined : { uid, gid };
  const directory = typeof where === 'string' ? await directoryAt(pool, where) : where;
  const bypass = newBypass(request.versioning ?? {}, false);
  const settings = new Map(bypass === undefined ? [] : [[BYPASS_SETTING, bypass]]);
  return buckets.create({ name, owner, creator, directory, files, settings, versioning: request.versioning });
}

/**
 * Returns the value to store in BYPASS_SETTING, if any. An operator enables Object Lock to guard against a stolen key, so by default the
 * owner's key cannot weaken the locks.
 * @throws OperatingError EINVAL if the request needs Object Lock and the bucket would not have it
 */
function newBypass({ objectLock, defaultRetention, bypass }: VersioningRequest, hasObjectLock: boolean): Bypass | undefined {
  if (hasObjectLock) return bypass;
  if (objectLock === true) return bypass ?? 'admins';
  if (!defaultRetention && bypass === undefined) return undefined;
  throw new OperatingError('EINVAL', `${defaultRetention ? '--retention' : '--bypass'} needs a bucket with Object Lock`, {
    hint: 'Add --object-lock to enable it. That cannot be undone.',
  });
}

async function setBucket(access: AccessContext, { name, owner, versioning, ...change }: Request<'bucket-set'>): Promise<Bucket> {
  const { accounts, buckets } = access.store;
  const { settingsFor } = await bucketAccess();
  let bucket = bucketNamed(access.store, name);
  // A bad policy or an unknown user is reported before anything changes.
  const settings = settingsFor(access, bucket, change);
  if (typeof owner === 'string') userNamed(accounts, owner);
  const bypass = newBypass(versioning ?? {}, bucket.objectLock === true);
  // The setting comes first, so that a crash cannot leave Object Lock without it. It has no effect until then.
  if (bypass !== undefined) await buckets.configure(bucket, BYPASS_SETTING, bypass);
  if (versioning !== undefined) bucket = await buckets.setVersioning(bucket, versioning);
  for (const [setting, value] of settings) await buckets.configure(bucket, setting, value);
  if (owner !== undefined) await buckets.setOwner(bucket, owner ?? NO_OWNER);
  return bucketNamed(access.store, name);
}

/** Resolves a path from the root of the pool. It follows no symbolic links, because their targets may be paths of the machine. */
async function directoryAt({ namespace: { metadataStore } }: Pool, path: string): Promise<number> {
  let ino = ROOT_INO;
  for (const name of path.split('/').filter((part) => part !== '' && part !== '.')) {
    const found = await metadataStore.dirent(ino, Buffer.from(name).toString('latin1'));
    const row = found && (await metadataStore.inode(found.ino));
    if (row === undefined)
      throw new OperatingError('ENOENT', 'the pool has no such directory', {
        path,
        hint: "Give a path in the pool's mount, or a path from the root of the pool.",
      });
    if (!isDirectory(row.mode)) throw new OperatingError('ENOTDIR', `"${name}" is not a directory`, { path });
    ino = row.ino;
  }
  return ino;
}

async function deleteBucket(pool: Pool, access: AccessContext, { name, keepFiles }: Request<'bucket-delete'>): Promise<BucketReport> {
  const { buckets } = pool.namespace.objects;
  const bucket = bucketNamed(pool.namespace.objects, name);
  const report = await bucketReport(pool, access, bucket);
  try {
    await buckets.delete(bucket, keepFiles || !bucket.madeDirectory);
  } catch (error) {
    if (!(error instanceof ObjectError) || error.reason !== 'BucketNotEmpty') throw error;
    const versions = bucket.versioning === undefined ? '' : ' Old versions and delete markers must be deleted in either case.';
    const hint = `Delete its objects first, or keep them as files with --keep-files.${versions}`;
    throw new OperatingError(error.code, error.message, { hint });
  }
  return report;
}

function lockReport(bucket: Bucket): BucketReport['object_lock'] {
  const { objectLock, defaultRetention: rule } = bucket;
  if (objectLock !== true) return null;
  const retention = rule === undefined ? null : { mode: rule.mode, days: null, years: null, [rule.unit]: rule.count };
  return { default_retention: retention, bypass: bypassOf(bucket) };
}

async function bucketReport(pool: Pool, access: AccessContext, bucket: Bucket): Promise<BucketReport> {
  return must((await bucketReports(pool, access, [bucket]))[0], 'each bucket has a report');
}

async function bucketReports({ index }: Pool, access: AccessContext, buckets: readonly Bucket[]): Promise<BucketReport[]> {
  const directories = buckets.map(({ directory }) => directory);
  const paths = await directoryPaths(index, systemClock, directories);
  const exposures = await (await bucketAccess()).exposures(access, buckets);
  return buckets.map((bucket) => {
    const { name, directory, owner, madeDirectory, files, createdSeconds, versioning = null } = bucket;
    const path = paths.get(directory);
    return {
      bucket: name,
      path: path === undefined ? null : `/${Buffer.from(path, 'latin1').toString('utf8')}`,
      owner: owner === NO_OWNER ? null : owner,
      published: !madeDirectory,
      uid: files?.uid ?? null,
      gid: files?.gid ?? null,
      created_at: createdSeconds,
      versioning,
      object_lock: lockReport(bucket),
      public: must(exposures.get(bucket), 'each bucket has an exposure'),
    };
  });
}
