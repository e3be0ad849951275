/** Keeps the sign-in links and the sessions. README.md explains the three secrets of a session. */
import type { Clock, Random } from '../../base/async/clock.js';
import { OperatingError, refuse } from '../../base/errors.js';
import type { AccountView, Provider } from '../../engine/namespace/api/accounts.js';
import type { ProviderClaims, SignerIdentity } from '../s3/api/caller.js';
import { activeUser } from '../s3/auth/keyring.js';
import { WEB_TOKEN_CHARS_MAX } from '../s3/sso/limits.js';
import { hasRights, isAdministrator, describePerson, personToUser } from '../s3/sso/persons.js';
import { presentProvider, webIdentity, type WebDirectory } from '../s3/sso/web-session.js';
import { issueWebToken, newTemporaryKeyId, type WebToken } from '../s3/sso/web-token.js';
import { LINK_SECONDS, SESSION_SECONDS } from './api/limits.js';
import type { SignInRequest, SsoReturn } from './api/messages.js';
import type { LocalUser, ConsoleSession } from './api/route.js';
import { digestSecret, newSecret } from './api/secrets.js';
import type { OperatorPassword } from './api/server.js';

/** The most unused sign-in links. A new link replaces the oldest. */
export const LINKS_MAX = 32;
/**
 * The most sessions of the operator, or of one access key. A new session replaces the oldest of the same owner, so that
 * nobody can end the sessions of others.
 */
export const OWNER_SESSIONS_MAX = 16;
/** The most sessions in all. Further users are refused. The operator never is. */
const SESSIONS_MAX = 4096;

/** A session as the server keeps it, with its expiry and what verifies its secrets. */
export interface OpenSession extends ConsoleSession {
  /** A person has only a name. */
  readonly operator: Partial<LocalUser> | undefined;
  /** The revision of the operator's password, if the session began with it. */
  readonly revision?: number | undefined;
  readonly cookie: string;
  readonly token: string;
  readonly ticket: string;
  readonly expiresSeconds: number;
}

export class Sessions {
  /** Both are in order of creation, by the digest of the link's secret or of the cookie. */
  readonly #links = new Map<string, { readonly user: LocalUser; readonly expiresSeconds: number }>();
  readonly #sessions = new Map<string, OpenSession>();
  #lastId = 0;

  constructor(
    private readonly accounts: Pick<AccountView, 'accessKey' | 'user'> & WebDirectory,
    private readonly clock: Pick<Clock, 'now'>,
    private readonly random: Random,
    private readonly password?: OperatorPassword,
  ) {}

  createLink(user: LocalUser): { secret: string; expiresSeconds: number } {
    const secret = newSecret(this.random);
    const expiresSeconds = this.#now + LINK_SECONDS;
    const [oldest = ''] = this.#links.keys();
    if (this.#links.size >= LINKS_MAX) this.#links.delete(oldest);
    this.#links.set(digestSecret(secret), { user, expiresSeconds });
    return { secret, expiresSeconds };
  }

  /** Returns undefined if the link or the key is not valid. @throws OperatingError EAGAIN */
  signIn(request: Exclude<SignInRequest, SsoReturn>): OpenSession | undefined {
    if ('link' in request) {
      const link = this.#links.get(digestSecret(request.link));
      this.#links.delete(digestSecret(request.link));
      return link !== undefined && this.#now < link.expiresSeconds ? this.#start(link.user, undefined) : undefined;
    }
    const key = this.accounts.accessKey(request.access_key.trim());
    const matches = digestSecret(request.secret_key.trim()) === digestSecret(key?.secret ?? '');
    return key !== undefined && matches && activeUser(this.accounts, key, this.#now)
      ? this.#start(undefined, key.id)
      : undefined;
  }

  /** Returns undefined unless these are the operator's name and password. @throws OperatingError EAGAIN */
  async signInOperator(name: string, password: string): Promise<OpenSession | undefined> {
    const revision = this.password?.revision;
    if ((await this.password?.accepts(name, password)) !== true) return undefined;
    return this.#start({ user: name.trim() }, undefined, undefined, revision);
  }

  /** Starts the session of a person whom a provider has identified. @throws OperatingError EACCES, E2BIG, EAGAIN */
  signInPerson(provider: Provider, claims: ProviderClaims): OpenSession {
    const user = personToUser(this.accounts, provider, claims);
    const { shownName } = describePerson(provider, claims);
    const isOperator = isAdministrator(provider, claims);
    if (!isOperator && !hasRights(this.accounts, user)) {
      refuse(
        'EACCES',
        `the provider gives ${shownName} no group and no policy of this pool`,
        'Ask the operator for access.',
      );
    }
    const times = { issuedSeconds: this.#now, expiresSeconds: this.#now + SESSION_SECONDS };
    const rights = { claims: [...claims], groups: user.groups, policies: user.policies, policyNames: [] };
    const web = issueWebToken(provider, { keyId: newTemporaryKeyId(this.random), ...times, ...rights }, this.random);
    if (web.text.length > WEB_TOKEN_CHARS_MAX) {
      refuse(
        'E2BIG',
        `the provider sends too many claims for ${shownName}`,
        'The operator can make it send fewer groups.',
      );
    }
    return this.#start(isOperator ? { user: shownName } : undefined, user.name, web);
  }

  /** A session ends as soon as its key stops working, or its person loses the provider or the rights. */
  find(cookie: string): OpenSession | undefined {
    const session = this.#sessions.get(digestSecret(cookie));
    if (session === undefined) return undefined;
    if (this.#now < session.expiresSeconds && this.#isEntitled(session)) return session;
    this.end(session);
    return undefined;
  }

  /** Returns undefined for the operator. */
  identityOf({ role, keyId, keyDigest, web }: ConsoleSession): SignerIdentity | undefined {
    if (web !== undefined) return role === 'user' ? webIdentity(this.accounts, web, []) : undefined;
    const key = keyId === undefined ? undefined : this.accounts.accessKey(keyId);
    if (keyDigest !== this.#digestOfKey(keyId)) return undefined;
    const user = key && activeUser(this.accounts, key, this.#now);
    return user && { user, keyId: key.id, keyPolicy: key.policy };
  }

  end({ cookie }: OpenSession): void {
    this.#sessions.delete(digestSecret(cookie));
  }

  #isEntitled(session: OpenSession): boolean {
    const { role, web, revision } = session;
    if (role === 'user') return this.identityOf(session) !== undefined;
    if (web === undefined) return revision === undefined || revision === this.password?.revision;
    const provider = presentProvider(this.accounts, web);
    return provider !== undefined && isAdministrator(provider, new Map(web.claims.claims));
  }

  #digestOfKey(id = ''): string | undefined {
    const key = this.accounts.accessKey(id);
    return key && digestSecret(`${key.secret} ${key.tokenSecret}`);
  }

  get #now(): number {
    return this.clock.now().seconds;
  }

  #start(operator: OpenSession['operator'], keyId: string | undefined, web?: WebToken, revision?: number): OpenSession {
    for (const each of this.#sessions.values()) {
      if (this.#now >= each.expiresSeconds) this.end(each);
    }
    const own = [...this.#sessions.values()].filter((each) => each.keyId === keyId);
    if (own[0] !== undefined && own.length >= OWNER_SESSIONS_MAX) {
      this.end(own[0]);
    } else if (operator === undefined && this.#sessions.size >= SESSIONS_MAX) {
      throw new OperatingError('EAGAIN', 'too many users are signed in', { hint: 'Try again later.' });
    }
    const secrets = { cookie: newSecret(this.random), token: newSecret(this.random), ticket: newSecret(this.random) };
    const role = operator === undefined ? 'user' : 'operator';
    this.#lastId++;
    const session: OpenSession = {
      id: this.#lastId,
      role,
      keyId,
      keyDigest: this.#digestOfKey(keyId),
      web,
      operator,
      revision,
      ...secrets,
      expiresSeconds: this.#now + SESSION_SECONDS,
    };
    this.#sessions.set(digestSecret(session.cookie), session);
    return session;
  }
}
