/** Finds and parses the policies that apply to the signer of a request. */
import { LRUCache } from 'lru-cache';
import { asOperatingError } from '../../../base/errors.js';
import { KiB } from '../../../base/limits.js';
import type { Role, StoredPolicy, User } from '../../../engine/namespace/api/accounts.js';
import type { ServedAccounts } from '../api/store.js';
import type { SignerIdentity } from '../api/caller.js';
import { BUILT_IN_POLICIES } from '../policy/built-in.js';
import { parsePolicy, type Policy } from '../policy/document.js';

/** The text of the session policies whose parsed form is kept. */
const SESSION_POLICY_CHARS_KEPT = 512 * KiB;

export interface NamedPolicy {
  readonly name: string;
  readonly policy: Policy;
}

/** Names what is missing or cannot be parsed. It might have held a Deny, so the caller must refuse every request. */
export interface UnreadablePolicy {
  readonly unreadable: string;
}

/**
 * A stored policy can serve as a session policy, so the shorter limit of an inline one is checked only when the session
 * begins.
 */
function parsed(text: string): Policy | undefined {
  try {
    return parsePolicy(text, { kind: 'identity' });
  } catch (error) {
    asOperatingError(error);
    return undefined;
  }
}

export class IdentityPolicies {
  readonly #builtIn = new Map(
    [...BUILT_IN_POLICIES].map(([name, text]) => [name, parsePolicy(text, { kind: 'identity' })]),
  );
  readonly #stored = new WeakMap<StoredPolicy, Policy | undefined>();
  readonly #sessions = new LRUCache<string, Policy>({
    maxSize: SESSION_POLICY_CHARS_KEPT,
    sizeCalculation: (_, text) => text.length + 100,
  });
  /** Caches the policies of each user and role. It holds only the users and roles of `#revision`. */
  readonly #attached = new Map<User | Role, readonly NamedPolicy[] | UnreadablePolicy>();
  #revision: number | undefined;

  constructor(private readonly accounts: ServedAccounts) {}

  /** Returns the policies of the assumed role, or else those of the user and its groups. */
  of({ user, session, person }: SignerIdentity): readonly NamedPolicy[] | UnreadablePolicy {
    const { accounts } = this;
    const role = session?.role?.name;
    if (person !== undefined && accounts.provider(person.provider) === undefined) {
      return { unreadable: `the provider "${person.provider}"` };
    }
    if (person !== undefined && role === undefined) return this.#collect(user);
    // The user is looked up again, because a request can last longer than its user.
    const holder = role === undefined ? accounts.user(user.name) : accounts.role(role);
    if (holder === undefined) {
      return { unreadable: role === undefined ? `the user "${user.name}"` : `the role "${role}"` };
    }
    if (this.#revision !== accounts.revision) this.#attached.clear();
    this.#revision = accounts.revision;
    let policies = this.#attached.get(holder);
    if (policies === undefined) {
      policies = this.#collect(holder);
      this.#attached.set(holder, policies);
    }
    return policies;
  }

  /** Returns undefined if the text cannot be parsed. */
  ofSession(text: string): Policy | undefined {
    let policy = this.#sessions.get(text);
    if (policy === undefined) {
      policy = parsed(text);
      this.#sessions.set(text, policy);
    }
    return policy;
  }

  #collect(holder: User | Role): readonly NamedPolicy[] | UnreadablePolicy {
    const names = [...holder.policies];
    const groupNames = 'groups' in holder ? holder.groups : [];
    for (const name of groupNames) {
      const group = this.accounts.group(name);
      if (group === undefined) return { unreadable: `the group "${name}"` };
      names.push(...group.policies);
    }
    const policies: NamedPolicy[] = [];
    for (const name of new Set(names)) {
      const policy = this.#builtIn.get(name) ?? this.#storedPolicy(name);
      if (policy === undefined) return { unreadable: `the policy "${name}"` };
      policies.push({ name, policy });
    }
    return policies;
  }

  #storedPolicy(name: string): Policy | undefined {
    const stored = this.accounts.policy(name);
    if (stored !== undefined && !this.#stored.has(stored)) this.#stored.set(stored, parsed(stored.document));
    return stored && this.#stored.get(stored);
  }
}
