/** `ostraka key`: manages the access keys of the S3 API. */
import type { Command } from 'commander';
import type { KeyReport, RotationReport, NewKeyReport } from '../../admin/accounts/reports.js';
import { systemClock } from '../../base/async/clock.js';
import { formatMoment, parseEnd } from '../../base/values/moment.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';
import { addUserOptions, fetchAll, parseUserOptions, poolCommand, REUSE_NAME, send, type UserArguments } from './account-command.js';
import { formatDay, parseSeconds } from './common.js';

const CREATE_HELP = `
The secret is printed only once. If the user is new, it is created as by
"ostraka user create". A key has no permissions of its own: --policy, --group,
--admin, --uid and --gid change the user, and so apply to all of its keys.
`;

const ROTATE_HELP = `
Both keys work during the grace period, so that clients can be switched to the
new one. With --grace 0, the old key is refused at once. The new key expires
only if --expires is given.
`;

const KEY = 'K7QW2M4ZP3XA5TB6NDRC';
const KEY_ARGUMENT = ['<ACCESS_KEY>', 'the key, as "ostraka key list" shows it'] as const;
const EXPIRES = ['--expires <TIME>', 'when the new key expires: a duration such as 90d, or a date (default: never)'] as const;

export function addKey(program: Command, context: Context): void {
  const { output } = context;
  const keys = program.command('key').description('manage the access keys of the S3 API');
  keys.addHelpText('after', '\nExample:\n  ostraka key create photos backup\n');
  const examples = ['backup --uid 1000 --gid 1000', 'guest --policy read-only --expires 90d', 'operator --admin --json'];
  addUserOptions(poolCommand(keys, 'create', 'create an access key for a user, and print its secret', examples, CREATE_HELP))
    .argument('<USER>', 'a name of your choice; it need not be a user of this machine')
    .option(...EXPIRES)
    .option(...REUSE_NAME)
    .action(async (pool: string, user: string, options: UserArguments & { expires?: string }) => {
      const fields = { ...parseUserOptions(options), reuseName: options.reuseName, expires: parseExpiry(options.expires) };
      printNewKey(output, await send(context, pool, { verb: 'key-create', user, ...fields }));
    });
  poolCommand(keys, 'list', 'list the access keys, without their secrets', ['']).action(async (pool: string) => {
    const all = await fetchAll<KeyReport>(context, pool, 'key');
    all.sort((a, b) => (a.user === b.user ? a.created_at - b.created_at : a.user < b.user ? -1 : 1));
    output.result(all);
    if (all.length === 0) output.line('There are no access keys. Create one with "ostraka key create".');
    else output.table(['USER', 'ACCESS KEY', 'ADMIN', 'UID', 'GID', 'CREATED', 'STATE', 'EXPIRES'], all.map(rowOf), [3, 4]);
  });
  poolCommand(keys, 'rotate', 'create a new key for the same user, and let the old one expire', [`${KEY} --grace 7d`], ROTATE_HELP)
    .argument(...KEY_ARGUMENT)
    .option('--grace <DURATION>', 'how long the old key still works', '1d')
    .option(...EXPIRES)
    .action(async (pool: string, id: string, options: { grace: string; expires?: string }) => {
      const times = { graceSeconds: parseSeconds('--grace', options.grace), expires: parseExpiry(options.expires) };
      const made = await send<RotationReport>(context, pool, { verb: 'key-rotate', id, ...times });
      printNewKey(output, made);
      output.remark(`The old key ${id} ${validity(made.old_key)}.`);
    });
  for (const [verb, description] of [
    ['disable', 'refuse an access key, with its session tokens and presigned URLs'],
    ['enable', 'accept a disabled access key again'],
  ] as const)
    poolCommand(keys, verb, description, [KEY])
      .argument(...KEY_ARGUMENT)
      .action(async (pool: string, id: string) => {
        const key = await send<KeyReport>(context, pool, { verb: 'key-set', id, disabled: verb === 'disable' });
        output.line(`The access key ${id} of user "${key.user}" ${key.state === 'active' ? 'is enabled' : validity(key)}.`);
      });
  poolCommand(keys, 'delete', "revoke an access key; its user's other keys and buckets are kept", [KEY])
    .argument(...KEY_ARGUMENT)
    .action(async (pool: string, id: string) => {
      const gone = await send<KeyReport>(context, pool, { verb: 'key-delete', id });
      output.line(`Deleted the access key ${id} of user "${gone.user}".`);
    });
}

/** Returns seconds since 1970. */
export function parseExpiry(text: string | undefined): number | undefined {
  return text === undefined || /^\s*(never|none)\s*$/i.test(text)
    ? undefined
    : Math.ceil(parseEnd(text, systemClock.now().seconds * 1000) / 1000);
}

function validity({ state, expires_at: expires }: KeyReport): string {
  if (state === 'disabled') return 'is disabled';
  if (state === 'user-disabled') return 'is refused while its user is disabled';
  return expires === null ? 'never expires' : `${state === 'expired' ? 'expired' : 'expires'} at ${formatMoment(expires * 1000)}`;
}

function printNewKey(output: Output, key: NewKeyReport): void {
  const access = [...key.policies.map((name) => `policy ${name}`), ...key.groups.map((name) => `group ${name}`)].join(', ');
  output.line(`access_key: ${key.access_key}`);
  output.line(`secret_key: ${key.secret_key}`);
  output.remark(`The secret is not shown again. The key ${validity(key)}.`);
  output.remark(`User "${key.user}" has ${access || 'no policy'}, and stores files as uid ${key.uid} and gid ${key.gid}.`);
}

function rowOf({ user, access_key: id, admin, uid, gid, created_at: created, state, expires_at: expires }: KeyReport): string[] {
  return [user, id, admin ? 'yes' : 'no', String(uid), String(gid), formatDay(created), state, expires === null ? '-' : formatDay(expires)];
}
