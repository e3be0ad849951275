/** The fields of policies, groups, users and keys. */
import * as v from 'valibot';
import { integer, text, texts } from '../../base/data/schemas.js';
import { plural } from '../../base/plural.js';
import { ACCOUNT_LIMITS } from '../../engine/namespace/limits.js';
import { ROOT_USER } from '../accounts/names.js';
import { OWNER_ID_MAX } from '../limits.js';
import { describeSubject, EXISTS, parseDocument, sibling, type ConfigEntryName, type Subject } from './entries.js';
import {
  defineField,
  hasDeny,
  quotaField,
  quoteNames,
  switchField,
  type EntryChange,
  type EntryField,
  type PlanView,
} from './field.js';
import type { ApplyRequest } from './requests.js';

/** The policy that a new user gets if the file gives it neither a policy nor a group. */
export const DEFAULT_POLICY = 'own-buckets';

/** The fields that hold a whole list, with the fields of their items. */
export const LIST_ITEMS: Readonly<Partial<Record<string, 'policy' | 'group' | 'rule'>>> = {
  policies: 'policy',
  groups: 'group',
  rules: 'rule',
};

/** Returns true for the lists of a user's policies and groups, and for their items. */
export const isUserAccess = ({ kind, field }: ConfigEntryName): boolean =>
  kind === 'user' && ['policies', 'groups', 'policy', 'group'].includes(field);

/** A key of the file has no secret if it is to keep the one that it has. */
const keySchema = v.nullable(v.object({ secret: v.optional(text) }));
/** The value of the entry of an access key: its secret, if that is given. Null means no key. */
export type AccessKeyValue = v.InferOutput<typeof keySchema>;

export function keyOwner(name: string, { pool }: Pick<PlanView, 'pool'>): string | undefined {
  return v.parse(v.optional(text), pool.values.get({ kind: 'key', name, field: 'user' }));
}

export function listUserKeys(user: string, view: Pick<PlanView, 'pool'>): string[] {
  return view.pool.values.names('key').filter((name) => keyOwner(name, view) === user);
}

export function listOwnedBuckets(user: string, { pool: { values } }: Pick<PlanView, 'pool'>): string[] {
  return values.names('bucket').filter((name) => values.get({ kind: 'bucket', name, field: 'owner' }) === user);
}

/** Returns the items that a list of a subject is to have, such as the policies of a user. */
export function wantedItems(subject: Subject, list: string, view: Pick<PlanView, 'wanted'>): string[] {
  return v.parse(texts, view.wanted(sibling(subject, list)) ?? []);
}

function mayDeny(subject: Subject, view: PlanView): boolean {
  if (subject.kind === 'policy') {
    const document = sibling(subject, 'document');
    return hasDeny(view.pool.values.get(document)) || hasDeny(view.wanted(document));
  }
  const policies = [...view.pool.values.items(subject, 'policy'), ...wantedItems(subject, 'policies', view)];
  return policies.some((name) => mayDeny({ kind: 'policy', name }, view));
}

/** Returns the users and groups that have an item in one of their lists. */
function holdersOfItem(field: 'policy' | 'group', item: string, { pool: { values } }: PlanView): string[] {
  const subjects = (['user', 'group'] as const).flatMap((kind) => values.names(kind).map((name) => ({ kind, name })));
  return subjects.filter((each) => values.get(sibling(each, field, item)) === true).map(describeSubject);
}

function workingKeys(user: string, view: PlanView): string[] {
  const { values, expiredKeys } = view.pool;
  if (values.get({ kind: 'user', name: user, field: 'disabled' }) === true) return [];
  const isEnabled = (name: string): boolean => values.get({ kind: 'key', name, field: 'disabled' }) !== true;
  return listUserKeys(user, view).filter((name) => isEnabled(name) && !expiredKeys.has(name));
}

/** Returns words such as `the policy "read-write", the group "staff"`. */
function describeAccess(user: string, { pool: { values } }: PlanView): string {
  const subject = { kind: 'user', name: user } as const;
  const policies = values.items(subject, 'policy').map((name) => `the policy "${name}"`);
  const groups = values.items(subject, 'group').map((name) => `the group "${name}"`);
  return [...policies, ...groups].join(', ') || 'no policy';
}

/**
 * The field for a whole list, such as the policies of a user. A list records which items the file has. Its changes are
 * those of the items.
 */
export const listField = defineField({
  schema: v.nullable(texts),
  initial: () => null,
  rank: () => 7,
  change: () => ({ action: '', requests: [] }),
});

function itemRequest({ kind, name, field, item = '' }: ConfigEntryName, adds: boolean): ApplyRequest {
  if (field === 'group') return { verb: adds ? 'group-add' : 'group-remove', name: item, users: [name] };
  const holder = kind === 'user' ? { users: [name] } : { groups: [name] };
  return { verb: adds ? 'policy-attach' : 'policy-detach', policies: [item], ...holder };
}

function itemField(kind: 'policy' | 'group', adding: string, removing: string, countMax: number): EntryField {
  const list = kind === 'policy' ? 'policies' : 'groups';
  return defineField({
    ...switchField,
    rank(entry, adds, view) {
      const all = new Set([...view.pool.values.items(entry, kind), ...wantedItems(entry, list, view)]);
      // If there is room, the new items come first. Clients then keep working, and no Deny is absent for a moment.
      if (adds) return 2;
      return all.size <= countMax ? 3 : 1;
    },
    change(entry, adds, view) {
      const other = { kind, name: entry.item ?? '' };
      const denies = mayDeny(other, view);
      return {
        action: `${adds ? adding : removing} the ${describeSubject(other)}`,
        requests: [itemRequest(entry, adds)],
        grants: adds || denies,
        restricts: !adds || denies,
        needs: adds ? [other] : [],
      };
    },
    effect: ({ item }) => `It still has the access of the ${kind} "${item}".`,
  });
}

const policyItem = itemField('policy', 'attach', 'detach', ACCOUNT_LIMITS.attachedPolicies);

export const policyFields = {
  [EXISTS]: defineField({
    ...switchField,
    change(entry, exists, view) {
      const { name } = entry;
      if (!exists) return { action: 'delete', requests: [{ verb: 'policy-delete', name }] };
      const covered = sibling(entry, 'document');
      const document = v.parse(text, view.wanted(covered) ?? '');
      return { action: 'create', requests: [{ verb: 'policy-create', name, document }], covers: [covered] };
    },
    effect({ name }, view) {
      const holders = holdersOfItem('policy', name, view);
      return holders.length === 0 ? undefined : `It is still attached to the ${holders.join(', ')}.`;
    },
  }),
  document: defineField({
    schema: v.nullable(text),
    initial: () => null,
    meaning: parseDocument,
    change: ({ name }, document) => ({
      action: 'replace the document',
      requests: [{ verb: 'policy-create', name, document: document ?? '', replace: true }],
      grants: true,
      restricts: document !== null,
    }),
  }),
};

export const groupFields = {
  [EXISTS]: defineField({
    ...switchField,
    change: ({ name }, exists) => ({
      action: exists ? 'create' : 'delete',
      requests: [{ verb: exists ? 'group-create' : 'group-delete', name }],
    }),
    effect({ name }, view) {
      const members = holdersOfItem('group', name, view);
      return members.length === 0 ? undefined : `Its policies still apply to the ${members.join(', ')}.`;
    },
  }),
  policies: listField,
  policy: policyItem,
};

function createUser(entry: ConfigEntryName, view: PlanView): EntryChange {
  const policies = wantedItems(entry, 'policies', view);
  const groups = wantedItems(entry, 'groups', view);
  const needs = [
    ...policies.map((name): Subject => ({ kind: 'policy', name })),
    ...groups.map((name): Subject => ({ kind: 'group', name })),
  ];
  const reuseName = view.wasApplied(entry) || undefined;
  const defaultItem = sibling(entry, 'policy', DEFAULT_POLICY);
  const items = needs.map(({ kind, name }) => sibling(entry, kind, name));
  const noDefaultPolicy = (needs.length === 0 && view.wanted(defaultItem) === false) || undefined;
  return {
    action: needs.length === 0 ? 'create' : `create with ${needs.map(describeSubject).join(', ')}`,
    requests: [{ verb: 'user-create', name: entry.name, policies, groups, reuseName, noDefaultPolicy }],
    grants: true,
    needs,
    warning:
      reuseName === true && 'it gets the access that ACLs and bucket policies gave the earlier user of this name',
    covers: view.wanted(defaultItem) === true ? [...items, defaultItem] : items,
    implies: needs.length === 0 && !noDefaultPolicy ? [[defaultItem, true]] : [],
  };
}

function refusalToDeleteUser(name: string, view: PlanView): string | false {
  const buckets = listOwnedBuckets(name, view);
  if (buckets.length > 0) {
    const owned = `${buckets.length === 1 ? 'the bucket' : 'the buckets'} ${quoteNames(buckets)}`;
    return `it owns ${owned}. Choose another owner with "ostraka bucket set --owner"`;
  }
  const wanted = listUserKeys(name, view).find((key) => view.wanted({ kind: 'key', name: key, field: EXISTS }));
  return wanted !== undefined && `it still has the key "${wanted}", which the file gives to another user`;
}

/** A user who cannot be deleted is disabled, so the refusal leaves nobody with access. */
function deleteUser({ name }: ConfigEntryName, view: PlanView): EntryChange {
  const keys = listUserKeys(name, view);
  const refusal = refusalToDeleteUser(name, view);
  return {
    action: keys.length === 0 ? 'delete' : `delete with ${plural(keys.length, 'other key')}`,
    requests: [{ verb: 'user-delete', name }],
    restricts: refusal === false && workingKeys(name, view).length > 0,
    refusal,
    implies: keys.map((key) => [{ kind: 'key', name: key, field: EXISTS }, null]),
  };
}

function ownerIdField(field: 'uid' | 'gid'): EntryField {
  return defineField({
    schema: integer(0, OWNER_ID_MAX),
    initial: (_, pool) => pool.defaultOwner[field],
    rank: () => 4,
    change: ({ name }, id) => ({
      action: `set the ${field} to ${id}`,
      requests: [{ verb: 'user-set', name, [field]: id }],
      grants: true,
    }),
  });
}

const disabledField = defineField({
  ...switchField,
  rank: (_, disabled) => (disabled ? 0 : 9),
  change: ({ kind, name }, disabled) => ({
    action: disabled ? 'disable' : 'enable',
    requests: [kind === 'user' ? { verb: 'user-set', name, disabled } : { verb: 'key-set', id: name, disabled }],
    grants: !disabled,
    restricts: disabled,
  }),
});

const SERVER_NEEDS_ROOT = 'The server signs in with it.';

export const userFields = {
  [EXISTS]: defineField({
    ...switchField,
    change: (entry, exists, view) => (exists ? createUser(entry, view) : deleteUser(entry, view)),
    effect({ name }, view) {
      const keys = workingKeys(name, view);
      if (keys.length === 0) return 'No key of it works.';
      return `It still has ${describeAccess(name, view)}, and these keys work: ${quoteNames(keys)}.`;
    },
    keeps: ({ name }, { pool }) => pool.isServer && name === ROOT_USER && SERVER_NEEDS_ROOT,
  }),
  policies: listField,
  groups: listField,
  policy: {
    ...policyItem,
    keeps: ({ name, item }, { pool }) => pool.isServer && name === ROOT_USER && item === 'admin' && SERVER_NEEDS_ROOT,
  } satisfies EntryField,
  group: itemField('group', 'join', 'leave', ACCOUNT_LIMITS.groupsOfUser),
  uid: ownerIdField('uid'),
  gid: ownerIdField('gid'),
  disabled: disabledField,
  'quota bytes': quotaField('bytes'),
  'quota inodes': quotaField('inodes'),
};

function changeKey(entry: ConfigEntryName, wanted: AccessKeyValue, view: PlanView): EntryChange {
  const { name: id } = entry;
  if (wanted === null) return { action: 'delete', requests: [{ verb: 'key-delete', id }], restricts: true };

  const { secret } = wanted;
  if (view.pool.values.get(entry)) {
    const requests = [{ verb: 'key-secret', id, secretKey: secret ?? '' }] as const;
    return { action: 'replace the secret', requests, grants: true, restricts: true };
  }
  const owner = sibling(entry, 'user');
  const user = v.parse(text, view.wanted(owner) ?? '');
  return {
    action: `create for the user "${user}"`,
    requests: [{ verb: 'key-create', user, accessKey: id, secretKey: secret }],
    grants: true,
    needs: [{ kind: 'user', name: user }],
    covers: [owner],
    refusal: secret === undefined && 'a new key needs either secret-file or secret-env',
  };
}

export const keyFields = {
  [EXISTS]: defineField({
    schema: keySchema,
    initial: () => null,
    change: changeKey,
    effect({ name }, view) {
      const user = keyOwner(name, view) ?? '';
      if (!workingKeys(user, view).includes(name)) return 'It does not work.';
      return `It still signs in as the user "${user}", who has ${describeAccess(user, view)}.`;
    },
  }),
  user: defineField({
    schema: text,
    initial: () => '',
    rank: () => 1,
    change(entry, user, view) {
      const isOwn = view.wasApplied(entry);
      return {
        action: `give it to the user "${user}"`,
        requests: [{ verb: 'key-set', id: entry.name, user }],
        // The key of another user is a mistake in the file, which a start must not merely skip.
        grants: isOwn,
        restricts: isOwn && user !== '',
        needs: [{ kind: 'user', name: user }],
        refusal: !isOwn && `it belongs to the user "${keyOwner(entry.name, view)}"`,
      };
    },
  }),
  disabled: disabledField,
};
