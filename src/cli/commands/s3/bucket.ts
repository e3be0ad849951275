/** `ostraka bucket`: creates, configures, lists and deletes S3 buckets. */
import { stat } from 'node:fs/promises';
import { posix, resolve } from 'node:path';
import type { VersioningRequest } from '../../../admin/buckets/operations.js';
import type { AccessProtection, BucketReport } from '../../../admin/buckets/reports.js';
import type { DaemonClient } from '../../../admin/operations.js';
import { allPages } from '../../../admin/paging.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { DAY_MS } from '../../../base/limits.js';
import { plural } from '../../../base/plural.js';
import { encodeName } from '../../../base/printable.js';
import { parseDuration } from '../../../base/values/duration.js';
import { BYPASS_CHOICES } from '../../../frontend/s3/api/object-lock.js';
import { DEFAULT_RETENTION_MAX } from '../../../engine/namespace/limits.js';
import { clusterOfPartition, partitionSuffix } from '../../../pool/config/partition-name.js';
import { bucketPathInMount, choosePartition } from '../../shared/cluster-paths.js';
import { noun, remoteCommand, type CommandSession } from '../../shared/command.js';
import type { Output, Cell } from '../../shared/output.js';
import { POOL, parseUidOrGid, refuseValue, type Given, onlyOne } from '../../shared/parameters.js';
import { inPool, locateExisting, listMountViews } from '../../shared/path-on-pool.js';
import { warnIfUnreadable } from '../../shared/single-changes.js';
import { uploadsText } from '../reports.js';
import { formatNames, noneYet, formatDay } from '../../shared/values.js';
import { rangeCommands, rangeLines } from './bucket-ranges.js';
import { readDocument } from './document.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';
import { heldAccessText } from '../../../engine/namespace/api/held-access.js';

const EXPOSURES: Readonly<Record<BucketReport['public'], string>> = {
  yes: "The bucket's policy or ACL gives access to the public.",
  objects: 'The bucket is not public, but the ACLs of some of its objects may be.',
  no: 'Nothing in the bucket is public.',
};

const PROTECTIONS: Readonly<Record<AccessProtection, string>> = {
  'closed-directory': 'its directory is closed to other local users',
  'file-permissions': 'the permissions of its files bind its users',
  'no-public-acls': 'public ACLs have no effect',
  hold: 'it is held, so the public and namesakes of its users get nothing',
};

const BUCKET = { ...POOL, '<BUCKET>': 'the name of the bucket' } as const;
const VERSIONING = {
  '--versioning': 'keep the old version when a file is changed or deleted',
  '--object-lock': 'enable Object Lock and versioning; this cannot be undone',
  '--retention <DURATION|none>': {
    about: 'lock each new version for this long, such as 30d or 7y',
    parse: parsePeriod,
  },
  '--compliance':
    'with --retention: lock in compliance mode, which no user can lift; a bucket begins in governance mode',
  '--bypass <USERS>': {
    about: 'the users who may weaken locks (default: admins, if this command enables Object Lock)',
    choices: BYPASS_CHOICES,
  },
} as const;

export const bucket = noun('bucket', 'manage the buckets of the S3 API', {
  examples: ['create photos backups --owner backup'],
}).of([
  remoteCommand('create', 'create a bucket, or publish an existing directory as one', {
    takes: {
      ...BUCKET,
      '--path <DIR>': { ...onlyOne('publish this directory of the pool'), inPool: true },
      '--owner <USER>': 'the user who owns the bucket (default: none)',
      '--uid <NUMBER>': {
        about: 'the owner of all files stored in it (default: the uid of the user who stores them)',
        parse: parseUidOrGid,
      },
      '--gid <NUMBER>': { about: 'the group of those files', parse: parseUidOrGid },
      '--group <GID>': {
        ...onlyOne('let the local users of this group use it through the mount'),
        parse: parseUidOrGid,
      },
      ...VERSIONING,
    },
    help: `
Without --path, the bucket is the new directory /BUCKET in the pool, which is
closed to other local users. With it, the bucket's users can do with the files
below DIR what their uid may, or the one of --uid.
DIR is a path in the pool's mount, or else a path from the root of the pool.
Buckets cannot be nested.`,
    examples: [
      'photos backups --owner backup',
      'photos raw --path /srv/photos/raw --uid 1000 --gid 1000',
      'photos vault --object-lock --retention 30d',
    ],
  }).action(async ({ context, output, pool }, { bucket: name, path, owner, uid, gid, group, ...given }) => {
    const versioning = versioningOf(given);
    const { session, directory } = path === undefined ? { session: context } : await locate(context, path);
    const request = { verb: 'bucket-create', name, directory, owner, uid, gid, group, versioning } as const;
    const made = await session.open((client) => client.request(request));
    const cluster = await clusterOfBucket(context, made);
    output.line(`Bucket "${name}" is the directory ${made.path ?? '?'} of ${holderText(pool, cluster, made)}.`);
    // The bucket exists, even if partition 0 does not answer now.
    const mountPath = cluster && (await bucketPathInMount(context, cluster, made).catch(ignoreAsUnknown));
    if (mountPath) output.line(`A mount of cluster "${cluster}" shows it as ${mountPath}.`);
    if (made.owner === null) {
      output.remark('It was given no --owner, so only admins and users whose policies cover it can use it.');
    }
    if (made.published && made.uid === null) {
      output.remark('Its users get only what the permissions of the files allow their uid, or that of --uid.');
    }
    printVersioning(output, made);
    output.result({ pool, ...made, mount_path: mountPath });
  }),
  remoteCommand('set', "change a bucket's owner, policy, public access, versioning and Object Lock", {
    takes: {
      ...BUCKET,
      '--owner <USER>': 'give the bucket to this user',
      '--no-owner': 'leave the bucket without an owner',
      '--policy <FILE>': "replace the bucket's policy; - is standard input",
      '--no-policy': "remove the bucket's policy",
      '--private': "remove the bucket's ACL, and switch all of Block Public Access on",
      '--no-private': "switch the bucket's Block Public Access off",
      '--acls': 'apply ACLs, also public ones, and also in a bucket from MinIO',
      '--no-acls': 'ignore all ACLs, as MinIO does',
      '--uid <NUMBER>': { about: 'the owner of all files that are stored in it from now on', parse: parseUidOrGid },
      '--gid <NUMBER>': { about: 'the group of those files', parse: parseUidOrGid },
      '--group <GID|none>': {
        ...onlyOne('close its directory to other local users, except to those of this group'),
        parse: (text: string, option: string) => (text === 'none' ? null : parseUidOrGid(text, option)),
      },
      '--file-permissions': 'let its users do only what the permissions of the files allow their uid',
      '--no-file-permissions': 'let its users read and change every file, whatever its permissions',
      '--release': 'apply the owner, policy and ACLs with which it has come in a mirror or a restore',
      ...VERSIONING,
      '--governance': { about: 'with --retention: return from compliance mode', conflicts: ['compliance'] },
      '--suspend-versioning': {
        about: 'make no further versions; the existing ones stay',
        conflicts: ['versioning', 'objectLock'],
      },
    },
    help: `
Options that are not given keep their values. Versioning can be suspended but
not removed, and a bucket with Object Lock cannot be suspended. A change of
--retention applies only to versions that are written later. --policy and
--no-policy work even if the present policy refuses every user.`,
    examples: [
      'photos backups --owner alice',
      'photos backups --versioning',
      'photos backups --private --no-policy',
      'photos backups --object-lock --retention 90d --compliance',
    ],
  }).action(
    async ({ context, output, pool, open, usage }, { bucket: name, private: isPrivate, acls, uid, gid, ...given }) => {
      if (given.governance && !given.retention) {
        refuse('EINVAL', '--governance needs a period', 'Add one, as in --retention 30d.');
      }
      const versioning = versioningOf(given);
      const owner = typeof given.owner === 'boolean' ? null : given.owner;
      let policy: string | null | undefined;
      if (typeof given.policy === 'string') policy = await readDocument(given.policy);
      else if (given.policy === false) policy = null;
      const { group, filePermissions, release } = given;
      if (
        [versioning, owner, policy, isPrivate, acls, uid, gid, group, filePermissions, release].every(
          (each) => each === undefined,
        )
      ) {
        usage('give an option to change, such as --versioning');
      }

      const changed = await open(async (client) => {
        const keepsMode = Boolean(given.retention) && !given.compliance && !given.governance;
        const isCompliance = keepsMode && (await hasComplianceMode(context, client, name));
        const wanted = isCompliance ? versioningOf({ ...given, compliance: true }) : versioning;
        return client.request({
          verb: 'bucket-set',
          name,
          owner,
          versioning: wanted,
          policy,
          private: isPrivate,
          acls,
          uid,
          gid,
          group,
          filePermissions,
          release,
        });
      });
      output.result({ pool, ...changed });
      if ((uid ?? gid) !== undefined) output.line(`New files in it belong to ${changed.uid}:${changed.gid}.`);
      if (owner !== undefined) {
        const ownerText = owner === null ? 'no user' : `user "${owner}"`;
        output.line(`Bucket "${name}" belongs to ${ownerText}.`);
      }
      if (policy !== undefined) {
        output.line(`${policy === null ? 'Removed' : 'Stored'} the policy of bucket "${changed.bucket}".`);
      }
      if (isPrivate !== undefined) {
        output.line(`The bucket's Block Public Access is ${isPrivate ? 'on, and its ACL is private' : 'off'}.`);
      }
      if (acls !== undefined) {
        output.line(acls ? 'ACLs apply, including those that were stored earlier.' : 'ACLs are ignored.');
      }
      if (group !== undefined) {
        output.line(
          `Its directory is ${group === null ? 'closed to other local users' : `shared with group ${group}`}.`,
        );
      }
      if (filePermissions !== undefined) {
        output.line(`The permissions of its files ${filePermissions ? 'bind' : 'do not bind'} its users.`);
      }
      if (release) output.line("Its owner, policy and ACLs apply to this pool's users.");
      if ([policy, isPrivate, acls, release].some((each) => each !== undefined)) output.line(EXPOSURES[changed.public]);
      if (changed.held) output.warning(heldAccessText(name));
      if (versioning !== undefined) printVersioning(output, changed);
    },
  ),
  remoteCommand('secure', 'give the buckets of an earlier release the protections that new ones have', {
    takes: { ...POOL, '[BUCKET]': 'the bucket (default: all)' },
    help: `
It closes the directories that were made for buckets to other local users,
applies the permissions of the files in published directories, ends public ACLs
and holds the buckets of mirrors. Policies stay, and so does what "bucket set"
has allowed. "ostraka doctor" shows beforehand which buckets it changes.`,
    examples: ['photos', 'photos backups'],
  }).action(({ output, pool, open }, { bucket: only }) =>
    open(async (client) => {
      const found =
        only === undefined
          ? await allPages(client, 'bucket-list')
          : [await client.request({ verb: 'bucket-show', name: only })];
      const secured = [];
      for (const { bucket: name, missing_protections: added } of found) {
        if (added === undefined) continue;
        await client.request({ verb: 'bucket-set', name, secure: true });
        output.line(`Bucket "${name}": ${added.map((each) => PROTECTIONS[each]).join('; ')}.`);
        secured.push({ bucket: name, added });
      }
      if (secured.length === 0) output.line('No protection is missing.');
      output.result({ pool, buckets: secured });
    }),
  ),
  remoteCommand('show', "show a bucket's policy, ACL, ownership, Block Public Access and uploads", {
    takes: BUCKET,
    examples: ['photos backups'],
  }).action(async ({ output, ask }, { bucket: name }) => {
    const found = await ask({ verb: 'bucket-show', name, countHidden: true });
    const { path, owner, ownership, policy } = found;
    const { versioning, lock } = versioningCells(found);
    const grants = found.acl.map(({ grantee, permission }) => `${permission} for ${grantee}`);
    output.fields({
      bucket: name,
      directory: path ?? '?',
      owner: owner ?? '-',
      versioning,
      lock,
      uploads: uploadsText(found.uploads),
    });
    const { count = 0, is_complete: isComplete = true } = found.hidden_files ?? {};
    if (count > 0) {
      const amount = `${isComplete ? '' : 'at least '}${plural(count, 'file')}`;
      output.field('not in S3', `${amount}: links, special files, or paths that are too long or not UTF-8`);
    }
    for (const line of rangeLines({ ranges: found.ranges ?? [], move: found.move ?? null })) {
      output.field('range', line);
    }
    output.field('public', `${found.public}. ${EXPOSURES[found.public]}`);
    output.field('blocks', formatNames(found.public_access_blocks));
    output.field('ownership', ownership ?? '-');
    output.field('acl', ownership === 'BucketOwnerEnforced' ? 'disabled' : formatNames(grants));
    if (found.acls_ignored === true) output.field('new acls', 'ignored');
    const hasPublicGrant = found.acl.some(({ grantee }) => grantee === 'everyone' || grantee === 'authenticated');
    if (hasPublicGrant && found.public_acls_ignored === true) output.field('public acls', 'ignored');
    if (found.file_permissions?.users === true) output.field('files', 'their permissions bind the users');
    if (found.held) output.field('held', heldAccessText(name));
    output.field('policy', policy === null ? '-' : 'as follows');
    if (policy !== null) output.fileText(policy.replaceAll('\r\n', '\n').trimEnd());
    if (found.policy_unreadable) {
      output.warning(
        'the policy cannot be read, so every request is refused; use "ostraka bucket set" with --policy or --no-policy',
      );
    }
  }),
  remoteCommand('list', 'list the buckets with their directories, versioning, Object Lock and public access', {
    takes: POOL,
  }).action(async ({ output, read }) => {
    const head = ['BUCKET', 'DIRECTORY', 'OWNER', 'UID:GID', 'CREATED', 'VERSIONING', 'LOCK', 'PUBLIC'];
    const buckets = await read((client) => allPages(client, 'bucket-list'));
    output.list(buckets, noneYet('buckets', 'bucket'), head, rowOf);
  }),
  ...rangeCommands,
  remoteCommand('delete', 'remove a bucket; no file is deleted', {
    takes: { ...BUCKET, '--keep-files': 'keep the directory and everything in it' },
    help: `
No file is deleted. A bucket that was created with --path is only unpublished.
Any other bucket must be empty unless --keep-files is given. Unfinished
multipart uploads are aborted.`,
    examples: ['photos backups'],
  }).action(async ({ context, output, pool, send }, { bucket: name, keepFiles = false }) => {
    const gone = await send({ verb: 'bucket-delete', name, keepFiles });
    const kept = keepFiles || gone.published;
    const holder = holderText(pool, await clusterOfBucket(context, gone), gone);
    const remains = kept ? ` Its files remain in ${gone.path ?? '?'} of ${holder}.` : '';
    output.line(`Deleted the bucket "${name}".${remains}`);
    output.result({ pool, ...gone, files_kept: kept });
  }),
]);

async function hasComplianceMode(session: CommandSession, client: DaemonClient, name: string): Promise<boolean> {
  const found = await client.request({ verb: 'bucket-show', name }).catch(warnIfUnreadable(session));
  return found?.object_lock?.default_retention?.mode === 'compliance';
}

/** Returns the name of the cluster, if the bucket is in one. */
async function clusterOfBucket(session: CommandSession, { partition }: BucketReport): Promise<string | undefined> {
  if (partition === undefined) return undefined;
  const found = await session.send({ verb: 'cluster-partitions' }).catch(ignoreAsUnknown);
  return found?.cluster ?? clusterOfPartition(session.pool, partitionSuffix(session.pool) ?? 0);
}

function holderText(pool: string, cluster: string | undefined, { partition }: BucketReport): string {
  return cluster === undefined ? `pool "${pool}"` : `partition ${cluster}.${partition}`;
}

/**
 * Returns the inode number of a directory in the mount of a single machine, or else a path from the root of the pool.
 * The session reaches the directory's partition.
 */
async function locate(
  session: CommandSession,
  path: string,
): Promise<{ session: CommandSession; directory?: number | string }> {
  // An unset shell variable must not publish the whole pool.
  if (path === '') refuse('EINVAL', 'the value of --path is empty', 'Give / to publish the whole pool.');
  const mounts = await listMountViews(session);
  const single = mounts.find(({ cluster, entry }) => cluster === undefined && entry !== undefined);
  if (single !== undefined) {
    const [found, root] = await Promise.all(
      [path, single.mountpoint].map((each) => stat(encodeName(each)).catch(ignoreAsUnknown)),
    );
    if (found !== undefined && found.dev === root?.dev) return { session, directory: found.ino };
  }
  const existing = await locateExisting(mounts, path);
  const located = existing ?? (await inPool(resolve(path), mounts));
  if (existing !== undefined || 'mountpoint' in located) {
    return { session: choosePartition(session, located), directory: `/${located.names.join('/')}` };
  }

  const inside = posix.normalize(path);
  // Outside the mount, "." and ".." must not be taken for the root of the pool.
  if (/^\.\.?(\/|$)/.test(inside)) {
    const shown = session.remote ? path : resolve(path);
    throw new OperatingError('EINVAL', `${shown} is not in a mount of pool "${session.pool}"`, {
      hint: "Give a path in the pool's mount, or a path from the root of the pool.",
    });
  }
  return { session, directory: inside };
}

function rowOf(report: BucketReport): Cell[] {
  const { bucket, path, owner, uid, gid, created_at: created } = report;
  const ids = uid === null || gid === null ? '-' : `${uid}:${gid}`;
  const { versioning, lock } = versioningCells(report);
  // A daemon of an earlier version does not report `public`.
  return [bucket, path ?? '?', owner, ids, formatDay(created), versioning, lock, report.public ?? '?'];
}

/** Parses a retention period into days or years. Returns null for "none". */
export function parsePeriod(text: string, option: string): { count: number; unit: 'days' | 'years' } | null {
  if (/^(none|off)$/i.test(text.trim())) return null;
  // A number without a unit would count seconds.
  const days = /[a-z]/i.test(text) ? (parseDuration(text) ?? NaN) / DAY_MS : NaN;
  if (!Number.isInteger(days) || days < 1 || days > DEFAULT_RETENTION_MAX.days) {
    refuseValue(
      option,
      text,
      `Give whole days from 1d to ${DEFAULT_RETENTION_MAX.years}y, such as 30d, 6w or 7y, or give "none".`,
    );
  }
  // Years include their leap days.
  return days % 365 === 0 && /\d\s*y/i.test(text)
    ? { count: days / 365, unit: 'years' }
    : { count: days, unit: 'days' };
}

/** Returns undefined if none of the options is given. @throws OperatingError EINVAL */
function versioningOf(
  given: Given<typeof VERSIONING> & { readonly suspendVersioning?: boolean },
): VersioningRequest | undefined {
  const { versioning, suspendVersioning, objectLock, retention, compliance, bypass } = given;
  if (compliance && !retention) refuse('EINVAL', '--compliance needs a period', 'Add one, as in --retention 30d.');
  let state: VersioningRequest['state'];
  if (suspendVersioning) state = 'suspended';
  else if (versioning || objectLock) state = 'enabled';
  const mode = compliance ? 'compliance' : 'governance';
  const change: VersioningRequest = {
    state,
    objectLock,
    // null removes the default retention, and undefined keeps it.
    defaultRetention: retention ? { mode, ...retention } : retention,
    bypass,
  };
  return Object.values(change).some((value) => value !== undefined) ? change : undefined;
}

/** A daemon of an earlier version reports none of these fields. */
type State = Partial<Pick<BucketReport, 'versioning' | 'object_lock'>>;

function defaultText({ object_lock: lock }: State): string | undefined {
  const retention = lock?.default_retention;
  if (!retention) return undefined;
  const period = retention.years === null ? plural(retention.days ?? 0, 'day') : plural(retention.years, 'year');
  return `${retention.mode}, ${period}`;
}

/** Returns the cells VERSIONING and LOCK of a table. */
function versioningCells(bucket: State): { versioning: string; lock: string } {
  const lockState = bucket.object_lock ? 'enabled' : '-';
  return { versioning: bucket.versioning ?? '-', lock: defaultText(bucket) ?? lockState };
}

function printVersioning(output: Output, bucket: State): void {
  const { versioning, object_lock: lock } = bucket;
  if (!versioning) return;
  output.line(`Versioning is ${versioning}. Old versions take space until they are deleted.`);
  if (!lock) return;
  output.line(`Object Lock is enabled. Default retention: ${defaultText(bucket) ?? 'none'}.`);
  const users = lock.bypass === 'admins' ? 'Only admins' : "The bucket's owner and admins";
  output.line(`${users} may bypass governance mode, lift legal holds and weaken the default.`);
}
