/** Draws files for `ostraka apply` that are valid in themselves, and the changes that an operator makes by hand. */
import type { ControlRequest } from '../../../src/admin/operations.js';
import type { Dice } from '../../operator/dice.js';

export const USERS = ['ann', 'bob', 'eve'];
export const BUCKETS = ['data', 'logs'];
const GROUPS = ['staff', 'guests'];
const POLICIES = ['first', 'second'];
const KEYS = ['key-a', 'key-b', 'key-c'];
const RULES = ['old', 'tmp'];

type Fields = Record<string, unknown>;
export interface DrawnUser extends Fields {
  policies?: string[] | undefined;
  groups?: string[] | undefined;
  keys?: Record<string, Fields>;
}
export interface DrawnBucket extends Fields {
  lifecycle?: Record<string, unknown>;
}
export interface DrawnFile {
  policies: Record<string, unknown>;
  groups: Record<string, { policies?: string[] | undefined }>;
  users: Record<string, DrawnUser>;
  buckets: Record<string, DrawnBucket>;
  snapshots: Fields;
  settings: Fields;
}

export const emptyFile = (): DrawnFile => ({
  policies: {},
  groups: {},
  users: {},
  buckets: {},
  snapshots: {},
  settings: {},
});

function identityPolicy(dice: Dice): object {
  const Resource = `arn:aws:s3:::${dice.pick(BUCKETS)}/*`;
  return {
    Statement: [{ Effect: dice.pick(['Allow', 'Deny']), Action: dice.pick(['s3:GetObject', 's3:*']), Resource }],
  };
}

function bucketPolicy(dice: Dice, bucket: string, isPublic: boolean): object {
  const named = { AWS: `arn:aws:iam::000000000000:user/${dice.pick(USERS)}` };
  const Effect = isPublic ? 'Allow' : dice.pick(['Allow', 'Deny']);
  const Action = dice.pick(['s3:GetObject', 's3:PutObject']);
  return { Statement: [{ Effect, Principal: isPublic ? '*' : named, Action, Resource: `arn:aws:s3:::${bucket}/*` }] };
}

const policyList = (dice: Dice): string[] | undefined =>
  dice.pick([undefined, [], dice.few([...POLICIES, 'read-only', 'read-write'])]);

function editUser(dice: Dice, file: DrawnFile): void {
  const name = dice.pick(USERS);
  const user = file.users[name] ?? {};
  file.users[name] = user;
  const id = dice.pick(KEYS);
  const dropKey = (): void => Object.values(file.users).forEach(({ keys = {} }) => Reflect.deleteProperty(keys, id));
  const putKey = (): void => {
    dropKey();
    const key = {
      'secret-env': dice.pick(['S0', 'S0', 'S1', 'S2']),
      disabled: dice.pick([undefined, undefined, true, false]),
    };
    user.keys = { ...user.keys, [id]: key };
  };
  dice.pick([
    () => (user.policies = policyList(dice)),
    () => (user.groups = dice.pick([undefined, [], dice.few(GROUPS)])),
    () => (user.disabled = dice.pick([undefined, true, false])),
    () => (user.uid = dice.pick([undefined, 1000, 1001])),
    () => (user.quota = dice.pick([undefined, { bytes: '1G' }, { bytes: '2G', inodes: 100 }])),
    putKey,
    putKey,
    dropKey,
  ])();
}

function editBucket(dice: Dice, file: DrawnFile): void {
  const name = dice.pick(BUCKETS);
  const bucket = file.buckets[name] ?? {};
  file.buckets[name] = bucket;
  const setAccess = (): void => {
    const isPublic = dice.oneIn(3);
    bucket.policy = isPublic
      ? bucketPolicy(dice, name, true)
      : dice.pick([undefined, 'none', bucketPolicy(dice, name, false)]);
    bucket.private = dice.pick([undefined, false, !isPublic]);
  };
  const setRule = (): void => {
    const rule = {
      prefix: dice.pick(['a/', 'b/', undefined]),
      expire: dice.pick(['7d', '30d']),
      disabled: dice.pick([undefined, true, false]),
    };
    bucket.lifecycle = { ...bucket.lifecycle, [dice.pick(RULES)]: dice.pick([undefined, 'none', rule, rule]) };
  };
  dice.pick([
    () => (bucket.owner = dice.pick([undefined, ...USERS])),
    () => (bucket.versioning = dice.pick([undefined, true, false])),
    () => (bucket.quota = dice.pick([undefined, { bytes: '1G' }, { bytes: 'none' }])),
    setAccess,
    setAccess,
    setRule,
    setRule,
  ])();
}

/** Removes the references to what the file does not define. */
function mend(file: DrawnFile): void {
  const isDefined = (policy: string): boolean => !POLICIES.includes(policy) || policy in file.policies;
  for (const holder of [...Object.values(file.groups), ...Object.values(file.users)]) {
    holder.policies &&= holder.policies.filter(isDefined);
  }
  for (const user of Object.values(file.users)) user.groups &&= user.groups.filter((group) => group in file.groups);
  for (const bucket of Object.values(file.buckets)) {
    if (typeof bucket.owner === 'string' && !(bucket.owner in file.users)) bucket.owner = undefined;
  }
}

export function editFile(dice: Dice, before: DrawnFile, edits: number): DrawnFile {
  const file = structuredClone(before);
  const drop = (): void => {
    const section = dice.pick([file.policies, file.groups, file.users, file.buckets]);
    const names = Object.keys(section);
    if (names.length > 0) Reflect.deleteProperty(section, dice.pick(names));
  };
  for (let edit = 0; edit < edits; edit++) {
    dice.pick([
      () => (file.policies[dice.pick(POLICIES)] = identityPolicy(dice)),
      () => (file.groups[dice.pick(GROUPS)] = { policies: policyList(dice) }),
      () => editUser(dice, file),
      () => editUser(dice, file),
      () => editUser(dice, file),
      () => editBucket(dice, file),
      () => editBucket(dice, file),
      () => (file.snapshots[dice.pick(['hourly', 'daily'])] = dice.pick([undefined, 2, 5])),
      () => (file.settings['scrub-interval'] = dice.pick([undefined, '7d', '14d'])),
      drop,
    ])();
  }
  mend(file);
  return JSON.parse(JSON.stringify(file)) as DrawnFile;
}

/** Returns a request, and the beginnings of the paths in `describePool` that it may change. */
export function drawHandChange(dice: Dice): [ControlRequest, string[]] {
  const user = dice.pick(USERS);
  const id = dice.pick(KEYS);
  const name = dice.pick(BUCKETS);
  const group = dice.pick(GROUPS);
  const policy = dice.pick([...POLICIES, 'read-write']);
  const holder = dice.oneIn(3) ? { groups: [group] } : { users: [user] };
  const attachment = holder.groups ? `group/${group}/policies` : `user/${user}/policies`;
  const rule = {
    ID: dice.pick(RULES),
    Status: dice.pick(['Enabled', 'Disabled']),
    Filter: { Prefix: 'a/' },
    Expiration: { Days: 99 },
  };
  const document = JSON.stringify(bucketPolicy(dice, name, dice.oneIn(2)));
  return dice.pick<[ControlRequest, string[]]>([
    [{ verb: 'key-delete', id }, []],
    [{ verb: 'key-set', id, disabled: !dice.oneIn(3) }, [`key/${id}/disabled`]],
    [{ verb: 'key-secret', id, secretKey: 'dummy-by-hand' }, [`key/${id}/secret`]],
    [{ verb: 'user-delete', name: user }, []],
    [{ verb: 'user-set', name: user, disabled: !dice.oneIn(3) }, [`user/${user}/disabled`]],
    [{ verb: 'policy-detach', policies: [policy], ...holder }, [attachment]],
    [{ verb: 'policy-attach', policies: [policy], ...holder }, [attachment, `policy/${policy}/`]],
    [{ verb: 'group-remove', name: group, users: [user] }, [`user/${user}/groups`]],
    [{ verb: 'group-add', name: group, users: [user] }, [`user/${user}/groups`, `group/${group}/`]],
    [{ verb: 'group-delete', name: group }, []],
    [{ verb: 'policy-delete', name: policy }, []],
    [
      { verb: 'policy-create', name: policy, document: JSON.stringify(identityPolicy(dice)), replace: true },
      [`policy/${policy}/`],
    ],
    [{ verb: 'bucket-delete', name, keepFiles: false }, []],
    [{ verb: 'bucket-set', name, policy: dice.pick([null, null, document]) }, [`bucket/${name}/policy`]],
    [{ verb: 'bucket-set', name, private: !dice.oneIn(3) }, [`bucket/${name}/private`]],
    [{ verb: 'bucket-set', name, owner: null }, [`bucket/${name}/owner`]],
    [{ verb: 'lifecycle-set', bucket: name, remove: rule.ID }, []],
    [
      { verb: 'lifecycle-set', bucket: name, document: JSON.stringify({ Rules: [rule] }), merge: true },
      [`bucket/${name}/lifecycle/${rule.ID}/`],
    ],
    [{ verb: 'snapshot-schedule', counts: { daily: 9 } }, ['snapshots/daily']],
  ]);
}
