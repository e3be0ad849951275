/** The operations on buckets. */
import { posix } from 'node:path';
import * as v from 'valibot';
import { must } from '../../base/assert.js';
import { count, integer, about, type Infer, text, flag } from '../../base/data/schemas.js';
import { OperatingError } from '../../base/errors.js';
import { BYPASS_SETTING, readBypass, type Bypass, BYPASS_CHOICES } from '../../frontend/s3/api/object-lock.js';
import { summariseUploads, uploadsSummarySchema } from '../monitoring/api/server-report.js';
import { userNamed } from '../../engine/objects/accounts/references.js';
import { ACCESS_SETTINGS } from '../../engine/namespace/api/access-settings.js';
import { holdTrusting, isAccessHeld } from '../../engine/namespace/api/held-access.js';
import { checkOwnsDirectory } from '../../engine/objects/bucket-store.js';
import { ObjectError, type Bucket, type ObjectStore } from '../../engine/namespace/api/object-store.js';
import { DEFAULT_RETENTION_MAX } from '../../engine/namespace/limits.js';
import { toText } from '../../engine/objects/keys.js';
import { directoryPaths } from '../../pool/jobs/inode-paths.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import type { Pool } from '../../pool/pool.js';
import { defaultOwner, ownerFields } from '../accounts/users.js';
import type { OperationContext } from '../api/operation-context.js';
import { type Parsed, operation } from '../api/operation.js';
import { pageFields, pageSchema, buildPage, getName } from '../api/page.js';
import { lookUp } from '../api/paths.js';
import type * as BucketAccess from './bucket-access.js';
import { rangeOperations, rangesReport, rangesReportSchema } from './ranges.js';
import { handOverDirectory } from '../accounts/bucket-directories.js';
import { addMissingProtections, listMissingProtections } from './protections.js';
import { type AccessProtection, type BucketReport, bucketReportSchema, bucketAccessReportSchema } from './reports.js';
import { countHiddenFiles } from '../../engine/objects/hidden-files.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

const retentionSchema = v.strictObject({
  mode: v.picklist(['governance', 'compliance']),
  count: integer(1, DEFAULT_RETENTION_MAX.days),
  unit: v.picklist(['days', 'years']),
});
const versioningSchema = v.strictObject({
  state: v.optional(v.picklist(['enabled', 'suspended'])),
  objectLock: about(
    'Enables Object Lock, which cannot be undone. It must be true or absent.',
    v.optional(v.literal(true)),
  ),
  defaultRetention: v.nullish(retentionSchema),
  bypass: about('The users who may weaken locks.', v.optional(v.picklist(BYPASS_CHOICES))),
});
export type VersioningRequest = Infer<typeof versioningSchema>;

const createFields = {
  name: text,
  directory: about(
    'An existing directory to publish: its path from the root, or its inode.',
    v.optional(v.union([text, integer(1)])),
  ),
  owner: v.optional(text),
  ...ownerFields,
  group: about('The gid of the local users who may use a new directory through the mount.', ownerFields.gid),
  versioning: v.optional(versioningSchema),
};
const setFields = {
  name: text,
  owner: about('Null leaves the bucket without an owner.', v.nullish(text)),
  policy: about('The JSON text. Null removes the policy.', v.nullish(text)),
  private: about('Switches all of Block Public Access on or off. True also removes the ACL.', v.optional(flag)),
  acls: about(
    'False ignores all ACLs, as MinIO does. True applies them, also those that are stored or public.',
    v.optional(flag),
  ),
  versioning: v.optional(versioningSchema),
  uid: createFields.uid,
  gid: createFields.gid,
  group: about(
    'Shares the directory with the local users of this gid. Null closes it.',
    v.nullish(ownerFields.gid.wrapped),
  ),
  filePermissions: about("Whether the permissions of the files bind the bucket's users.", v.optional(flag)),
  release: about('True ends the hold on a bucket that has arrived in a mirror or a restore.', v.optional(flag)),
  secure: about('True adds the `missing_protections`, before the other changes.', v.optional(flag)),
};

/** No user has this name, so a bucket with this owner belongs to no user. */
const NO_OWNER = '';

/** Loads the code for access to buckets on demand, because most daemons never parse a policy. */
const bucketAccess = (): Promise<typeof BucketAccess> => import('./bucket-access.js');

async function createBucket(pool: Pool, request: Parsed<typeof createFields>): Promise<Bucket> {
  const { accounts, buckets } = pool.namespace.objects;
  const { name, owner = NO_OWNER, directory: where, group } = request;
  const creator = request.owner === undefined ? defaultOwner() : userNamed(accounts, owner);
  const { uid = creator.uid, gid = creator.gid } = request;
  const files = request.uid === undefined && request.gid === undefined ? undefined : { uid, gid };
  const directory = typeof where === 'string' ? await directoryAt(pool, where) : where;
  const bypass = newBypass(request.versioning ?? {}, false);
  const settings = new Map(bypass === undefined ? [] : [[BYPASS_SETTING, bypass]]);
  return buckets.create({ name, owner, creator, directory, files, group, settings, versioning: request.versioning });
}

/**
 * Returns the value to store in BYPASS_SETTING, if any. An operator enables Object Lock to guard against a stolen key,
 * so by default the owner's key cannot weaken the locks.
 * @throws OperatingError EINVAL if the request needs Object Lock and the bucket would not have it
 */
function newBypass(
  { objectLock, defaultRetention, bypass }: VersioningRequest,
  hasObjectLock: boolean,
): Bypass | undefined {
  if (hasObjectLock) return bypass;
  if (objectLock === true) return bypass ?? 'admins';
  if (!defaultRetention && bypass === undefined) return undefined;
  const option = defaultRetention ? '--retention' : '--bypass';
  throw new OperatingError('EINVAL', `${option} needs a bucket with Object Lock`, {
    hint: 'Add --object-lock to enable it. That cannot be undone.',
  });
}

async function setBucket(
  access: OperationContext,
  { name, owner, versioning, uid, gid, group, secure, ...change }: Parsed<typeof setFields>,
): Promise<Bucket> {
  const { accounts, buckets } = access.store;
  const { planAccessSettings } = await bucketAccess();
  let bucket = bucketNamed(access.store, name);
  // A bad policy or an unknown user is reported before anything changes.
  const settings = planAccessSettings(access, bucket, change);
  if (typeof owner === 'string') userNamed(accounts, owner);
  const files = (uid ?? gid) === undefined ? undefined : fileOwner(uid ?? bucket.files?.uid, gid ?? bucket.files?.gid);

  const bypass = newBypass(versioning ?? {}, bucket.objectLock === true);
  if (group !== undefined) checkOwnsDirectory(bucket);
  if (secure === true) await addMissingProtections(access, bucket);
  // The members of a group can keep private files in the directory.
  if (typeof group === 'number') await buckets.configure(bucket, ACCESS_SETTINGS.filePermissions, 'on');
  if (group !== undefined) await buckets.closeDirectory(bucket, { group: group ?? undefined });
  // The setting comes first, so that a crash cannot leave Object Lock without it. It has no effect until then.
  if (bypass !== undefined) await buckets.configure(bucket, BYPASS_SETTING, bypass);
  if (versioning !== undefined) bucket = await buckets.setVersioning(bucket, versioning);
  for (const [setting, value] of settings) await buckets.configure(bucket, setting, value);
  const newOwner = owner === undefined ? bucket.owner : (owner ?? NO_OWNER);
  if (owner !== undefined || files !== undefined) await buckets.setOwner(bucket, newOwner, files);

  const changed = bucketNamed(access.store, name);
  if (owner !== undefined || files !== undefined) await handOverDirectory(access, changed);
  if (typeof owner === 'string' && isAccessHeld(changed)) {
    const hold = holdTrusting(changed, (user) => user === owner);
    await buckets.configure(changed, ACCESS_SETTINGS.hold, hold);
  }
  return bucketNamed(access.store, name);
}

function fileOwner(uid: number | undefined, gid: number | undefined): { uid: number; gid: number } {
  if (uid !== undefined && gid !== undefined) return { uid, gid };
  throw new OperatingError('EINVAL', 'the files of this bucket get the uid and the gid of their uploaders', {
    hint: 'To change that, give both --uid and --gid.',
  });
}

async function directoryAt(pool: Pool, path: string): Promise<number> {
  const { ino, isDirectory } = await lookUp(pool, path, 'directory');
  if (isDirectory) return ino;
  throw new OperatingError('ENOTDIR', `"${posix.basename(path)}" is not a directory`, { path });
}

/** Advises to delete the objects only if they are what keeps the bucket. */
async function withRemedy(
  store: ObjectStore,
  bucket: Bucket,
  keepsFiles: boolean,
  { code, message }: ObjectError,
): Promise<OperatingError> {
  const isLocked = bucket.objectLock === true;
  const { objects } = await store.list(bucket, { prefix: '', delimiter: '', after: '', limit: 1 });
  if (bucket.versioning !== undefined && (objects.length === 0 || (keepsFiles && !isLocked))) {
    const hint = 'Delete those first, for example with a lifecycle rule. The present files can stay.';
    return new OperatingError(code, message, { hint, field: 'versions' });
  }
  const remedy = isLocked
    ? 'A bucket with Object Lock cannot leave files behind. Copy what you need elsewhere, and delete its objects.'
    : 'Delete its objects first, or keep them as files with --keep-files.';
  const versions = bucket.versioning === undefined ? '' : ' Old versions and delete markers must be deleted too.';
  return new OperatingError(code, message, { hint: remedy + versions });
}

async function deleteBucket(context: OperationContext, name: string, keepFiles: boolean): Promise<BucketReport> {
  const bucket = bucketNamed(context.store, name);
  const report = await bucketReport(context, bucket);
  const keepsFiles = keepFiles || !bucket.madeDirectory;
  try {
    await context.store.buckets.delete(bucket, keepsFiles);
  } catch (error) {
    if (!(error instanceof ObjectError) || error.reason !== 'BucketNotEmpty') throw error;
    throw await withRemedy(context.store, bucket, keepsFiles, error);
  }
  return report;
}

async function hasNoKeys({ store, cluster }: OperationContext, bucket: Bucket): Promise<boolean> {
  if ((cluster?.ranges.membersOf(bucket.name).length ?? 0) > 1) return false;
  const { versions, next } = await store.versions.list(bucket, { prefix: '', delimiter: '', after: '', limit: 1 });
  return versions.length === 0 && next === undefined;
}

function lockReport(bucket: Bucket): BucketReport['object_lock'] {
  const { objectLock, defaultRetention: rule } = bucket;
  if (objectLock !== true) return null;
  const retention = rule === undefined ? null : { mode: rule.mode, days: null, years: null, [rule.unit]: rule.count };
  return { default_retention: retention, bypass: readBypass(bucket) };
}

async function bucketReport(context: OperationContext, bucket: Bucket): Promise<BucketReport> {
  const [report] = await bucketReports(context, [bucket]);
  return must(report, 'each bucket has a report');
}

async function bucketReports(context: OperationContext, buckets: readonly Bucket[]): Promise<BucketReport[]> {
  const directories = buckets.map(({ directory }) => directory);
  const paths = await directoryPaths(context.pool.index, context.clock, directories);
  const access = await bucketAccess();
  const exposures = await access.exposures(context, buckets);
  const missing = new Map<Bucket, AccessProtection[] | undefined>();
  for (const bucket of buckets) {
    missing.set(bucket, await listMissingProtections(context, bucket).catch(ignoreAsUnknown));
  }
  return buckets.map((bucket) => {
    const protections = missing.get(bucket) ?? [];
    const { name, directory, owner, madeDirectory, files, createdSeconds, versioning = null } = bucket;
    const path = paths.get(directory);
    return {
      bucket: name,
      partition:
        context.pool.namespace.metadataStore.splitBuckets.get(directory)?.primary ?? context.cluster?.partition,
      path: path === undefined ? null : `/${toText(path)}`,
      owner: owner === NO_OWNER ? null : owner,
      published: !madeDirectory,
      uid: files?.uid ?? null,
      gid: files?.gid ?? null,
      created_at: createdSeconds,
      versioning,
      object_lock: lockReport(bucket),
      public: must(exposures.get(bucket), 'each bucket has an exposure'),
      ...(isAccessHeld(bucket) && { held: true }),
      ...(protections.length > 0 && { missing_protections: protections }),
    };
  });
}

const byName = { bucket: getName };

export const bucketOperations = [
  operation({
    name: 'bucket-create',
    summary: 'Create a bucket, or publish an existing directory as one',
    access: 'console',
    changes: true,
    request: createFields,
    answer: bucketReportSchema,
    // A directory means something only in the partition that was asked.
    route: { bucket: ({ name, directory }) => (directory === undefined ? name : undefined), creates: true },
    audit: { fields: ['name', 'directory', 'owner', 'uid', 'gid', 'group', 'versioning'] },
    run: async (context, request) => bucketReport(context, await createBucket(context.pool, request)),
  }),
  operation({
    name: 'bucket-list',
    summary: 'List the buckets',
    access: 'console',
    changes: false,
    request: pageFields,
    answer: pageSchema(bucketReportSchema),
    route: {
      merge(pages, { after }) {
        // Each partition of a split bucket lists it.
        const all = pages.flatMap((page) => page.items);
        const distinct = new Map(all.map((report) => [report.bucket, report]));
        const { items, next } = buildPage(
          [...distinct.values()],
          ({ bucket }) => bucket,
          after,
          (report) => report,
        );
        const hasMore = pages.some((page) => page.next !== null);
        const last = items.at(-1)?.bucket ?? null;
        return { items, next: next ?? (hasMore ? last : null) };
      },
    },
    async run(context, { after }) {
      const { items, next } = buildPage(context.store.buckets.all(), getName, after, (bucket) => bucket);
      return { items: await bucketReports(context, items), next };
    },
  }),
  operation({
    name: 'bucket-show',
    summary: "Show a bucket's policy, ACL, ownership, Block Public Access and uploads",
    access: 'console',
    changes: false,
    request: {
      name: text,
      checkEmpty: about('Adds `empty` to the answer.', v.optional(flag)),
      countHidden: about('Adds `hidden_files`.', v.optional(flag)),
    },
    answer: v.object({
      ...v.partial(rangesReportSchema).entries,
      ...bucketReportSchema.entries,
      ...bucketAccessReportSchema.entries,
      uploads: v.optional(uploadsSummarySchema),
      empty: about('The bucket lies in one partition, and has no object, version or upload.', v.optional(flag)),
      hidden_files: about(
        'The files that can be no objects: links, special files, and paths that are too long or not UTF-8.',
        v.optional(v.object({ count, is_complete: flag })),
      ),
    }),
    route: byName,
    async run(context, { name, checkEmpty, countHidden }) {
      const bucket = bucketNamed(context.store, name);
      // The ranges must be shown even if one of their partitions does not answer.
      let totals;
      if (context.cluster === undefined) {
        const byDirectory = await context.store.uploads.totals();
        totals = [byDirectory.get(bucket.directory)];
      } else {
        totals = await context.cluster.ranges.uploadTotals(bucket).catch(ignoreAsUnknown);
      }
      const uploads = totals && summariseUploads(totals);
      const ranges = context.cluster && (await rangesReport(context, name));
      const report = await bucketReport(context, bucket);
      const { accessReport } = await bucketAccess();
      const empty = checkEmpty === true ? uploads?.count === 0 && (await hasNoKeys(context, bucket)) : undefined;
      const { metadataStore } = context.pool.namespace;
      const counted =
        countHidden === true ? await countHiddenFiles(metadataStore, context.clock, bucket.directory) : undefined;
      const hidden = counted && { ...counted, is_complete: counted.is_complete && (ranges?.ranges.length ?? 1) <= 1 };
      return { ...ranges, ...report, ...accessReport(context, bucket), uploads, empty, hidden_files: hidden };
    },
  }),
  operation({
    name: 'bucket-set',
    summary: 'Change a bucket; omitted fields keep their values',
    access: 'console',
    changes: true,
    request: setFields,
    answer: bucketReportSchema,
    route: byName,
    audit: {
      fields: [
        'name',
        'owner',
        'versioning',
        'policy',
        'private',
        'acls',
        'uid',
        'gid',
        'group',
        'filePermissions',
        'release',
        'secure',
      ],
    },
    run: async (context, request) => bucketReport(context, await setBucket(context, request)),
  }),
  operation({
    name: 'bucket-delete',
    summary: 'Remove a bucket; no file is deleted',
    access: 'console',
    changes: true,
    request: {
      name: text,
      keepFiles: about('Keeps the directory, which then need not be empty.', v.optional(flag, false)),
    },
    answer: bucketReportSchema,
    route: byName,
    audit: { fields: ['name', 'keepFiles'] },
    run: (context, { name, keepFiles }) => deleteBucket(context, name, keepFiles),
  }),
  ...rangeOperations,
];
