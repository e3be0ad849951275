/** `ostraka bucket`: creates, configures, lists and deletes S3 buckets. */
import { stat } from 'node:fs/promises';
import { posix, resolve } from 'node:path';
import { Option, type Command } from 'commander';
import type { BucketReport, BucketAccessReport } from '../../admin/buckets/reports.js';
import { requestStatus } from '../../admin/client/pool-status.js';
import { allPages } from '../../admin/paging.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { ignoreFailure, OperatingError } from '../../base/errors.js';
import { readDefinition } from '../../config/pool-definition.js';
import type { UploadsSummary } from '../../monitoring/api/server-report.js';
import { uploadFields } from '../pools/s3-status.js';
import type { Context } from '../shared/context.js';
import { withPool } from '../shared/with-pool.js';
import { poolCommand } from './account-command.js';
import { addAccessOptions, parseAccess, printAccess, printAccessChange, type AccessArguments } from './bucket-access.js';
import { addVersioningOptions, parseVersioning, printVersioning, versioningCells, type VersioningArguments } from './bucket-versioning.js';
import { formatDay, parseOwner, type OwnerArguments } from './common.js';

const CREATE_HELP = `
Without --path, the bucket is the new directory /BUCKET in the pool. With it,
the bucket's users can read and change every file below DIR, whatever its mode.
DIR is a path in the pool's mount, or else a path from the root of the pool.
Buckets cannot be nested.

Example:
  ostraka bucket create photos backups --owner backup
  ostraka bucket create photos raw --path /srv/photos/raw --uid 1000 --gid 1000
  ostraka bucket create photos vault --object-lock --retention 30d
`;

const SET_HELP = `
Options that are not given keep their values. Versioning can be suspended but
not removed, and a bucket with Object Lock cannot be suspended. A change of
--retention applies only to versions that are written later. --policy and
--no-policy work even if the present policy refuses every user.

Example:
  ostraka bucket set photos backups --owner alice
  ostraka bucket set photos backups --versioning
  ostraka bucket set photos backups --private --no-policy
  ostraka bucket set photos backups --object-lock --retention 90d --compliance
`;

const DELETE_HELP = `
No file is deleted. A bucket that was created with --path is only unpublished.
Any other bucket must be empty unless --keep-files is given. Unfinished
multipart uploads are aborted.

Example:
  ostraka bucket delete photos backups
`;

export function addBucket(program: Command, context: Context): void {
  const { output } = context;
  const buckets = program.command('bucket').description('manage the buckets of the S3 API');
  buckets.addHelpText('after', '\nExample:\n  ostraka bucket create photos backups --owner backup\n');
  const create = buckets
    .command('create')
    .description('create a bucket, or publish an existing directory as one')
    .argument('<NAME>', 'the pool')
    .argument('<BUCKET>', 'the name of the bucket')
    .option('--path <DIR>', 'publish this directory of the pool')
    .option('--owner <USER>', 'the user who owns the bucket (default: none)')
    .option('--uid <NUMBER>', 'the owner of all files stored in it (default: the uid of the user who stores them)')
    .option('--gid <NUMBER>', 'the group of those files')
    .option('--json', 'print JSON')
    .addHelpText('after', CREATE_HELP)
    .action(async (pool: string, name: string, options: OwnerArguments & VersioningArguments & { path?: string; owner?: string }) => {
      const { path, owner } = options;
      const ids = parseOwner(options);
      const versioning = parseVersioning(options);
      const made = await withPool(context, pool, 'bucket create', async (client) => {
        const directory = path === undefined ? undefined : await locate(context, client, pool, path);
        return (await client.request({ verb: 'bucket-create', name, directory, owner, ...ids, versioning })) as BucketReport;
      });
      output.line(`Bucket "${name}" is the directory ${made.path ?? '?'} of pool "${pool}".`);
      if (made.owner === null) output.remark('It was given no --owner, so only admins and users whose policies cover it can use it.');
      printVersioning(output, made);
      output.result({ pool, ...made });
    });
  addVersioningOptions(create);
  addSet(buckets, context);
  addShow(buckets, context);
  buckets
    .command('list')
    .description('list the buckets with their directories, versioning, Object Lock and public access')
    .argument('<NAME>', 'the pool')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka bucket list photos\n')
    .action(async (pool: string, options: { json?: boolean }) => {
      const all = await withPool(context, pool, 'bucket list', (client) => allPages(client, 'bucket-list'), { quiet: true });
      if (options.json === true) output.json(all);
      else if (all.length === 0) output.line('There are no buckets. Create one with "ostraka bucket create".');
      else output.table(['BUCKET', 'DIRECTORY', 'OWNER', 'UID:GID', 'CREATED', 'VERSIONING', 'LOCK', 'PUBLIC'], all.map(rowOf));
    });
  buckets
    .command('delete')
    .description('remove a bucket; no file is deleted')
    .argument('<NAME>', 'the pool')
    .argument('<BUCKET>', 'the name of the bucket')
    .option('--keep-files', 'keep the directory and everything in it')
    .option('--json', 'print JSON')
    .addHelpText('after', DELETE_HELP)
    .action(async (pool: string, name: string, { keepFiles = false }: { keepFiles?: boolean }) => {
      const request = { verb: 'bucket-delete', name, keepFiles } as const;
      const gone = (await withPool(context, pool, 'bucket delete', (client) => client.request(request))) as BucketReport;
      const kept = keepFiles || gone.published;
      output.line(`Deleted the bucket "${name}".${kept ? ` Its files remain in ${gone.path ?? '?'} of pool "${pool}".` : ''}`);
      output.result({ pool, ...gone, files_kept: kept });
    });
}

function addShow(buckets: Command, context: Context): void {
  const { output } = context;
  poolCommand(buckets, 'show', "show a bucket's policy, ACL, ownership, Block Public Access and uploads", ['backups'])
    .argument('<BUCKET>', 'the name of the bucket')
    .action(async (pool: string, name: string) => {
      const answer = await withPool(context, pool, 'bucket show', (client) => client.request({ verb: 'bucket-show', name }), {
        quiet: true,
      });
      const bucket = answer as BucketReport & BucketAccessReport & { readonly uploads?: UploadsSummary };
      const [versioning = '-', lock = '-'] = versioningCells(bucket);
      const fields = { bucket: name, directory: bucket.path ?? '?', owner: bucket.owner ?? '-', versioning, lock };
      for (const [label, text] of [...Object.entries(fields), ...uploadFields(bucket)]) output.field(label, text);
      printAccess(output, bucket);
      output.result({ pool, ...bucket });
    });
}

function addSet(buckets: Command, context: Context): void {
  const set = buckets
    .command('set')
    .description("change a bucket's owner, policy, public access, versioning and Object Lock")
    .argument('<NAME>', 'the pool')
    .argument('<BUCKET>', 'the name of the bucket')
    .option('--owner <USER>', 'give the bucket to this user')
    .option('--no-owner', 'leave the bucket without an owner');
  addAccessOptions(set);
  addVersioningOptions(set);
  set
    .addOption(
      new Option('--suspend-versioning', 'make no further versions; the existing ones stay').conflicts(['versioning', 'objectLock']),
    )
    .option('--json', 'print JSON')
    .addHelpText('after', SET_HELP)
    .action(async (pool: string, name: string, options: AccessArguments & VersioningArguments & { owner?: string | false }) => {
      const versioning = parseVersioning(options);
      const owner = options.owner === false ? null : options.owner;
      const access = await parseAccess(options);
      if (versioning === undefined && owner === undefined && access === undefined)
        set.error('error: give an option to change, such as --versioning');
      const request = { verb: 'bucket-set', name, owner, versioning, ...access } as const;
      const bucket = (await withPool(context, pool, 'bucket set', (client) => client.request(request))) as BucketReport;
      if (owner !== undefined) context.output.line(`Bucket "${name}" belongs to ${owner === null ? 'no user' : `user "${owner}"`}.`);
      if (access !== undefined) printAccessChange(context.output, bucket, access);
      if (versioning !== undefined) printVersioning(context.output, bucket);
      context.output.result({ pool, ...bucket });
    });
}

/** Returns the inode number of a directory in the pool's mount, or else a path from the root of the pool. */
async function locate({ folders }: Context, client: ControlClient, pool: string, path: string): Promise<number | string> {
  // An unset shell variable must not publish the whole pool.
  if (path === '') throw new OperatingError('EINVAL', 'the value of --path is empty', { hint: 'Give / to publish the whole pool.' });
  const { mountpoint } = await requestStatus(client);
  if (mountpoint !== null) {
    const [found, root] = await Promise.all([path, mountpoint].map((each) => stat(each).catch(ignoreFailure)));
    if (found !== undefined && found.dev === root?.dev) return found.ino;
  }
  const place = mountpoint ?? (await readDefinition(folders, pool)).lastMountpoint;
  if (place !== null && `${resolve(path)}/`.startsWith(`${place}/`)) return resolve(path).slice(place.length) || '/';
  const inside = posix.normalize(path);
  // Outside the mount, "." and ".." must not be taken for the root of the pool.
  if (/^\.\.?(\/|$)/.test(inside))
    throw new OperatingError('EINVAL', `${resolve(path)} is not in a mount of pool "${pool}"`, {
      hint: "Give a path in the pool's mount, or a path from the root of the pool.",
    });
  return inside;
}

function rowOf(report: BucketReport): string[] {
  const { bucket, path, owner, uid, gid, created_at: created } = report;
  return [
    bucket,
    path ?? '?',
    owner ?? '-',
    uid === null || gid === null ? '-' : `${uid}:${gid}`,
    formatDay(created),
    ...versioningCells(report),
    (report as Partial<BucketReport>).public ?? '?',
  ];
}
