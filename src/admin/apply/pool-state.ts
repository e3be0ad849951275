/** Reads the values that a pool has for the entries, and the facts that limit their changes. */
import { ignoreCodes } from '../../base/expected-errors.js';
import { isErrno } from '../../base/errors.js';
import type { AccountView } from '../../engine/namespace/api/accounts.js';
import type { FileOwner } from '../../engine/namespace/api/object-store.js';
import { PUBLIC_BLOCKS } from '../../frontend/s3/access/bucket-rules.js';
import { BUILT_IN_POLICIES } from '../../frontend/s3/policy/built-in.js';
import { defaultSettings, newPoolSettings, settingKeys, type EffectiveSettings } from '../../pool/config/settings.js';
import { findExpiredSnapshots, PERIODS, type Schedule } from '../../pool/jobs/snapshot-schedule.js';
import { defaultOwner } from '../accounts/users.js';
import type { OperationContext } from '../api/operation-context.js';
import type { ListPage } from '../api/page.js';
import { lookUp } from '../api/paths.js';
import {
  canonicalJson,
  entryId,
  EXISTS,
  outlivesSubject,
  partitionItem,
  sibling,
  subjectId,
  type ApplyMode,
  type ConfigEntryName,
  type Subject,
} from './entries.js';
import type { ApplyAnswer, ApplySender } from './requests.js';

/** The value of an entry that no file can describe, such as a quota that differs between partitions. */
export const MIXED = 'mixed';

interface StoredValue {
  readonly entry: ConfigEntryName;
  readonly value: unknown;
}

/** The values of entries, by subject. An absent entry has the value of a new pool. */
export class EntryValues {
  readonly #bySubject = new Map<string, Map<string, StoredValue>>();

  get(entry: ConfigEntryName): unknown {
    return this.#bySubject.get(subjectId(entry))?.get(entryId(entry))?.value;
  }

  set(entry: ConfigEntryName, value: unknown): void {
    const values = this.#bySubject.getOrInsert(subjectId(entry), new Map());
    values.set(entryId(entry), { entry, value });
  }

  deleteSubject(subject: Subject): void {
    const values = this.#bySubject.get(subjectId(subject));
    for (const [id, { entry }] of values ?? []) {
      if (!outlivesSubject(entry)) values?.delete(id);
    }
  }

  /** Returns the items of a subject's field that are present, such as the policies that a user has. */
  items(subject: Subject, field: string): string[] {
    const values = [...(this.#bySubject.get(subjectId(subject))?.values() ?? [])];
    return values.flatMap(({ entry, value }) => (entry.field === field && value ? (entry.item ?? []) : []));
  }

  /** Returns the names of the subjects of a kind that exist. */
  names(kind: Subject['kind']): string[] {
    const ids = [...this.#bySubject.keys()].filter((id) => id.startsWith(`${kind}/`));
    const names = ids.map((id) => id.slice(kind.length + 1));
    return names.filter((name) => this.get({ kind, name, field: EXISTS }));
  }
}

/** What limits the changes of a bucket, apart from the values of its entries. */
export interface BucketFacts {
  /** A file or directory at the top of the pool has the name of the bucket, which does not exist. */
  readonly isNameTaken?: boolean;
  readonly isPublished?: boolean;
  /** Whether the bucket has no data. Only a bucket that may be pruned is examined. */
  readonly isEmpty?: boolean | undefined;
  readonly isReplicated?: boolean;
  readonly areRulesHeld?: boolean;
}

/** The values that a pool has for the entries, and the facts that limit their changes. */
export interface PoolState {
  readonly values: EntryValues;
  readonly buckets: ReadonlyMap<string, BucketFacts>;
  readonly expiredKeys: ReadonlySet<string>;
  readonly classes: readonly string[];
  readonly blocksPublicAccess: boolean;
  readonly isServer: boolean;
  readonly defaultOwner: FileOwner;
  readonly initialSettings: EffectiveSettings;
  readonly scheduledSnapshots: number;
  /** Counts the snapshots that a schedule would delete at once. */
  readonly countExpired: (schedule: Schedule) => number;
}

/** The subjects whose entries are read besides those of the accounts. */
export interface Interest {
  readonly subjects: readonly Subject[];
  readonly prunableBuckets?: ReadonlySet<string>;
  readonly partition: ApplyMode['partition'];
}

async function readPages<T>(read: (after: string) => Promise<ListPage<T>>): Promise<T[]> {
  const items: T[] = [];
  for (let after: string | null = ''; after !== null;) {
    const page = await read(after);
    items.push(...page.items);
    after = page.next;
  }
  return items;
}

function readAccounts(accounts: AccountView, values: EntryValues): void {
  const documents = [...BUILT_IN_POLICIES, ...accounts.policies().map(({ name, document }) => [name, document])];
  for (const [name = '', document] of documents) {
    values.set({ kind: 'policy', name, field: EXISTS }, true);
    values.set({ kind: 'policy', name, field: 'document' }, document);
  }
  for (const { name, policies } of accounts.groups()) {
    values.set({ kind: 'group', name, field: EXISTS }, true);
    for (const item of policies) values.set({ kind: 'group', name, field: 'policy', item }, true);
  }
  for (const user of accounts.users()) {
    const subject = { kind: 'user', name: user.name } as const;
    values.set(sibling(subject, EXISTS), true);
    for (const field of ['uid', 'gid', 'disabled'] as const) values.set(sibling(subject, field), user[field]);
    for (const item of user.policies) values.set(sibling(subject, 'policy', item), true);
    for (const item of user.groups) values.set(sibling(subject, 'group', item), true);
  }
  for (const { id: name, user, secret, disabled } of accounts.accessKeys()) {
    values.set({ kind: 'key', name, field: EXISTS }, { secret });
    values.set({ kind: 'key', name, field: 'user' }, user);
    values.set({ kind: 'key', name, field: 'disabled' }, disabled);
  }
}

async function readQuotas(send: ApplySender, values: EntryValues): Promise<void> {
  for (const quota of await readPages((after) => send({ verb: 'quota-usage', after }))) {
    const { kind, name, state } = quota;
    if (kind !== 'user' && kind !== 'bucket') continue;
    for (const unit of ['bytes', 'inodes'] as const) {
      values.set({ kind, name, field: `quota ${unit}` }, state === 'partial' ? MIXED : quota[`${unit}_limit`]);
    }
  }
}

function setBucketValues(bucket: ApplyAnswer<'bucket-show'>, values: EntryValues): void {
  const set = (field: string, value: unknown): void =>
    values.set({ kind: 'bucket', name: bucket.bucket, field }, value);
  const blocks = bucket.own_public_access_blocks?.length ?? 0;
  const retention = bucket.object_lock?.default_retention;
  set('versioning', bucket.versioning === 'enabled');
  set('object-lock', bucket.object_lock !== null);
  set('bypass', bucket.object_lock?.bypass);
  set('policy', bucket.policy);
  set('private', blocks === 0 || blocks === PUBLIC_BLOCKS.length ? blocks > 0 : MIXED);
  if (!retention) return;
  const unit = retention.years === null ? 'days' : 'years';
  set('retention', { count: retention[unit], unit });
  set('compliance', retention.mode === 'compliance');
}

async function readBuckets(
  context: OperationContext,
  send: ApplySender,
  { subjects, prunableBuckets }: Interest,
  values: EntryValues,
): Promise<Map<string, BucketFacts>> {
  for (const { bucket: name, owner } of await readPages((after) => send({ verb: 'bucket-list', after }))) {
    values.set({ kind: 'bucket', name, field: EXISTS }, true);
    values.set({ kind: 'bucket', name, field: 'owner' }, owner);
  }

  const facts = new Map<string, BucketFacts>();
  const { items: copying } = await send({ verb: 'rules-list' });
  for (const subject of subjects.filter(({ kind }) => kind === 'bucket')) {
    const { name } = subject;
    if (facts.has(name)) continue;
    if (values.get(sibling(subject, EXISTS)) === undefined) {
      // In a cluster, the partition of a new bucket is not known yet.
      const found = context.cluster === undefined && (await lookUp(context.pool, name).catch(ignoreCodes('ENOENT')));
      facts.set(name, { isNameTaken: Boolean(found) });
      continue;
    }

    const checkEmpty = prunableBuckets?.has(name) === true ? true : undefined;
    const bucket = await send({ verb: 'bucket-show', name, checkEmpty });
    setBucketValues(bucket, values);
    // Rules that cannot be read count as absent, and their change then fails with the reason.
    const lifecycle = await send({ verb: 'lifecycle-show', bucket: name }).catch(ignoreCodes('EIO'));
    for (const rule of lifecycle?.rules ?? []) {
      values.set(sibling(subject, 'rule', rule.ID), rule);
      values.set(sibling(subject, 'rule disabled', rule.ID), rule.Status === 'Disabled');
    }
    facts.set(name, {
      isPublished: bucket.published,
      isEmpty: bucket.empty,
      isReplicated: copying.some((each) => each.bucket === name && each.replication.length > 0),
      areRulesHeld: lifecycle?.held === true,
    });
  }
  return facts;
}

async function readPartition(send: ApplySender, partition: number): Promise<[ConfigEntryName, unknown][]> {
  const { settings = {} } = await send({ verb: 'settings', partitions: 'one' }, partition);
  const found = settingKeys.map(({ key, field }): [ConfigEntryName, unknown] => [
    { kind: 'setting', name: key, field: 'value' },
    { [field]: settings[field] },
  ]);
  const answer = await send({ verb: 'snapshot-schedule', partitions: 'one' }, partition).catch((thrown: unknown) => {
    if (isErrno(thrown, 'EBADMSG')) return undefined;
    throw thrown;
  });
  const schedule = { kind: 'snapshots', name: '' } as const;
  for (const period of PERIODS) found.push([sibling(schedule, period), answer?.schedule[period] ?? MIXED]);
  for (const part of ['max_history', 'min_free', 'keep_days'] as const) {
    found.push([sibling(schedule, part), answer?.budget?.[part] ?? MIXED]);
  }
  return found;
}

async function readPoolWide(
  context: OperationContext,
  send: ApplySender,
  { partition }: Interest,
  values: EntryValues,
) {
  const count = context.cluster?.partitions() ?? 1;
  const partitions = partition === 'all' ? Array.from({ length: count }, (_, number) => number) : [partition ?? 0];
  for (const number of partitions) {
    for (const [name, value] of await readPartition(send, number)) {
      const entry = { ...name, item: partitionItem(partition) };
      const agrees = canonicalJson(values.get(entry) ?? value) === canonicalJson(value);
      values.set(entry, agrees ? value : MIXED);
    }
  }
}

/**
 * Reads the state of a pool. It reads only what the subjects need, so a partition that is down does not hold up a file
 * with accounts alone.
 */
export async function readPoolState(
  context: OperationContext,
  send: ApplySender,
  interest: Interest,
): Promise<PoolState> {
  const { pool, store, clock, scheduler } = context;
  const has = (...kinds: Subject['kind'][]): boolean => interest.subjects.some(({ kind }) => kinds.includes(kind));
  const values = new EntryValues();
  const buckets = has('bucket', 'user') ? await readBuckets(context, send, interest, values) : new Map<string, never>();
  if (has('bucket', 'user')) await readQuotas(send, values);
  if (has('setting', 'snapshots')) await readPoolWide(context, send, interest, values);
  readAccounts(store.accounts, values);

  const nowSeconds = clock.now().seconds;
  const expiredKeys = store.accounts
    .accessKeys()
    .filter(({ expiresSeconds = Infinity }) => expiresSeconds <= nowSeconds);
  await scheduler.notes.load();
  const snapshots = scheduler.notes.dated(pool.namespace.snapshots.all());
  return {
    values,
    buckets,
    expiredKeys: new Set(expiredKeys.map(({ id }) => id)),
    classes: store.classes.names(),
    blocksPublicAccess: context.server?.block_public_access === true,
    isServer: context.isServer,
    defaultOwner: defaultOwner(),
    initialSettings: { ...defaultSettings, ...pool.settingsStore.defaults, ...newPoolSettings },
    scheduledSnapshots: snapshots.filter(({ scheduled }) => scheduled).length,
    countExpired: (schedule) => findExpiredSnapshots(schedule, snapshots, nowSeconds).length,
  };
}
