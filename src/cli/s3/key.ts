/** `ostraka key`: creates, lists and deletes the access keys of the S3 API. */
import type { Command } from 'commander';
import type { KeyReport, NewKeyReport } from '../../daemon/control/s3-report.js';
import type { Context } from '../shared/context.js';
import { allPages } from '../shared/pages.js';
import { withPool } from '../shared/with-pool.js';
import { formatDay, parseOwner, type OwnerArguments } from './common.js';

const CREATE_HELP = `
The secret is printed only once. The first key creates the user. A later key
keeps the user's settings, except those that are given; they apply to all of
that user's keys.

By default, a new user's files belong to the owner of the pool's daemon. If that
is root, they belong to uid and gid 65534 (nobody).

Example:
  ostraka key create photos backup --uid 1000 --gid 1000
  ostraka key create photos operator --admin --json
`;

export function addKey(program: Command, context: Context): void {
  const { output } = context;
  const key = program.command('key').description('manage the access keys of the S3 API');
  key.addHelpText('after', '\nExample:\n  ostraka key create photos backup\n');
  key
    .command('create')
    .description('create an access key for a user, and print its secret')
    .argument('<NAME>', 'the pool')
    .argument('<USER>', 'a name of your choice; it need not be a user of this machine')
    .option('--admin', 'let the user use all buckets')
    .option('--no-admin', "limit the user to the user's own buckets, as for a new user")
    .option('--uid <NUMBER>', 'the owner of the files that the user stores')
    .option('--gid <NUMBER>', 'the group of those files')
    .option('--json', 'print JSON')
    .addHelpText('after', CREATE_HELP)
    .action(async (name: string, user: string, options: OwnerArguments & { admin?: boolean }) => {
      const request = { verb: 'key-create', user, admin: options.admin, ...parseOwner(options) } as const;
      const made = (await withPool(context, name, 'key create', (client) => client.request(request))) as NewKeyReport;
      output.line(`access_key: ${made.access_key}`);
      output.line(`secret_key: ${made.secret_key}`);
      const role = made.admin ? 'is an admin, and stores' : 'stores';
      output.remark(`The secret is not shown again. User "${user}" ${role} files as uid ${made.uid} and gid ${made.gid}.`);
      output.result({ pool: name, ...made });
    });
  key
    .command('list')
    .description('list the access keys, without their secrets')
    .argument('<NAME>', 'the pool')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka key list photos\n')
    .action(async (name: string, options: { json?: boolean }) => {
      const keys = await withPool(context, name, 'key list', (client) => allPages<KeyReport>(client, 'key-list'), { quiet: true });
      keys.sort((a, b) => (a.user === b.user ? a.created_at - b.created_at : a.user < b.user ? -1 : 1));
      if (options.json === true) output.json(keys);
      else if (keys.length === 0) output.line('There are no access keys. Create one with "ostraka key create".');
      else output.table(['USER', 'ACCESS KEY', 'ADMIN', 'UID', 'GID', 'CREATED'], keys.map(rowOf), [3, 4]);
    });
  key
    .command('delete')
    .description("revoke an access key; its user's other keys and buckets are kept")
    .argument('<NAME>', 'the pool')
    .argument('<ACCESS_KEY>', 'the key, as "ostraka key list" shows it')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka key delete photos K7QW2M4ZP3XA5TB6NDRC\n')
    .action(async (name: string, id: string) => {
      const gone = (await withPool(context, name, 'key delete', (client) => client.request({ verb: 'key-delete', id }))) as KeyReport;
      output.line(`Deleted the access key ${id} of user "${gone.user}".`);
      output.result({ pool: name, ...gone });
    });
}

function rowOf({ user, access_key: id, admin, uid, gid, created_at: created }: KeyReport): string[] {
  return [user, id, admin ? 'yes' : 'no', String(uid), String(gid), formatDay(created)];
}
