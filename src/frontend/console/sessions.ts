/** Keeps the sign-in links and the sessions. README.md explains the three secrets of a session. */
import type { Clock, Random } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import type { AccountView } from '../../namespace/api/accounts.js';
import type { Identity } from '../s3/api/caller.js';
import { activeUser } from '../s3/auth/keyring.js';
import { LINK_SECONDS, LINKS_MAX, OWNER_SESSIONS_MAX, SESSION_SECONDS, SESSIONS_MAX } from './api/limits.js';
import type { SignInRequest } from './api/messages.js';
import type { LocalUser, Session } from './api/route.js';
import { digestOf, newSecret } from './api/secrets.js';

export interface OpenSession extends Session {
  readonly operator: LocalUser | undefined;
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
    private readonly accounts: Pick<AccountView, 'accessKey' | 'user'>,
    private readonly clock: Pick<Clock, 'now'>,
    private readonly random: Random,
  ) {}

  createLink(user: LocalUser): { secret: string; expiresSeconds: number } {
    const [secret, expiresSeconds] = [newSecret(this.random), this.#now + LINK_SECONDS];
    const [oldest = ''] = this.#links.keys();
    if (this.#links.size >= LINKS_MAX) this.#links.delete(oldest);
    this.#links.set(digestOf(secret), { user, expiresSeconds });
    return { secret, expiresSeconds };
  }

  /** Returns undefined if the link or the key is not valid. @throws OperatingError EAGAIN */
  signIn(request: SignInRequest): OpenSession | undefined {
    if ('link' in request) {
      const link = this.#links.get(digestOf(request.link));
      this.#links.delete(digestOf(request.link));
      return link !== undefined && this.#now < link.expiresSeconds ? this.#start(link.user, undefined) : undefined;
    }
    const key = this.accounts.accessKey(request.access_key.trim());
    const matches = digestOf(request.secret_key.trim()) === digestOf(key?.secret ?? '');
    return key !== undefined && matches && activeUser(this.accounts, key, this.#now) ? this.#start(undefined, key.id) : undefined;
  }

  /** A user's session ends as soon as its key stops working. */
  find(cookie: string): OpenSession | undefined {
    const session = this.#sessions.get(digestOf(cookie));
    if (session === undefined) return undefined;
    if (this.#now < session.expiresSeconds && (session.role === 'operator' || this.identityOf(session) !== undefined)) return session;
    this.end(session);
    return undefined;
  }

  /** Returns undefined for the operator. */
  identityOf({ keyId }: Session): Identity | undefined {
    const key = keyId === undefined ? undefined : this.accounts.accessKey(keyId);
    const user = key && activeUser(this.accounts, key, this.#now);
    return user && { user, keyId: key.id };
  }

  end({ cookie }: OpenSession): void {
    this.#sessions.delete(digestOf(cookie));
  }

  get #now(): number {
    return this.clock.now().seconds;
  }

  #start(operator: LocalUser | undefined, keyId: string | undefined): OpenSession {
    for (const each of this.#sessions.values()) if (this.#now >= each.expiresSeconds) this.end(each);
    const own = [...this.#sessions.values()].filter((each) => each.keyId === keyId);
    if (own[0] !== undefined && own.length >= OWNER_SESSIONS_MAX) this.end(own[0]);
    else if (keyId !== undefined && this.#sessions.size >= SESSIONS_MAX)
      throw new OperatingError('EAGAIN', 'too many users are signed in', { hint: 'Try again later.' });
    const secrets = { cookie: newSecret(this.random), token: newSecret(this.random), ticket: newSecret(this.random) };
    const role = operator === undefined ? 'user' : 'operator';
    const session: OpenSession = { id: ++this.#lastId, role, keyId, operator, ...secrets, expiresSeconds: this.#now + SESSION_SECONDS };
    this.#sessions.set(digestOf(session.cookie), session);
    return session;
  }
}
