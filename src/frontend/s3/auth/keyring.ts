/**
 * Finds the secret and the identity of a permanent or temporary access key. Every request does so, and sees any
 * revocation at once.
 */
import { LRUCache } from 'lru-cache';
import type { AccessKey, AccountView, User } from '../../../engine/namespace/api/accounts.js';
import type { SignerIdentity, TemporarySession } from '../api/caller.js';
import { trusts } from '../api/role-trust.js';
import { BUILT_IN_POLICIES } from '../policy/built-in.js';
import { S3Error } from '../protocol/errors.js';
import { webIdentity, type WebDirectory } from '../sso/web-session.js';
import { openWebToken, WEB_TOKEN_PREFIX, type WebToken } from '../sso/web-token.js';
import { openToken, type SessionClaims, type SessionToken } from './session-token.js';

/**
 * The opened tokens that are kept, since opening one costs more than the rest of a request's authentication. Each takes
 * 1 to 10 KiB.
 */
const TOKENS_KEPT = 512;

/** The lookups of accounts that authentication needs. This is no directory of a file system. */
export type Directory = Pick<AccountView, 'accessKey' | 'user'> & WebDirectory;

/** What a request names as its signer. */
export interface Presented {
  readonly id: string;
  readonly token: string | undefined;
}

/** The secret of an access key, and the identity that its signature proves. */
export interface SigningIdentity {
  readonly secret: string;
  readonly identity: SignerIdentity;
}

/** Returns the document of a built-in or stored policy. */
export function findPolicyDocument(accounts: Pick<AccountView, 'policy'>, name: string): string | undefined {
  return BUILT_IN_POLICIES.get(name) ?? accounts.policy(name)?.document;
}

/** Returns the user of a key, unless either is disabled, or the key has expired or lost its secret. */
export function activeUser(accounts: Pick<AccountView, 'user'>, key: AccessKey, now: number): User | undefined {
  const user = accounts.user(key.user);
  return key.disabled ||
    key.unopened !== undefined ||
    user?.disabled === true ||
    now >= (key.expiresSeconds ?? Infinity)
    ? undefined
    : user;
}

export class Keyring {
  readonly #opened = new LRUCache<string, SessionToken>({ max: TOKENS_KEPT });
  readonly #openedWeb = new LRUCache<string, WebToken>({ max: TOKENS_KEPT });

  constructor(private readonly accounts: Directory) {}

  /** @throws S3Error InvalidAccessKeyId, InvalidToken, ExpiredToken */
  find({ id, token }: Presented, now: number): SigningIdentity {
    if (token?.startsWith(WEB_TOKEN_PREFIX) === true) return this.#findPerson(id, token, now);
    if (token) return this.#findTemporary(id, token, now);
    const key = this.accounts.accessKey(id);
    const user = key && activeUser(this.accounts, key, now);
    if (key === undefined || user === undefined) {
      throw new S3Error('InvalidAccessKeyId', undefined, { fields: { AWSAccessKeyId: id } });
    }
    return { secret: key.secret, identity: { user, keyId: id, keyPolicy: key.policy } };
  }

  #findTemporary(id: string, text: string, now: number): SigningIdentity {
    const token = this.#open(text);
    if (token?.claims.keyId !== id) throw new S3Error('InvalidToken');
    const { key, claims, secret } = token;
    if (now >= claims.expiresSeconds) throw new S3Error('ExpiredToken');
    const user = activeUser(this.accounts, key, now);
    const session = user && this.#sessionOf(claims, user);
    if (user === undefined || session === undefined) throw new S3Error('InvalidToken');
    return { secret, identity: { user, keyId: key.id, keyPolicy: key.policy, session } };
  }

  #findPerson(id: string, text: string, now: number): SigningIdentity {
    const token = this.#openedWeb.get(text) ?? openWebToken(this.accounts, text);
    if (token?.claims.keyId !== id) throw new S3Error('InvalidToken');
    this.#openedWeb.set(text, token);
    if (now >= token.claims.expiresSeconds) throw new S3Error('ExpiredToken');
    const policies = this.#sessionPolicies(token.claims);
    const identity = policies && webIdentity(this.accounts, token, policies);
    if (identity === undefined) throw new S3Error('InvalidToken');
    return { secret: token.secret, identity };
  }

  #open(text: string): SessionToken | undefined {
    const kept = this.#opened.get(text);
    // Any change of a key replaces its object.
    if (kept !== undefined && this.accounts.accessKey(kept.key.id) === kept.key) return kept;
    const token = openToken(this.accounts, text);
    this.#opened.set(text, token);
    return token;
  }

  /** Returns undefined if the session's role, the trust that allowed it, or one of its policies is gone. */
  #sessionOf(
    { keyId, issuedSeconds, role, policy, policyNames }: SessionClaims,
    user: User,
  ): TemporarySession | undefined {
    if (role !== undefined) {
      const stored = this.accounts.role(role.name);
      if (stored?.id !== role.id || (role.byTrust && !trusts(stored, user))) return undefined;
    }
    const policies = this.#sessionPolicies({ policy, policyNames });
    return policies && { keyId, issuedSeconds, role, policies };
  }

  #sessionPolicies({ policy, policyNames }: Pick<SessionClaims, 'policy' | 'policyNames'>): string[] | undefined {
    const policies = policy === undefined ? [] : [policy];
    for (const name of policyNames) {
      const text = findPolicyDocument(this.accounts, name);
      if (text === undefined) return undefined;
      policies.push(text);
    }
    return policies;
  }
}
