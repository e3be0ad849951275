/**
 * Creates the accounts of a MinIO server in the pool. No key gets more access than it had there, so an account is left
 * out unless all that it depends on is in the pool as it was in MinIO: a missing policy or group may have held a Deny.
 *
 * Each account is one step, which looks at the pool in its own transaction. An import can therefore be interrupted and
 * repeated.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../base/async/clock.js';
import { sha256Of } from '../../base/crypto/sha256.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import { quotePolicyText } from '../../frontend/s3/policy/errors.js';
import { parsePolicy } from '../../frontend/s3/policy/document.js';
import { asMinioPolicy } from '../../frontend/s3/policy/minio.js';
import {
  BUILT_IN_POLICY_NAMES,
  KEY_ID,
  type AccessKey,
  type AccountEdit,
  type Accounts,
} from '../../engine/namespace/api/accounts.js';
import type { FileOwner } from '../../engine/namespace/api/object-store.js';
import type { MinioArchive, ServiceAccount } from './minio-archive.js';
import { checkSecret, policyName } from './names.js';
import type { ImportReport } from './reports.js';

/** The sentences in the report of an import, which must fit into one answer. */
const IMPORT_NOTES_BYTES_MAX = 256 * 1024;
/**
 * One transaction takes this many steps. Adding a key looks at all keys, so a larger batch would hold up the event
 * loop.
 */
const BATCH_STEPS = 10;
/** The errors that concern only one account. Any other ends the import. */
const REFUSALS = ['EINVAL', 'ENOENT', 'EEXIST', 'EBUSY', 'ENOSPC'];
const KINDS = ['policy', 'group', 'user', 'key'] as const;

/** MinIO's root user has no policy, and may do everything. */
const ROOT_POLICY = 'minio-root';
const EVERYTHING = {
  Version: '2012-10-17',
  Statement: [{ Effect: 'Allow', Action: ['s3:*'], Resource: ['arn:aws:s3:::*'] }],
};

export interface MinioImportOptions {
  readonly owner: FileOwner;
  readonly rootUser: string | undefined;
  readonly replace: boolean;
  readonly dryRun: boolean;
  readonly disableMissing?: boolean | undefined;
}

type Kind = (typeof KINDS)[number];
type Outcome = 'created' | 'replaced' | 'unchanged';
type WantedKey = Pick<AccessKey, 'id' | 'secret' | 'user' | 'disabled' | 'expiresSeconds' | 'policy'>;

interface Step {
  readonly name: string;
  /**
   * Imports the account within an edit. It may run more than once.
   * @throws OperatingError if the account is left out
   */
  readonly apply: (edit: AccountEdit, warn: (text: string) => void) => Outcome;
}

/** Returns the name of a group or policy in the pool. */
function validName(name: string): string {
  if (/^[\w+=.@-]{1,64}$/.test(name)) return name;
  return `${name.replace(/[^\w+=.@-]/g, '_').slice(0, 55)}-${sha256Of(name).toString('hex').slice(0, 8)}`;
}

/** The built-in policies allow other things than MinIO's policies of the same names. */
const storedName = (name: string): string =>
  validName(BUILT_IN_POLICY_NAMES.includes(policyName(name)) ? `minio-${name}` : name);

const isSameList = (a: readonly string[], b: readonly string[]): boolean =>
  a.toSorted().join() === [...new Set(b)].sort().join();

function checkedPolicy(document: string, warn: (text: string) => void): string {
  const text = asMinioPolicy(document);
  parsePolicy(text, { kind: 'identity' }).warnings.forEach(warn);
  return text;
}

/** MinIO writes a time of 1970 or earlier for a key that never expires. */
function expiryOf({ expiration }: ServiceAccount): number | undefined {
  const seconds = Math.floor(Date.parse(expiration ?? '1970-01-01T00:00:00Z') / 1000);
  if (Number.isNaN(seconds)) refuse('EINVAL', 'its time of expiry cannot be read');
  return seconds > 0 ? seconds : undefined;
}

function embeddedPolicy({ claims, sessionPolicy }: ServiceAccount, warn: (text: string) => void): string | undefined {
  if (claims['sa-policy'] === 'inherited-policy') return undefined;
  const encoded = claims.sessionPolicy;
  const document =
    typeof encoded === 'string'
      ? Buffer.from(encoded, 'base64').toString()
      : sessionPolicy && JSON.stringify(sessionPolicy);
  if (claims['sa-policy'] !== 'embedded-policy' || typeof document !== 'string') {
    refuse('EINVAL', 'the archive does not have its policy');
  }

  const policy = checkedPolicy(document, warn);
  // MinIO takes a document without any element for no policy.
  return policy === asMinioPolicy('{}') ? undefined : policy;
}

class Importer {
  readonly counts = KINDS.map((kind) => ({ kind, created: 0, replaced: 0, unchanged: 0, skipped: 0 }));
  readonly skipped: string[] = [];
  readonly warnings: string[] = [];
  /** The keys that the archive lacks, and that are still valid. */
  readonly missing: string[] = [];
  /** The names in MinIO of what the pool now has. */
  readonly #carried = {
    policy: new Set<string>(),
    group: new Set<string>(),
    user: new Set<string>(),
    key: new Set<string>(),
  };
  readonly #groupsOf = new Map<string, Set<string>>();

  constructor(
    private readonly accounts: Pick<Accounts, 'edit'>,
    private readonly clock: Clock,
    private readonly archive: MinioArchive,
    private readonly options: MinioImportOptions,
  ) {
    for (const [group, { members }] of archive['groups.json']) {
      for (const member of members) {
        this.#groupsOf.set(member, (this.#groupsOf.get(member) ?? new Set<string>()).add(group));
      }
    }
  }

  async run(): Promise<void> {
    const { archive } = this;
    const { rootUser } = this.options;
    const users = archive['users.json'];
    if (rootUser !== undefined && users.has(rootUser)) {
      refuse('EINVAL', `${quotePolicyText(rootUser)} is an ordinary user in the archive, not the root user`);
    }

    const policies = new Map(archive['policies.json']);
    if (rootUser !== undefined && policies.has(ROOT_POLICY)) {
      refuse('EEXIST', `the archive has a policy "${ROOT_POLICY}" of its own`);
    }
    if (rootUser !== undefined) policies.set(ROOT_POLICY, EVERYTHING);

    const policySteps = [...policies].map(([name, document]) => this.#policy(name, JSON.stringify(document), policies));
    await this.#applyAll('policy', policySteps);

    const groupSteps = [...archive['groups.json']].map(([name, { status }]) => this.#group(name, status === 'enabled'));
    await this.#applyAll('group', groupSteps);

    const userSteps = [...users].map(([name, { secretKey, status }]) =>
      this.#user(name, secretKey, status === 'enabled'),
    );
    if (rootUser !== undefined) userSteps.push(this.#root(rootUser));
    await this.#applyAll('user', userSteps);

    const keySteps = [...archive['svcaccts.json']].map(([id, account]) => this.#serviceAccount(id, account));
    await this.#applyAll('key', keySteps);

    const userMappings = [...archive['user_mappings.json'], ...archive['stsuser_mappings.json']];
    const groupMappings = [...archive['group_mappings.json']];
    const external = [
      ...userMappings.filter(([name]) => !users.has(name)),
      ...groupMappings.filter(([name]) => !archive['groups.json'].has(name)),
    ];
    for (const [name, attached] of external.filter(([, each]) => each.length > 0)) {
      this.skipped.push(
        `The mapping of ${quotePolicyText(name)} to ${quotePolicyText(attached.join())}: it belongs to an identity provider.`,
      );
    }

    const missingKeys = await this.accounts.edit((edit) => this.#missingKeys(edit));
    for (const { id, user } of missingKeys) {
      const subject = `The key ${quotePolicyText(id)} of the user ${quotePolicyText(user)}`;
      if (this.options.disableMissing === true) {
        await this.accounts.edit((edit) => {
          if (edit.accessKey(id) !== undefined) edit.changeKey(id, { disabled: true });
        });
        this.warnings.push(`${subject}: it is disabled, because the archive lacks it.`);
      } else {
        this.missing.push(`${subject} is valid here, but the archive lacks it.`);
      }
    }
  }

  /**
   * Returns the valid keys that MinIO may have revoked. A user counts as MinIO's by its name, or by the dialect of its
   * policies.
   */
  #missingKeys(edit: AccountEdit): AccessKey[] {
    const users = this.archive['users.json'];
    const keys = this.archive['svcaccts.json'];
    const imported = new Set(
      edit.policies().flatMap(({ name, document }) => (/"Dialect":\s*"MinIO"/.test(document) ? name : [])),
    );
    return edit.accessKeys().filter(({ id, user: name, disabled, expiresSeconds = Infinity }) => {
      const user = edit.user(name);
      if (
        user === undefined ||
        user.disabled ||
        disabled ||
        expiresSeconds <= edit.nowSeconds ||
        users.has(id) ||
        keys.has(id)
      ) {
        return false;
      }
      // No archive has the root user's own key.
      if (name === this.options.rootUser || user.policies.includes(ROOT_POLICY)) return id !== name;
      const policies = [...user.policies, ...user.groups.flatMap((group) => edit.group(group)?.policies ?? [])];
      return (
        edit.accessKey(name)?.user === name &&
        (users.has(name) || policies.length === 0 || policies.some((each) => imported.has(each)))
      );
    });
  }

  async #applyAll(kind: Kind, steps: readonly Step[]): Promise<void> {
    // Parsing a large policy takes milliseconds.
    const size = kind === 'policy' ? 1 : BATCH_STEPS;
    for (let at = 0; at < steps.length; at += size) await this.#batch(kind, steps.slice(at, at + size));
  }

  async #batch(kind: Kind, steps: readonly Step[]): Promise<void> {
    const count = (outcome: Outcome | 'skipped'): void => {
      for (const counts of this.counts) {
        if (counts.kind === kind) counts[outcome]++;
      }
    };
    const about = (name: string, text: string): string => `The ${kind} ${quotePolicyText(name)}: ${text}.`;
    await this.clock.yield();
    try {
      const done = await this.accounts.edit((edit) =>
        steps.map(({ name, apply }) => {
          const warnings: string[] = [];
          return { name, warnings, outcome: apply(edit, (text) => warnings.push(about(name, text))) };
        }),
      );
      for (const { name, warnings, outcome } of done) {
        this.#carried[kind].add(name);
        this.warnings.push(...warnings);
        count(outcome);
      }
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (!REFUSALS.includes(error.code)) throw error;
      for (const step of steps) {
        if (steps.length > 1) {
          await this.#batch(kind, [step]);
        } else {
          this.skipped.push(about(step.name, error.message));
          count('skipped');
        }
      }
    }
  }

  /** Calls `write` unless the pool has the same account already. @throws OperatingError EEXIST */
  #store<T>(found: T | undefined, isSame: (found: T) => boolean, write: () => unknown): Outcome {
    if (found !== undefined && isSame(found)) return 'unchanged';
    if (found !== undefined && !this.options.replace) {
      refuse('EEXIST', 'the pool has it with other contents; --replace overwrites them');
    }
    write();
    return found === undefined ? 'created' : 'replaced';
  }

  #need(kind: Kind, name: string): void {
    if (!this.#carried[kind].has(name)) refuse('ENOENT', `its ${kind} ${quotePolicyText(name)} was not imported`);
  }

  /** Returns the names in the pool. MinIO ignores an attached policy that no longer exists. */
  #attachedPolicies(names: readonly string[] = []): string[] {
    const existing = names.filter((name) => this.archive['policies.json'].has(name));
    for (const name of existing) this.#need('policy', name);
    return existing.map(storedName);
  }

  #policy(name: string, given: string, all: ReadonlyMap<string, unknown>): Step {
    const stored = storedName(name);
    const apply: Step['apply'] = (edit, warn) => {
      if (stored !== name && all.has(stored)) {
        refuse('EEXIST', `it needs the name "${stored}", which another policy has`);
      }
      if (stored !== name) warn(`its name here is "${stored}"`);
      const document = checkedPolicy(given, warn);
      return this.#store(
        edit.policy(stored),
        (found) => found.document === document,
        () => edit.putPolicy({ name: stored, document }),
      );
    };
    return { name, apply };
  }

  #group(name: string, isEnabled: boolean): Step {
    const stored = validName(name);
    const apply: Step['apply'] = (edit, warn) => {
      if (stored !== name && this.archive['groups.json'].has(stored)) {
        refuse('EEXIST', `it needs the name "${stored}", which another group has`);
      }
      if (stored !== name) warn(`its name here is "${stored}"`);
      if (!isEnabled) warn('it is disabled in MinIO, so it gets no policies');
      const policies = isEnabled ? this.#attachedPolicies(this.archive['group_mappings.json'].get(name)) : [];
      return this.#store(
        edit.group(stored),
        (found) => isSameList(found.policies, policies),
        () => edit.putGroup({ name: stored, policies }),
      );
    };
    return { name, apply };
  }

  /** In MinIO, the name of a user is also its access key. */
  #user(name: string, secret: string, isEnabled: boolean): Step {
    const apply: Step['apply'] = (edit, warn) => {
      if (!KEY_ID.test(name)) {
        refuse('EINVAL', 'an access key here has 3 to 128 letters, digits and characters of "+.@_-"');
      }
      const found = edit.user(name);
      // Two people can have the same name. Only the key shows that they are one.
      if (found !== undefined && edit.accessKey(name)?.user !== name) {
        refuse('EEXIST', 'the pool has another user with this name');
      }

      const policies = this.#attachedPolicies(this.archive['user_mappings.json'].get(name));
      const memberships = [...(this.#groupsOf.get(name) ?? [])];
      for (const group of memberships) this.#need('group', group);
      const stopping = memberships.find((group) => this.archive['groups.json'].get(group)?.status !== 'enabled');
      if (stopping !== undefined) {
        warn(`it is disabled, because MinIO refuses the members of the disabled group ${quotePolicyText(stopping)}`);
      }

      const wanted = {
        name,
        policies,
        groups: memberships.map(validName),
        disabled: !isEnabled || stopping !== undefined,
      };
      const user = this.#store(
        found,
        (it) =>
          isSameList(it.policies, policies) && isSameList(it.groups, wanted.groups) && it.disabled === wanted.disabled,
        () => edit.putUser({ ...(found ?? this.options.owner), ...wanted }),
      );
      const key = this.#key(edit, { id: name, secret, user: name, disabled: false, expiresSeconds: undefined });
      return user === 'unchanged' ? key : user;
    };
    return { name, apply };
  }

  /**
   * The archive does not have the root user's own key. A user to whom the operator has given that key stays as it is.
   */
  #root(name: string): Step {
    const apply: Step['apply'] = (edit) => {
      const found = edit.user(name);
      if (found !== undefined && edit.accessKey(name)?.user === name) return 'unchanged';
      this.#need('policy', ROOT_POLICY);
      if (found?.policies.includes(ROOT_POLICY) === true) return 'unchanged';
      if (found !== undefined) refuse('EEXIST', 'the pool has another user with this name');
      edit.putUser({ ...this.options.owner, name, policies: [ROOT_POLICY], groups: [], disabled: false });
      return 'created';
    };
    return { name, apply };
  }

  #serviceAccount(id: string, account: ServiceAccount): Step {
    const { parent: user, secretKey: secret, claims, groups } = account;
    const apply: Step['apply'] = (edit, warn) => {
      if (['sub', 'roleArn', 'ldapUser'].some((claim) => claim in claims)) {
        refuse('ENOENT', `its user ${quotePolicyText(user)} belongs to an identity provider`);
      }
      if (!this.archive['users.json'].has(user) && user !== this.options.rootUser) {
        refuse(
          'ENOENT',
          `its user ${quotePolicyText(user)} is not in the archive; if that is MinIO's root user, name it with --root-user`,
        );
      }

      this.#need('user', user);
      const other = groups.find((group) => this.#groupsOf.get(user)?.has(group) !== true);
      if (other !== undefined) {
        refuse('EINVAL', `it has the policies of the group ${quotePolicyText(other)}, which its user is not in`);
      }

      const disabled = !['on', 'enabled', ''].includes(account.status);
      return this.#key(edit, {
        id,
        secret,
        user,
        disabled,
        expiresSeconds: expiryOf(account),
        policy: embeddedPolicy(account, warn),
      });
    };
    return { name: id, apply };
  }

  #key(edit: AccountEdit, wanted: WantedKey): Outcome {
    const { id, user, disabled } = wanted;
    const found = edit.accessKey(id);
    checkSecret(wanted.secret);
    if (found !== undefined && found.user !== user) {
      refuse('EEXIST', `the access key belongs to the user "${found.user}" in the pool`);
    }

    const isSame = (key: AccessKey): boolean =>
      (['secret', 'disabled', 'expiresSeconds', 'policy'] as const).every((field) => key[field] === wanted[field]);
    return this.#store(found, isSame, () => {
      if (found !== undefined) edit.deleteKey(id);
      edit.changeKey(edit.addKey(wanted).id, { disabled });
    });
  }
}

/**
 * Imports the accounts of an archive, or rehearses that on a copy, and returns the report.
 * @throws OperatingError EINVAL, EEXIST, EROFS
 */
export async function importFromMinio(
  accounts: Accounts,
  clock: Clock,
  archive: MinioArchive,
  options: MinioImportOptions,
): Promise<ImportReport> {
  const importer = new Importer(options.dryRun ? accounts.scratch() : accounts, clock, archive, options);
  await importer.run();
  let bytes = 0;
  const fits = (note: string): boolean => {
    bytes += Buffer.byteLength(note);
    return bytes <= IMPORT_NOTES_BYTES_MAX;
  };
  const missing = importer.missing.filter(fits);
  const skipped = importer.skipped.filter(fits);
  const warnings = importer.warnings.filter(fits);
  const total = importer.missing.length + importer.skipped.length + importer.warnings.length;
  const omitted = total - missing.length - skipped.length - warnings.length;
  return { dry_run: options.dryRun, counts: importer.counts, missing, skipped, warnings, omitted };
}
