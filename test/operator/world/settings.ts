/** Reads all settings of a pool into one flat map, and compares two such maps. */
import { inspect, isDeepStrictEqual } from 'node:util';
import type { World } from './world.js';

/** Maps paths such as "user/ann/uid" to values. */
export type Settings = ReadonlyMap<string, unknown>;

/**
 * Maps the paths that a command names to their new values. `undefined` removes all that is at and below a path. An
 * object lets everything below its path change, and its fields must get their values. `ANY` demands nothing.
 */
export type Named = Readonly<Record<string, unknown>>;
export const ANY = {};

/** These fields report work and usage, or follow from other settings. A field that is not listed is a setting. */
const NO_SETTINGS = {
  alert: ['pending', 'failures', 'error', 'delivered_at', 'dropped'],
  backup: [
    'last_good',
    'last_failure',
    'overdue',
    'running',
    'damage',
    'risks',
    'verified_at',
    'is_away',
    'mass_change',
    'vanished_points',
    'free_space',
    'key_file',
  ],
  bucket: ['uploads', 'public', 'acls_ignored', 'public_access_blocks'],
  class: ['survives', 'survives_now', 'disks', 'stored_bytes', 'free_bytes'],
  group: ['member_count'],
  key: ['admin', 'uid', 'gid'],
  quota: ['state', 'bytes_used', 'inodes_used', 'nearly_full'],
  target: [
    'used_by',
    'backlog',
    'is_reached',
    'test_failure',
    'lag_seconds',
    'delivered',
    'dropped',
    'failed',
    'last_refusal',
    'lacks',
    'scanning',
    'failure',
  ],
};

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null;
const isBelow = (path: string, top: string): boolean => path === top || path.startsWith(`${top}/`);

/** A list of names is one value, whose order does not count. Null and an empty list mean that nothing is set. */
function* flatten(path: string, value: unknown): Generator<[string, unknown]> {
  if (Array.isArray(value) && !value.some(isObject)) {
    yield [path, value.length === 0 ? undefined : value.toSorted()];
  } else if (isObject(value)) {
    for (const [field, inner] of Object.entries(value)) yield* flatten(`${path}/${field}`, inner);
  } else {
    yield [path, value ?? undefined];
  }
}

function entriesOf(tree: Named): [string, unknown][] {
  return Object.entries(tree).flatMap(([path, value]) => [...flatten(path, value)]);
}

function byName<T extends object>(
  items: readonly T[] | null | undefined,
  name: keyof T,
  without: readonly string[] = [],
): Named {
  const fieldsOf = (item: T) => Object.entries(item).filter(([field]) => !without.includes(field));
  return Object.fromEntries((items ?? []).map((item) => [String(item[name]), Object.fromEntries(fieldsOf(item))]));
}

async function ofAccounts({ call }: World): Promise<Named> {
  const policy: Record<string, unknown> = {};
  for (const { policy: name, built_in: isBuiltIn } of (await call('policy-list', {})).items) {
    if (!isBuiltIn) policy[name] = { document: (await call('policy-show', { name })).document };
  }
  return {
    policy,
    user: byName((await call('user-list', {})).items, 'user'),
    key: byName((await call('key-list', {})).items, 'access_key', NO_SETTINGS.key),
    group: byName((await call('group-list', {})).items, 'group', NO_SETTINGS.group),
    role: byName((await call('role-list', {})).items, 'role'),
    sso: byName((await call('sso-list', {})).items, 'provider'),
    token: byName((await call('token-list', {})).items, 'name'),
  };
}

async function ofBuckets({ call }: World): Promise<Named> {
  const { items } = await call('bucket-list', {});
  const buckets = await Promise.all(items.map(({ bucket }) => call('bucket-show', { name: bucket })));
  const tree: Record<string, unknown> = { bucket: byName(buckets, 'bucket', NO_SETTINGS.bucket) };
  for (const bucket of await call('lifecycle-list', {})) {
    const { rules, held } = await call('lifecycle-show', { bucket });
    tree[`lifecycle/${bucket}`] = { ...byName(rules, 'ID'), held: held || undefined };
  }
  for (const bucket of await call('website-list', {})) {
    const { website, private_files: privateFiles } = await call('website-show', { bucket });
    tree[`site/${bucket}`] = { ...website, servesPrivateFiles: privateFiles?.served };
  }
  for (const { bucket, notification, replication } of (await call('rules-list', {})).items) {
    tree[`notification/${bucket}`] = byName(notification, 'id');
    tree[`replication/${bucket}`] = byName(replication, 'id');
  }
  return tree;
}

async function ofPool(world: World): Promise<Named> {
  const { call } = world;
  const { s3, console, website, encryption } = await world.definition();
  const { disks, classes, backups, replicas, targets, survival } = await call('status', {});
  const members = disks.map(({ number, zone, group, taken_offline: offline }) => ({ number, zone, group, offline }));
  // The schedule and the backups take and delete their own snapshots.
  const { items } = await call('snapshot-list', {});
  const { schedule, budget } = await call('snapshot-schedule', {});
  const snapshots = items.filter(({ name }) => /^snapshot\d+$/.test(name));
  const quotas = (await call('quota-usage', {})).items.filter((quota) => quota.bytes_limit ?? quota.inodes_limit);
  const directoryQuotas = (await call('quota-list', {})).quotas.filter(({ bucket }) => !bucket);
  return {
    s3,
    console,
    website,
    encryption,
    pool: (await call('settings', {})).settings,
    index: survival?.index_group,
    disk: byName(members, 'number'),
    class: byName(classes, 'name', NO_SETTINGS.class),
    backup: byName(backups, 'name', NO_SETTINGS.backup),
    mirror: Object.fromEntries((replicas ?? []).map(({ path }) => [path.slice(1), true])),
    target: byName(targets, 'name', NO_SETTINGS.target),
    snapshot: byName(snapshots, 'name'),
    schedule: { ...schedule, ...budget },
    quota: { ...byName(quotas, 'name', NO_SETTINGS.quota), ...byName(directoryQuotas, 'path', NO_SETTINGS.quota) },
    alert: byName((await call('alert-list', {})).items, 'id', NO_SETTINGS.alert),
    slot: encryption && byName((await call('encryption-slots', {})).slots, 'number'),
  };
}

export async function readSettings(world: World): Promise<Settings> {
  const trees = await Promise.all([ofAccounts(world), ofBuckets(world), ofPool(world)]);
  const entries = trees.flatMap(entriesOf);
  return new Map(entries.filter(([, value]) => value !== undefined));
}

/** Describes the differences outside the named paths. "key/+" names the keys that did not exist before. */
export function unnamedChanges(before: Settings, after: Settings, named: Named): string[] {
  const isNamed = (path: string): boolean => {
    const [kind, name] = path.split('/');
    const isNew = ![...before.keys()].some((old) => isBelow(old, `${kind}/${name}`));
    return (isNew && `${kind}/+` in named) || Object.keys(named).some((top) => isBelow(path, top));
  };
  const paths = [...new Set([...before.keys(), ...after.keys()])];
  return paths
    .filter((path) => !isDeepStrictEqual(before.get(path), after.get(path)) && !isNamed(path))
    .map((path) => `${path} has changed from ${inspect(before.get(path))} to ${inspect(after.get(path))}`);
}

/** Describes the named settings that do not have their new values. */
export function unmet(settings: Settings, named: Named): string[] {
  return entriesOf(named).flatMap(([path, wanted]) => {
    const [, found] = [...settings].find(([each]) => isBelow(each, path)) ?? [];
    return isDeepStrictEqual(found, wanted) ? [] : `${path} is ${inspect(found)} instead of ${inspect(wanted)}`;
  });
}
