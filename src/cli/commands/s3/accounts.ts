/** `ostraka user`, `key`, `group` and `role`: manage the accounts of the S3 API. */
import { groupOperations } from '../../../admin/accounts/groups.js';
import { keyOperations } from '../../../admin/accounts/keys.js';
import { roleOperations } from '../../../admin/accounts/roles.js';
import { type UserChange, userOperations } from '../../../admin/accounts/users.js';
import type {
  MissingReport,
  UserReport,
  UserDetails,
  GroupDetails,
  RoleReport,
  KeyReport,
  NewKeyReport,
} from '../../../admin/accounts/reports.js';
import type { ControlRequest } from '../../../admin/operations.js';
import { IAM_ARCHIVE_BYTES_MAX } from '../../../admin/limits.js';
import { allPages } from '../../../admin/paging.js';
import { refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatDuration } from '../../../base/values/duration.js';
import { type Declared, remoteCommand, noun } from '../../shared/command.js';
import { operationCommand } from '../../shared/operation-command.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output, Cell } from '../../shared/output.js';
import {
  names,
  parseUidOrGid,
  type Given,
  POOL,
  parseExpiry,
  parseSeconds,
  repeated,
} from '../../shared/parameters.js';
import { ticking } from '../../shared/progress.js';
import { readSecretText } from '../../input/saved-file.js';
import { noneYet, formatNames, formatTime, formatDay } from '../../shared/values.js';
import { readBytes, readDocument } from './document.js';

const PROGRESS_MS = 1000;

const USER_OPTIONS = {
  '--policy <POLICY>': names('attach this policy to the user'),
  '--group <GROUP>': names('add the user to this group'),
  '--admin': 'attach the policy "admin", which allows everything',
  '--no-admin': 'detach it; a user with no other policy or group then gets own-buckets',
  '--uid <NUMBER>': { about: 'the owner of the files that the user stores', parse: parseUidOrGid },
  '--gid <NUMBER>': { about: 'the group of those files', parse: parseUidOrGid },
} as const;
const NEW_USER = {
  '<USER>': 'a name of your choice; it need not be a user of this machine',
  ...USER_OPTIONS,
  '--reuse-name': 'use the name of a deleted user, with the access that ACLs and policies give that name',
} as const;

function userChange({ admin, policy, group, uid, gid }: Given<typeof USER_OPTIONS>): UserChange {
  return { admin, policies: policy, groups: group, uid, gid };
}

const isEmpty = (change: object): boolean => Object.values(change).every((value) => value === undefined);

const switchUser = (name: 'disable' | 'enable', description: string): Declared =>
  remoteCommand(name, description, { takes: { ...POOL, '<USER>': 'the user' }, examples: ['photos alice'] }).action(
    async ({ output, ask }, { user }) => {
      const changed = await ask({ verb: 'user-set', name: user, disabled: name === 'disable' });
      output.line(`The user "${user}" is ${stateOf(changed)}.`);
    },
  );

export const user = noun('user', 'manage the users of the S3 API', {
  examples: ['create photos alice --policy read-only'],
}).of([
  remoteCommand('create', 'create a user', {
    takes: { ...POOL, ...NEW_USER },
    help: `
Without --policy, --group or --admin, the user gets the policy own-buckets: it
may create buckets, and do everything in those that it owns. The user needs an
access key from "ostraka key create".

By default, the user's files belong to the owner of the pool's daemon. If that
is root, they belong to uid and gid 65534 (nobody).`,
    examples: ['photos alice --policy read-only', 'photos bob --group staff --uid 1001'],
  }).action(async ({ output, ask }, given) => {
    const created = await ask({
      verb: 'user-create',
      name: given.user,
      ...userChange(given),
      reuseName: given.reuseName,
    });
    printUser(output, created);
  }),
  remoteCommand('import', 'import the users, groups, policies and service accounts of MinIO', {
    takes: {
      ...POOL,
      '<ARCHIVE>': 'the file from "mc admin cluster iam export", or - for standard input',
      '--root-user <USER>': "the name of MinIO's root user, to import its service accounts",
      '--replace': 'overwrite the accounts that differ from those in the archive',
      '--disable-missing': 'disable the keys of imported users that the archive lacks',
      '--dry-run': 'say what would happen, and change nothing',
      '--uid <NUMBER>': { about: 'the owner of the files that the new users store', parse: parseUidOrGid },
      '--gid <NUMBER>': USER_OPTIONS['--gid <NUMBER>'],
    },
    help: `
Each key keeps its secret and its access. The command lists what it leaves out,
and the valid keys that MinIO no longer has, and then exits with ${exitCodes.failed.code}.
It can be repeated, and deletes nothing.`,
    examples: ['photos old-iam-info.zip --dry-run', 'photos old-iam-info.zip --root-user minioadmin'],
  }).action(async ({ output, ask }, { archive: file, rootUser, replace, disableMissing, dryRun, uid, gid }) => {
    const bytes = await readBytes(file, 'zip archive', IAM_ARCHIVE_BYTES_MAX);
    const archive = bytes.toString('base64');
    const tick = (): void =>
      output.progress('import', { message: 'going through the policies, groups, users and keys' });
    const importing = ask({ verb: 'user-import', archive, rootUser, replace, disableMissing, dryRun, uid, gid });
    const { counts, missing = [], skipped, warnings, omitted } = await ticking(PROGRESS_MS, importing, tick);
    output.warnings(warnings);
    const rows = counts.map((each) => [each.kind, each.created, each.replaced, each.unchanged, each.skipped]);
    output.table(['KIND', 'CREATED', 'REPLACED', 'UNCHANGED', 'LEFT OUT'], rows, [1, 2, 3, 4]);
    if (skipped.length > 0) output.lines(['', 'Left out:', ...skipped]);
    if (missing.length > 0) {
      output.lines(['', ...missing, 'If MinIO has revoked these, repeat the command with --disable-missing.']);
    }
    if (omitted > 0) output.line(`The report has no room for ${plural(omitted, 'more note')}.`);
    if (dryRun === true) output.remark('This was a dry run, so nothing was changed.');
    if (skipped.length + missing.length > 0) process.exitCode = exitCodes.failed.code;
  }),
  remoteCommand('list', 'list the users', { takes: POOL }).action(async ({ output, read }) => {
    const all = await read((client) => allPages(client, 'user-list'));
    output.list(all, noneYet('users', 'user'), ['USER', 'STATE', 'UID:GID', 'POLICIES', 'GROUPS'], userRow);
    for (const each of all) warnOfMissing(output, `user "${each.user}"`, each);
  }),
  operationCommand(userOperations, 'user-show', { examples: ['photos alice'] }).prints(printUser),
  remoteCommand('set', 'change a user', {
    takes: { ...POOL, '<USER>': 'the user', ...USER_OPTIONS },
    help: `
Options that are not given keep their values. "ostraka policy detach" and
"ostraka group remove" undo --policy and --group.`,
    examples: ['photos alice --uid 1000 --gid 1000'],
  }).action(async ({ output, ask, usage }, given) => {
    if (isEmpty(userChange(given))) usage('give an option to change, such as --uid');
    printUser(output, await ask({ verb: 'user-set', name: given.user, ...userChange(given) }));
  }),
  switchUser('disable', "refuse all of a user's keys, session tokens and presigned URLs"),
  switchUser('enable', 'accept the keys of a disabled user again'),
  operationCommand(userOperations, 'user-delete', {
    help: `
The user's keys are deleted too, and roles no longer trust it. A user that owns
buckets cannot be deleted. The name stays reserved, because ACLs and policies
may still contain it.`,
    examples: ['photos alice'],
  }).prints((output, { user: name, keys }) => {
    output.line(`Deleted the user "${name}" and ${plural(keys.length, 'access key')}.`);
  }),
]);

const stateOf = ({ disabled }: UserReport): string => (disabled ? 'disabled' : 'enabled');

function userRow(user: UserReport): string[] {
  return [user.user, stateOf(user), `${user.uid}:${user.gid}`, formatNames(user.policies), formatNames(user.groups)];
}

function printUser(output: Output, details: UserDetails): void {
  const { user, arn, uid, gid, policies, groups, roles, buckets } = details;
  const keys = details.keys.map(({ access_key: id, state }) => `${id} (${state})`);
  output.fields({ user, arn, state: stateOf(details), 'uid:gid': `${uid}:${gid}` });
  printLists(output, { policies, groups, keys, roles, buckets });
  warnOfMissing(output, `user "${user}"`, details);
}

function printLists(output: Output, lists: Readonly<Record<string, readonly string[]>>): void {
  for (const [label, list] of Object.entries(lists)) output.field(label, formatNames(list));
}

/** @param holder such as `user "alice"` */
function warnOfMissing(
  output: Output,
  holder: string,
  { missing_groups: groups, missing_policies: policies }: MissingReport,
): void {
  const warn = (kind: string, name: string, undo: string): void => {
    output.warning(
      `the ${holder} is refused everything, because the ${kind} "${name}" is missing; create it again, or use "${undo}"`,
    );
  };
  for (const name of groups) warn('group', name, 'ostraka group remove');
  for (const name of policies) warn('policy', name, 'ostraka policy detach');
}

const EXAMPLE_KEY = 'K7QW2M4ZP3XA5TB6NDRC';
const KEY = { ...POOL, '<ACCESS_KEY>': 'the key, as "ostraka key list" shows it' } as const;
const EXPIRES = {
  '--expires <TIME>': {
    about: 'when the new key expires: a duration such as 90d, or a date (default: never)',
    parse: parseExpiry,
  },
} as const;

const switchKey = (name: 'disable' | 'enable', description: string): Declared =>
  remoteCommand(name, description, { takes: KEY, examples: [`photos ${EXAMPLE_KEY}`] }).action(
    async ({ output, ask }, { access_key: id }) => {
      const found = await ask({ verb: 'key-set', id, disabled: name === 'disable' });
      const state = found.state === 'active' ? 'is enabled' : validity(found);
      output.line(`The access key ${id} of user "${found.user}" ${state}.`);
    },
  );

export const key = noun('key', 'manage the access keys of the S3 API', { examples: ['create photos backup'] }).of([
  remoteCommand('create', 'create an access key for a user, and print its secret', {
    takes: {
      ...POOL,
      ...NEW_USER,
      ...EXPIRES,
      '--access-key <ID>': 'use this access key instead of a random one',
      '--secret-file <FILE>': 'use the secret in this file, or - for standard input',
    },
    help: `
The secret is printed only once. If the user is new, it is created as by
"ostraka user create". A key has no permissions of its own: --policy, --group,
--admin, --uid and --gid change the user, and so apply to all of its keys.

With --access-key and --secret-file, a client keeps the key that it has for
another server.`,
    examples: [
      'photos backup --uid 1000 --gid 1000',
      'photos guest --policy read-only --expires 90d',
      'photos operator --admin --json',
      'photos app --access-key app --secret-file secret.txt',
    ],
  }).action(async ({ output, ask }, { user, reuseName, expires, accessKey, secretFile, ...given }) => {
    const secretKey = secretFile === undefined ? undefined : await readSecretText(secretFile, 'the secret file');
    const made = await ask({
      verb: 'key-create',
      user,
      ...userChange(given),
      reuseName,
      expires,
      accessKey,
      secretKey,
    });
    printNewKey(output, made, secretKey === undefined);
  }),
  remoteCommand('list', 'list the access keys, without their secrets', { takes: POOL }).action(
    async ({ output, read }) => {
      const all = await read((client) => allPages(client, 'key-list'));
      all.sort(byUserAndAge);
      const head = ['USER', 'ACCESS KEY', 'ADMIN', 'UID', 'GID', 'CREATED', 'STATE', 'EXPIRES'];
      output.list(all, noneYet('access keys', 'key'), head, keyRow, [3, 4]);
    },
  ),
  remoteCommand('rotate', 'create a new key for the same user, and let the old one expire', {
    takes: {
      ...KEY,
      '--grace <DURATION>': { about: 'how long the old key still works', default: '1d', parse: parseSeconds },
      ...EXPIRES,
    },
    help: `
Both keys work during the grace period, so that clients can be switched to the
new one. With --grace 0, the old key is refused at once. The new key expires
only if --expires is given.`,
    examples: [`photos ${EXAMPLE_KEY} --grace 7d`],
  }).action(async ({ output, ask }, { access_key: id, grace, expires }) => {
    const made = await ask({ verb: 'key-rotate', id, graceSeconds: grace, expires });
    printNewKey(output, made);
    output.warnings(made.warnings ?? []);
    output.remark(`The old key ${id} ${validity(made.old_key)}.`);
  }),
  switchKey('disable', 'refuse an access key, with its session tokens and presigned URLs'),
  switchKey('enable', 'accept a disabled access key again'),
  operationCommand(keyOperations, 'key-delete', {
    spellings: { id: '<ACCESS_KEY>' },
    help: "Its user's other keys and buckets are kept.",
    examples: [`photos ${EXAMPLE_KEY}`],
  }).prints((output, deleted) =>
    output.line(`Deleted the access key ${deleted.access_key} of user "${deleted.user}".`),
  ),
]);

function byUserAndAge(a: KeyReport, b: KeyReport): number {
  if (a.user === b.user) return a.created_at - b.created_at;
  return a.user < b.user ? -1 : 1;
}

function validity({ state, expires_at: expires }: KeyReport): string {
  if (state === 'disabled') return 'is disabled';
  if (state === 'secret-lost') return 'is refused, because its secret is lost';
  if (state === 'user-disabled') return 'is refused while its user is disabled';
  if (expires === null) return 'never expires';
  return state === 'expired' ? `expired at ${formatTime(expires)}` : `expires at ${formatTime(expires)}`;
}

function printNewKey(output: Output, key: NewKeyReport, hasNewSecret = true): void {
  const policies = key.policies.map((name) => `policy ${name}`);
  const groups = key.groups.map((name) => `group ${name}`);
  const access = [...policies, ...groups].join(', ');
  output.line(`access_key: ${key.access_key}`);
  if (hasNewSecret) output.line(`secret_key: ${key.secret_key}`);
  output.remark(`${hasNewSecret ? 'The secret is not shown again. ' : ''}The key ${validity(key)}.`);
  output.remark(
    `User "${key.user}" has ${access || 'no policy'}, and stores files as uid ${key.uid} and gid ${key.gid}.`,
  );
}

function keyRow({
  user,
  access_key: id,
  admin,
  uid,
  gid,
  created_at: created,
  state,
  expires_at: expires,
  restricted,
}: KeyReport): Cell[] {
  return [
    user,
    id,
    admin ? 'yes' : 'no',
    uid,
    gid,
    formatDay(created),
    restricted === true ? `${state}, restricted` : state,
    formatDay(expires),
  ];
}

const MEMBERS = { spellings: { users: '<USER...>' }, examples: ['photos staff carol'] };

export const group = noun('group', 'manage groups of S3 users', {
  examples: ['create photos staff alice bob --policy read-write'],
}).of([
  operationCommand(groupOperations, 'group-create', {
    spellings: { users: '[USER...]', policies: '--policy <POLICY>' },
    help: "The policies of a group apply to each member, in addition to the member's own.",
    examples: ['photos staff alice bob --policy read-write'],
  }).prints(printGroup),
  remoteCommand('list', 'list the groups', { takes: POOL }).action(async ({ output, read }) => {
    const all = await read((client) => allPages(client, 'group-list'));
    const head = ['GROUP', 'MEMBERS', 'POLICIES'];
    output.list(
      all,
      noneYet('groups', 'group'),
      head,
      (each) => [each.group, each.member_count, formatNames(each.policies)],
      [1],
    );
    for (const each of all) warnOfMissing(output, `group "${each.group}"`, each);
  }),
  operationCommand(groupOperations, 'group-show', { examples: ['photos staff'] }).prints(printGroup),
  operationCommand(groupOperations, 'group-add', MEMBERS).prints((output, _, { name, users = [] }) => {
    output.line(`Added ${formatNames(users)} to the group "${name}".`);
  }),
  operationCommand(groupOperations, 'group-remove', MEMBERS).prints((output, _, { name, users = [] }) => {
    output.line(`Removed ${formatNames(users)} from the group "${name}".`);
  }),
  operationCommand(groupOperations, 'group-delete', { examples: ['photos staff'] }).prints((output, deleted) => {
    output.line(`Deleted the group "${deleted.group}".`);
  }),
]);

function printGroup(output: Output, details: GroupDetails): void {
  output.field('group', details.group);
  printLists(output, { policies: details.policies, members: details.members, roles: details.roles });
  warnOfMissing(output, `group "${details.group}"`, details);
}

const ROLE_OPTIONS = {
  '--policy <POLICY>': names('attach this policy to the role'),
  '--trust-user <USER>': repeated('let this user assume the role'),
  '--trust-group <GROUP>': names('let the members of this group assume the role'),
  '--trust-policy <FILE>': "say who may assume the role with a provider's token; '' removes the policy",
  '--max-session <DURATION>': {
    about: 'the longest session, from 15m to 12h (a new role has 1h)',
    parse: parseSeconds,
  },
} as const;

/** An empty name stands for an empty policy, which removes the stored one. */
async function readTrustPolicy(file: string | undefined): Promise<string | undefined> {
  if (file === undefined || file === '') return file;
  const document = await readDocument(file);
  if (document === '') refuse('EINVAL', 'the trust policy is empty');
  return document;
}

async function roleChange(
  given: Given<typeof ROLE_OPTIONS>,
): Promise<Omit<ControlRequest<'role-create'>, 'verb' | 'name'>> {
  const trustPolicy = await readTrustPolicy(given.trustPolicy);
  return {
    policies: given.policy,
    trustUsers: given.trustUser,
    trustGroups: given.trustGroup,
    sessionSecondsMax: given.maxSession,
    trustPolicy,
  };
}

export const role = noun('role', 'manage the roles that S3 users can assume', {
  examples: ['create photos reader --policy read-only --trust-user alice'],
}).of([
  remoteCommand('create', 'create a role', {
    takes: { ...POOL, '<ROLE>': 'a name of your choice', ...ROLE_OPTIONS },
    help: `
A trusted user calls AssumeRole with the role's ARN, and gets temporary
credentials. They have the role's policies instead of the user's.`,
    examples: ['photos reader --policy read-only --trust-user alice'],
  }).action(async ({ output, ask }, given) => {
    const change = await roleChange(given);
    printRole(output, await ask({ verb: 'role-create', name: given.role, ...change }));
  }),
  remoteCommand('list', 'list the roles', { takes: POOL }).action(async ({ output, read }) => {
    const all = await read((client) => allPages(client, 'role-list'));
    output.list(
      all,
      noneYet('roles', 'role'),
      ['ROLE', 'SESSION', 'POLICIES', 'TRUSTED USERS', 'TRUSTED GROUPS'],
      roleRow,
    );
    for (const each of all) warnOfMissing(output, `role "${each.role}"`, each);
  }),
  operationCommand(roleOperations, 'role-show', { examples: ['photos reader'] }).prints(printRole),
  remoteCommand('set', 'change a role', {
    takes: {
      ...POOL,
      '<ROLE>': 'the role',
      ...ROLE_OPTIONS,
      '--untrust-user <USER>': repeated('undo --trust-user'),
      '--untrust-group <GROUP>': names('undo --trust-group'),
    },
    help: `
Options that are not given keep their values. "ostraka policy detach" undoes
--policy.`,
    examples: ['photos reader --trust-group staff --max-session 8h'],
  }).action(async ({ output, ask, usage }, given) => {
    const additions = await roleChange(given);
    const change = { ...additions, untrustUsers: given.untrustUser, untrustGroups: given.untrustGroup };
    if (isEmpty(change)) usage('give an option to change, such as --trust-user');
    printRole(output, await ask({ verb: 'role-set', name: given.role, ...change }));
  }),
  operationCommand(roleOperations, 'role-delete', { examples: ['photos reader'] }).prints((output, _, { name }) => {
    output.line(`Deleted the role "${name}".`);
  }),
]);

function roleRow({
  role,
  max_session_seconds: seconds,
  policies,
  trusted_users: users,
  trusted_groups: groups,
}: RoleReport): string[] {
  return [role, formatDuration(seconds), ...[policies, users, groups].map(formatNames)];
}

function printRole(output: Output, report: RoleReport): void {
  const { role, arn, policies, max_session_seconds: seconds } = report;
  const trusted = [
    ...report.trusted_users.map((name) => `user ${name}`),
    ...report.trusted_groups.map((name) => `group ${name}`),
  ];
  output.fields({
    role,
    arn,
    policies: formatNames(policies),
    trusts: formatNames(trusted),
    session: `at most ${formatDuration(seconds)}`,
  });
  if (report.trust_policy !== undefined) {
    output.lines(['', 'Trust policy:', ...report.trust_policy.trimEnd().split(/\r?\n/)]);
  }
  warnOfMissing(output, `role "${role}"`, report);
}
