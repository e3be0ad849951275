/**
 * Carries the S3 accounts of one pool to another: users, groups, roles, stored policies and access keys.
 *
 * An import changes only what earlier imports from the same pool wrote, and what nobody has edited since. It recognises
 * those accounts by their fingerprints in one row of the index. The fingerprints are written before the accounts, so an
 * interrupted import can be repeated. Every other account stays as it is, and the notes say what was left out because
 * of it.
 */
import { Buffer } from 'node:buffer';
import { sha256Of } from '../../../base/crypto/sha256.js';
import { UNSEALED, type StoredSecrets } from '../../../base/crypto/stored-secrets.js';
import * as v from 'valibot';
import type { Uuid } from '../../../base/data/ids.js';
import { flag, integer, type Infer } from '../../../base/data/schemas.js';
import { asOperatingError, isErrno, refuse } from '../../../base/errors.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { decodeSetting, encodeSetting, importedAccountsKey } from '../../../metadata/index/schema/pool-rows.js';
import {
  BUILT_IN_POLICY_NAMES,
  KEY_ID,
  type AccountEdit,
  type Accounts,
  type AccountView,
} from '../../../engine/namespace/api/accounts.js';
import { ACCOUNT_LIMITS as MAX } from '../../../engine/namespace/limits.js';
import { exportedEntriesSchema, type ExportedEntries } from '../../../pool/managed-entries.js';

/**
 * Version 1 has no policies of keys. A release that knows only that would ignore them, so it must refuse an export that
 * has any.
 */
const VERSION = 2;
/**
 * One transaction makes this many changes. Adding a key looks at all keys, so a larger batch would hold up the event
 * loop.
 */
const BATCH_CHANGES = 25;
/** A report has room for this many notes. */
const NOTES_MAX = 50;
/**
 * A fingerprint begins with a digest of the sending pool's id, and ends with one of the account. Both are in base64.
 */
const SOURCE_CHARACTERS = 8;
const ACCOUNT_CHARACTERS = 12;

const name = v.pipe(v.string(), v.regex(/^[\w+=,.@-]{1,64}$/));
const list = <Item extends v.GenericSchema>(
  item: Item,
  most: number,
): v.GenericSchema<unknown, v.InferOutput<Item>[]> => v.pipe(v.array(item), v.maxLength(most));
const names = (most: number): v.GenericSchema<unknown, string[]> =>
  v.pipe(
    list(name, most),
    v.transform((all) => [...new Set(all)].sort()),
  );
const policies = names(MAX.attachedPolicies);
const ownerId = integer(0, 2 ** 32 - 2);

/** The fields are in the order that `describe` gives them, because accounts are compared as JSON. */
const exportSchema = v.object({
  policy: list(v.object({ name, document: v.pipe(v.string(), v.maxBytes(MAX.policyBytes)) }), MAX.policies),
  group: list(v.object({ name, policies }), MAX.groups),
  user: list(
    v.object({ name, uid: ownerId, gid: ownerId, policies, groups: names(MAX.groupsOfUser), disabled: flag }),
    MAX.users,
  ),
  key: list(
    v.object({
      name: v.pipe(v.string(), v.regex(KEY_ID)),
      secret: v.pipe(v.string(), v.minLength(1), v.maxBytes(256)),
      user: name,
      disabled: flag,
      expiresSeconds: v.nullable(integer(0, 2 ** 40)),
      policy: v.optional(v.pipe(v.string(), v.maxBytes(MAX.policyBytes))),
    }),
    MAX.keys,
  ),
  role: list(
    v.object({
      name,
      policies,
      trustedUsers: names(MAX.trustedByRole),
      trustedGroups: names(MAX.trustedByRole),
      sessionSecondsMax: integer(0),
    }),
    MAX.roles,
  ),
});

type Exported = Infer<typeof exportSchema>;
type Kind = keyof Exported;
type Account<K extends Kind = Kind> = Exported[K][number];
const KINDS = ['policy', 'group', 'user', 'key', 'role'] as const;

/**
 * Leaves out the ids of roles and the secrets of session tokens, so the sessions of one pool are not valid in the
 * other.
 */
function describe(view: AccountView): Exported {
  const sorted = <T extends { name: string }>(all: T[]): T[] => all.sort((a, b) => (a.name < b.name ? -1 : 1));
  return {
    policy: sorted(view.policies().map(({ name, document }) => ({ name, document }))),
    group: sorted(view.groups().map(({ name, policies }) => ({ name, policies }))),
    user: sorted(
      view
        .users()
        .map(({ name, uid, gid, policies, groups, disabled }) => ({ name, uid, gid, policies, groups, disabled })),
    ),
    key: sorted(
      view.accessKeys().map(({ id, secret, user, disabled, expiresSeconds = null, policy }) => ({
        name: id,
        secret,
        user,
        disabled,
        expiresSeconds,
        policy,
      })),
    ),
    role: sorted(
      view.roles().map(({ name, policies, trustedUsers, trustedGroups, sessionSecondsMax }) => {
        return { name, policies, trustedUsers, trustedGroups, sessionSecondsMax };
      }),
    ),
  };
}

/**
 * Serialises a pool's S3 accounts for another pool. The result holds the secrets of all access keys. Equal accounts
 * give equal bytes.
 * @throws OperatingError ENOKEY
 */
export function exportAccounts(accounts: AccountView, managed: ExportedEntries = []): Buffer {
  // The receiver would replace or delete what may be the last copy of these secrets.
  if (accounts.accessKeys().some(({ unopened }) => unopened !== undefined)) {
    refuse(
      'ENOKEY',
      'the secrets of some access keys are lost',
      'Delete the keys that "ostraka key list" shows as secret-lost.',
    );
  }
  const version = accounts.accessKeys().some(({ policy }) => policy !== undefined) ? VERSION : 1;
  return Buffer.from(JSON.stringify({ version, ...describe(accounts), ...(managed.length > 0 && { managed }) }));
}

/** Returns the record of `ostraka apply` in an export. Earlier releases ignore it. @throws OperatingError EBADMSG */
export function parseManagedEntries(bytes: Buffer): ExportedEntries {
  const schema = v.pipe(v.string(), v.parseJson(), v.object({ managed: v.optional(exportedEntriesSchema, []) }));
  const parsed = v.safeParse(schema, bytes.toString());
  return parsed.success ? parsed.output.managed : refuse('EBADMSG', 'the accounts in the copy cannot be read');
}

/** An error names the place of a bad value but not the value, which may be a secret. */
function parse(bytes: Buffer): Exported {
  const json = v.safeParse(v.pipe(v.string(), v.parseJson(), v.looseObject({ version: integer(1) })), bytes.toString());
  if (!json.success) refuse('EBADMSG', 'the accounts in the copy cannot be read');
  if (json.output.version > VERSION) {
    refuse('ENOTSUP', 'a newer release wrote the accounts in the copy', 'Upgrade Ostraka on this machine.');
  }

  const parsed = v.safeParse(exportSchema, json.output);
  if (!parsed.success) {
    refuse(
      'EBADMSG',
      `the accounts in the copy have an invalid value at ${v.getDotPath(parsed.issues[0]) ?? 'the top'}`,
    );
  }

  for (const kind of KINDS) {
    if (new Set(parsed.output[kind].map((account) => account.name)).size < parsed.output[kind].length) {
      refuse('EBADMSG', `the accounts in the copy name a ${kind} twice`);
    }
  }
  return parsed.output;
}

/**
 * Returns the later of two exports of one pool, with what only the earlier has and that gives nobody access: its
 * policies, its groups, and its users, who are disabled (I24).
 * @throws OperatingError EBADMSG, ENOTSUP
 */
export function withoutRevoked(earlier: Buffer, later: Buffer): Buffer {
  const sent = parse(earlier);
  const present = parse(later);
  const joined = <T extends Account>(old: readonly T[], own: readonly T[]): T[] => [
    ...byName([...old, ...own]).values(),
  ];
  const disabled = sent.user.map((user) => ({ ...user, disabled: true }));
  const accounts = {
    ...present,
    policy: joined(sent.policy, present.policy),
    group: joined(sent.group, present.group),
    user: joined(disabled, present.user),
  };
  return Buffer.from(JSON.stringify({ version: VERSION, ...accounts, managed: parseManagedEntries(later) }));
}

const digest = (text: string, characters: number): string => sha256Of(text).toString('base64').slice(0, characters);
const digestOf = (kind: Kind, account: Account): string => digest(kind + JSON.stringify(account), ACCOUNT_CHARACTERS);
const isSame = (a: Account | undefined, b: Account): boolean => JSON.stringify(a) === JSON.stringify(b);
const byName = <T extends Account>(all: readonly T[]): Map<string, T> =>
  new Map(all.map((account) => [account.name, account]));

interface Step {
  readonly kind: Kind;
  readonly name: string;
  /** The account that the step writes, unless it deletes one. */
  readonly account?: Account;
  readonly apply: (edit: AccountEdit) => unknown;
}

/** Decides the steps of an import. The order of the steps keeps every reference valid. */
class Plan {
  readonly steps: Step[] = [];
  readonly notes: string[] = [];
  /** The accounts that mean the same in both pools once the steps are done. */
  readonly #shared = { policy: new Set(BUILT_IN_POLICY_NAMES), group: new Set<string>(), user: new Set<string>() };

  constructor(
    private readonly present: Exported,
    private readonly sent: Exported,
    private readonly isImported: (kind: Kind, account: Account) => boolean,
  ) {
    const ownUsers = present.user.filter((user) => !isImported('user', user));
    const ownRoles = present.role.filter((role) => !isImported('role', role));
    const ownGroups = new Set(ownUsers.flatMap((user) => user.groups));
    const holders = [
      ...ownUsers,
      ...ownRoles,
      ...present.group.filter((group) => ownGroups.has(group.name) || !isImported('group', group)),
    ];
    const ownPolicies = new Set(holders.flatMap((holder) => holder.policies));

    const dropPolicies = this.#merge('policy', sent.policy, (edit, policy) => edit.putPolicy(policy), ownPolicies);
    const groups = sent.group.filter((group) => this.#canAttach(`The group "${group.name}" was left out`, group));
    const dropGroups = this.#merge('group', groups, (edit, group) => edit.putGroup(group), ownGroups);
    this.#users();
    this.#keys();

    const dropRoles = this.#merge('role', this.#roles(), (edit, each) => edit.putRole(each));
    for (const role of dropRoles) {
      this.steps.push({ kind: 'role', name: role, apply: (edit) => edit.deleteRole(role) });
    }
    for (const group of dropGroups) {
      this.steps.push({ kind: 'group', name: group, apply: (edit) => edit.deleteGroup(group) });
    }
    for (const policy of dropPolicies) {
      this.steps.push({ kind: 'policy', name: policy, apply: (edit) => edit.deletePolicy(policy) });
    }
  }

  /**
   * Adds the steps that write accounts, and returns the names of the imported ones that are no longer wanted.
   * @param inUse the names on which the access of this pool's own users depends
   */
  #merge<K extends Kind>(
    kind: K,
    wanted: readonly Account<K>[],
    put: (edit: AccountEdit, account: Account<K>) => unknown,
    inUse: ReadonlySet<string> = new Set(),
  ): string[] {
    const present = byName<Account>(this.present[kind]);
    const shared: Partial<Record<Kind, Set<string>>> = this.#shared;
    for (const account of wanted) {
      const found = present.get(account.name);
      present.delete(account.name);
      if (!isSame(found, account)) {
        if (found !== undefined && (!this.isImported(kind, found) || inUse.has(account.name))) {
          const why = this.isImported(kind, found)
            ? "this pool's own accounts use it"
            : 'it was made or edited in this pool';
          this.notes.push(
            `The ${kind} "${account.name}" differs from the sender's and stays as it is, because ${why}.`,
          );
          continue;
        }
        this.steps.push({ kind, name: account.name, account, apply: (edit) => put(edit, account) });
      }
      shared[kind]?.add(account.name);
    }
    return [...present.values()]
      .filter((each) => this.isImported(kind, each) && !inUse.has(each.name))
      .map((each) => each.name);
  }

  /** Another policy of the same name might allow more, and an account without one of its policies might lack a Deny. */
  #canAttach(
    outcome: string,
    { policies, groups = [] }: { policies: readonly string[]; groups?: readonly string[] },
  ): boolean {
    const policy = policies.find((each) => !this.#shared.policy.has(each));
    const group = groups.find((each) => !this.#shared.group.has(each));
    if (policy === undefined && group === undefined) return true;
    const lacking = policy === undefined ? `group "${group}"` : `policy "${policy}"`;
    this.notes.push(`${outcome}, because this pool does not have the sender's ${lacking}.`);
    return false;
  }

  /**
   * A user that the sender deleted is only disabled, because buckets and ACLs in the mirror and its snapshots may still
   * name it.
   */
  #users(): void {
    const retired = (user: Account<'user'>): Account<'user'> => ({ ...user, policies: [], groups: [], disabled: true });
    const keys = byName(this.present.key);
    const provenUsers = new Set(
      this.sent.key
        .filter((key) => keys.get(key.name)?.secret === key.secret && keys.get(key.name)?.user === key.user)
        .map((key) => key.user),
    );
    const present = byName(this.present.user);
    const sent = byName(this.sent.user);
    const wanted = this.sent.user.flatMap((user) => {
      const found = present.get(user.name);
      // Two people can have the same name and the same policies. Only a common key shows that they are one.
      if (
        found !== undefined &&
        !this.isImported('user', found) &&
        !(isSame(found, user) && provenUsers.has(user.name))
      ) {
        this.notes.push(
          `The user "${user.name}" was made or edited in this pool, ` +
            'so it stays as it is and gets no keys from the sender.',
        );
        return [];
      }
      return [this.#canAttach(`The user "${user.name}" is not given the sender's access`, user) ? user : retired(user)];
    });
    const gone = this.present.user.filter((user) => !sent.has(user.name) && this.isImported('user', user));
    this.#merge('user', [...wanted, ...gone.map(retired)], (edit, user) => edit.putUser(user));
  }

  #keys(): void {
    const present = byName(this.present.key);
    // If its user was edited here, an imported key stays only until the sender changes or revokes it.
    const wanted = this.sent.key.filter((key) => this.#shared.user.has(key.user) || isSame(present.get(key.name), key));
    const revoked = this.#merge('key', wanted, (edit, { name: id, secret, user, disabled, expiresSeconds, policy }) => {
      const found = edit.accessKey(id);
      if (found !== undefined && (found.secret !== secret || found.user !== user || found.policy !== policy)) {
        edit.deleteKey(id);
      }
      if (edit.accessKey(id) === undefined) edit.addKey({ id, secret, user, policy });
      edit.changeKey(id, { disabled, expiresSeconds: expiresSeconds ?? undefined });
    });
    this.steps.unshift(...revoked.map((id): Step => ({ kind: 'key', name: id, apply: (edit) => edit.deleteKey(id) })));
  }

  #roles(): Account<'role'>[] {
    return this.sent.role
      .filter((role) => this.#canAttach(`The role "${role.name}" was left out`, role))
      .map((role) => {
        const trustedUsers = role.trustedUsers.filter((user) => this.#shared.user.has(user));
        const trustedGroups = role.trustedGroups.filter((group) => this.#shared.group.has(group));
        if (trustedUsers.length + trustedGroups.length < role.trustedUsers.length + role.trustedGroups.length) {
          this.notes.push(`The role "${role.name}" does not trust the users and groups that differ from the sender's.`);
        }
        return { ...role, trustedUsers, trustedGroups };
      });
  }
}

/** What an import needs of the receiving pool. */
export interface AccountReceiver {
  readonly accounts: Accounts;
  readonly index: Pick<IndexStore, 'get' | 'transact'>;
  /** The fingerprints are sealed, because they would let a thief test guesses of a secret. */
  readonly secrets?: StoredSecrets;
}

/** If they cannot be opened, every account counts as the pool's own. */
async function readFingerprints({ index, secrets = UNSEALED }: AccountReceiver): Promise<string[]> {
  const value = await index.get(importedAccountsKey());
  if (value === undefined) return [];
  const fingerprint = new RegExp(`.{${SOURCE_CHARACTERS + ACCOUNT_CHARACTERS}}`, 'g');
  try {
    return secrets.open(decodeSetting(value)).match(fingerprint) ?? [];
  } catch (error) {
    if (isErrno(error, 'ENOKEY')) return [];
    throw error;
  }
}

/** A step that the pool refuses, for example at a limit, becomes a note. */
async function applySteps(accounts: Accounts, steps: readonly Step[], notes: string[]): Promise<void> {
  try {
    await accounts.edit((edit) => steps.forEach((step) => step.apply(edit)));
  } catch (thrown) {
    const error = asOperatingError(thrown);
    if (!['EINVAL', 'ENOENT', 'EEXIST', 'EBUSY', 'ENOSPC'].includes(error.code)) throw error;
    for (const step of steps) {
      if (steps.length > 1) {
        await applySteps(accounts, [step], notes);
      } else {
        const action = step.account === undefined ? 'deleted' : 'stored';
        notes.push(`The ${step.kind} "${step.name}" could not be ${action}: ${error.message}.`);
      }
    }
  }
}

/**
 * Makes this pool's copies of another pool's accounts equal to the export, and returns sentences about what it left
 * out. The sender can give itself any S3 access in this way, so the operator of this pool must have asked for it. Calls
 * must not overlap.
 * @param source the id of the sending pool
 * @throws OperatingError EBADMSG or ENOTSUP, and nothing has changed; EROFS
 */
export async function importAccounts(receiver: AccountReceiver, source: Uuid, bytes: Buffer): Promise<string[]> {
  const { accounts, index, secrets = UNSEALED } = receiver;
  const sent = parse(bytes);
  const prefix = digest(source, SOURCE_CHARACTERS);
  const known = new Set(await readFingerprints(receiver));
  const present = describe(accounts);
  const { steps, notes } = new Plan(present, sent, (kind, account) => known.has(prefix + digestOf(kind, account)));
  if (steps.length > 0) {
    const existing = new Set(KINDS.flatMap((kind) => present[kind].map((account) => digestOf(kind, account))));
    const kept = [...known].filter((fingerprint) => existing.has(fingerprint.slice(SOURCE_CHARACTERS)));
    const added = steps.flatMap(({ kind, account }) =>
      account === undefined ? [] : [prefix + digestOf(kind, account)],
    );
    const seal = await secrets.sealer();
    const sealed = seal([...new Set([...kept, ...added])].join(''));
    await index.transact((tx) => tx.put(importedAccountsKey(), encodeSetting(sealed)));
  }

  for (let at = 0; at < steps.length; at += BATCH_CHANGES) {
    await applySteps(accounts, steps.slice(at, at + BATCH_CHANGES), notes);
  }
  return notes.length > NOTES_MAX
    ? [...notes.slice(0, NOTES_MAX), `${notes.length - NOTES_MAX} more accounts differ from the sender's.`]
    : notes;
}

/**
 * Returns the users of this pool who may be other people than another pool's users of the same names.
 * @param bytes that pool's export, in which a common key shows that two users are one
 */
export async function ownUsers(receiver: AccountReceiver, source: Uuid, bytes: Buffer | undefined): Promise<string[]> {
  const { accounts } = receiver;
  const known = new Set(await readFingerprints(receiver));
  const prefix = digest(source, SOURCE_CHARACTERS);
  const sentKeys = bytes === undefined ? [] : parse(bytes).key;
  const common = sentKeys.filter(
    ({ name: id, secret, user }) => accounts.accessKey(id)?.secret === secret && accounts.accessKey(id)?.user === user,
  );
  const proven = new Set(common.map(({ user }) => user));
  return describe(accounts).user.flatMap((user) =>
    proven.has(user.name) || known.has(prefix + digestOf('user', user)) ? [] : user.name,
  );
}
