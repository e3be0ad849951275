/** Authenticates and routes every request to the console. The admin API checks its own tokens. */
import * as v from 'valibot';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { S3Response } from '../s3/api/exchange.js';
import type { HttpApplication, ApplicationRequest } from '../s3/api/application.js';
import { S3Error } from '../s3/protocol/errors.js';
import { parseQuery, parseRequestUri } from '../s3/protocol/request-uri.js';
import { describePerson } from '../s3/sso/persons.js';
import { JSON_BYTES_MAX, SESSION_SECONDS, SIGN_IN_BYTES_MAX } from './api/limits.js';
import {
  INLINE_PARAMETER,
  S3_TARGET_PARAMETER,
  TICKET_PARAMETER,
  TOKEN_HEADER,
  type SessionReport,
  API_PATH,
} from './api/messages.js';
import { PARTITION_PARAMETER, SSO_CALLBACK_PATH, SSO_PATH, type SsoReturn } from './api/messages.js';
import type { Actor, ConsoleAnswer, ConsoleCall, ConsoleRoute, ConsoleSession } from './api/route.js';
import { digestSecret } from './api/secrets.js';
import type { AuditedAction, ConsoleOptions } from './api/server.js';
import type { Assets } from './assets.js';
import { streamRequestBody, readJsonBody } from './bodies.js';
import { contentResponse, harmlessS3Response } from './content.js';
import { splitHostHeader, isFromOtherSite } from './origins.js';
import { COMMON_HEADERS, errorResponse, failureResponse, jsonResponse } from './responses.js';
import { isRead, refuseRequest, screenRequest } from './screen.js';
import type { OpenSession, Sessions } from './sessions.js';
import { SingleSignOn } from './single-sign-on.js';

type Query = ReadonlyMap<string, string>;
type Asked = Pick<ConsoleCall, 'session' | 'actor' | 'query'>;

const SESSION_PATH = '/api/session';
const S3_PATH = '/api/s3';
/** The header that tells another partition for which session and actor it runs a request. */
const DELEGATED_HEADER = 'x-console-delegated';
const signInSchema = v.union([
  v.strictObject({ link: v.string() }),
  v.strictObject({ access_key: v.string(), secret_key: v.string() }),
  v.strictObject({ provider: v.string(), flow: v.string(), query: v.string() }),
]);

const matches = (given: string | undefined, secret: string): boolean =>
  given !== undefined && digestSecret(given) === digestSecret(secret);
const actorOf = ({ operator }: OpenSession, { client }: ApplicationRequest): Actor => ({
  ...operator,
  address: client.address,
});
/** Cookies ignore the port, so the name keeps the consoles of several pools apart. */
const cookieName = (request: ApplicationRequest): string => `ostraka-${splitHostHeader(request).port}`;

function partitionOf(query: Query): number {
  const text = query.get(PARTITION_PARAMETER) ?? '0';
  if (!/^\d{1,5}$/.test(text)) throw new OperatingError('EINVAL', 'a partition is named by its number');
  return Number(text);
}

function setCookie(request: ApplicationRequest, value: string, seconds: number): Record<string, string> {
  const secure = request.client.secure ? '; Secure' : '';
  return {
    'set-cookie': `${cookieName(request)}=${value}; Path=/; Max-Age=${seconds}; HttpOnly; SameSite=Strict${secure}`,
  };
}

export class ConsoleApplication implements HttpApplication {
  readonly headers: HttpApplication['headers'];
  #names: readonly string[] = [];
  readonly #sso: SingleSignOn;

  constructor(
    private readonly options: ConsoleOptions,
    private readonly sessions: Sessions,
    private readonly assets: Assets,
    private readonly routes: readonly ConsoleRoute[],
  ) {
    // Partition 0 adds them to what it passes on.
    this.headers = options.isDelegate === true ? {} : COMMON_HEADERS;
    this.setDomains(options.domains);
    this.#sso = new SingleSignOn(options.namespace.objects.accounts, options);
  }

  setDomains(domains: readonly string[] = []): void {
    this.#names = [this.options.host, ...domains];
  }

  async answer(request: ApplicationRequest): Promise<S3Response> {
    try {
      return await this.#answer(request);
    } catch (thrown) {
      const response = failureResponse(thrown);
      await request.refuse();
      return response;
    }
  }

  async #answer(request: ApplicationRequest): Promise<S3Response> {
    const { url, headers } = request;
    const [path = ''] = url.split('?', 1);
    if (this.options.isDelegate === true) {
      return this.#answerDelegated(request, path, parseQuery(url.slice(path.length + 1)));
    }
    // In a cluster, the node that has accepted the request has screened it.
    const screened =
      this.options.partition === undefined
        ? await screenRequest(request, this.#names, this.options.backend)
        : undefined;
    if (screened !== undefined) return screened;
    if (path.startsWith(API_PATH)) return this.options.backend.api.answer(request);
    // The page only passes the provider's answer on, with a request of its own.
    if (path === SSO_CALLBACK_PATH && isRead(request)) {
      return request.admit(undefined).then(() => this.assets.signInPage(headers));
    }
    const isPage = path === '/' && isRead(request);
    if (!isPage && isFromOtherSite(request)) return refuseRequest(request, 403, 'the request comes from another site');
    if (path === SESSION_PATH && request.method === 'POST') return this.#signIn(request);
    if (path === SSO_PATH && (isRead(request) || request.method === 'POST')) return this.#sso.answer(request);
    const session = this.#sessionOf(request);
    if (session === undefined && isPage) return request.admit(undefined).then(() => this.assets.signInPage(headers));
    if (session === undefined) return refuseRequest(request, 401, 'you are not signed in');
    const file = isRead(request) ? this.assets.file(path, headers) : undefined;
    if (file !== undefined) return request.admit(this.#sender(session)).then(() => file);
    // A browser that has lost its token must be able to get back to the sign-in page.
    if (path === SESSION_PATH && request.method === 'DELETE') return this.#signOut(request, session);
    return this.#answerApi(request, session, path, parseQuery(url.slice(path.length + 1)));
  }

  async #answerApi(request: ApplicationRequest, session: OpenSession, path: string, query: Query): Promise<S3Response> {
    const method = isRead(request) ? 'GET' : request.method;
    const route = this.#routeOf(request, path);
    const readsContent = method === 'GET' && (path === S3_PATH || route?.content === true);
    const hasToken = matches(request.headers.get(TOKEN_HEADER), session.token);
    if (!hasToken && !(readsContent && matches(query.get(TICKET_PARAMETER), session.ticket))) {
      return refuseRequest(request, 401, "the request lacks the session's token");
    }
    if (path === S3_PATH) return this.#runS3(request, session, query, hasToken);
    await request.admit(this.#sender(session));
    if (path === SESSION_PATH && method === 'GET') return jsonResponse(this.#report(session));
    if (route === undefined) return errorResponse(404, { code: 'ENOENT', message: 'the console has no such route' });
    if (route.access !== session.role) {
      return refuseRequest(request, 403, `only ${route.access === 'user' ? 'an S3 user' : 'the operator'} may do this`);
    }
    const actor = actorOf(session, request);
    const partition = partitionOf(query);
    const { delegate } = this.options.backend;
    if (route.ofPartition !== true || partition === 0 || delegate === undefined) {
      return this.#respond(route, request, { session, actor, query });
    }
    const headers = new Map([...request.headers].filter(([name]) => name === 'range'));
    const delegation = JSON.stringify({ id: session.id, actor });
    headers.set(DELEGATED_HEADER, encodeURIComponent(delegation));
    return delegate(partition, request, headers);
  }

  async #answerDelegated(request: ApplicationRequest, path: string, query: Query): Promise<S3Response> {
    const route = this.#routeOf(request, path);
    const sender = request.headers.get(DELEGATED_HEADER);
    if (route?.ofPartition !== true || sender === undefined) {
      return refuseRequest(request, 403, 'only partition 0 serves the console');
    }
    const { id, actor } = JSON.parse(decodeURIComponent(sender)) as { id: number; actor: Actor };
    const session: ConsoleSession = { id, role: 'operator', keyId: undefined };
    await request.admit(this.#sender(session));
    return this.#respond(route, request, { session, actor, query });
  }

  #routeOf(request: ApplicationRequest, path: string): ConsoleRoute | undefined {
    return this.routes.find((each) => each.path === path && each.method === (isRead(request) ? 'GET' : request.method));
  }

  async #respond(route: ConsoleRoute, request: ApplicationRequest, asked: Asked): Promise<S3Response> {
    const answer = await this.#run(route, request, asked);
    if ('json' in answer) return jsonResponse(answer.json);
    return contentResponse(answer.content, request.headers.get('range'), asked.query.has(INLINE_PARAMETER));
  }

  async #run(
    route: ConsoleRoute,
    request: ApplicationRequest,
    { session, actor, query }: Asked,
  ): Promise<ConsoleAnswer> {
    const actions: Omit<AuditedAction, 'failure'>[] = [];
    const call: ConsoleCall = {
      session,
      actor,
      query,
      partition: partitionOf(query),
      headers: request.headers,
      bodyBytes: request.bodyBytes,
      body: () => streamRequestBody(request),
      json: (schema) => readJsonBody(request, schema, JSON_BYTES_MAX),
      audit: (operation, details) => void actions.push({ operation, details }),
    };
    let failure: AuditedAction['failure'];
    try {
      return await route.run(call);
    } catch (thrown) {
      failure = asOperatingError(thrown);
      throw thrown;
    } finally {
      for (const action of actions) await this.options.backend.record(actor, { ...action, failure });
    }
  }

  async #runS3(
    request: ApplicationRequest,
    session: OpenSession,
    query: Query,
    hasToken: boolean,
  ): Promise<S3Response> {
    const identity = this.sessions.identityOf(session);
    if (identity === undefined) return refuseRequest(request, 403, 'only an S3 user may do this');
    const target = query.get(S3_TARGET_PARAMETER) ?? '';
    if (!/^\/[!-~]*$/.test(target)) throw new S3Error('InvalidURI');
    const parsed = parseRequestUri(target, '', undefined);
    const { key, query: parameters } = parsed;
    if (!hasToken && (key === '' || [...parameters.keys()].some((name) => name !== 'versionId'))) {
      return refuseRequest(request, 403, 'a ticket allows only downloads');
    }
    const forwarded = await this.options.backend.forward?.(
      request,
      { keyId: identity.keyId, web: session.web },
      parsed,
    );
    return harmlessS3Response(forwarded ?? (await request.runS3(identity, target)), key, query.has(INLINE_PARAMETER));
  }

  async #signIn(request: ApplicationRequest): Promise<S3Response> {
    // The body is read before the admission, so a sender who withholds it occupies no place and has a fixed deadline.
    const credentials = await readJsonBody(request, signInSchema, SIGN_IN_BYTES_MAX);
    await request.admit(undefined);
    if ('flow' in credentials) return this.#welcome(request, await this.#signInPerson(request, credentials));
    const isLink = 'link' in credentials;
    const operator = isLink
      ? undefined
      : await this.sessions.signInOperator(credentials.access_key, credentials.secret_key);
    const session = operator ?? this.sessions.signIn(credentials);
    // The operator's sign-in is an administrative action, and is recorded below.
    if (session?.role !== 'operator') {
      request.record({
        operation: 'ConsoleSignIn',
        identity: session && this.sessions.identityOf(session),
        failed: session === undefined,
        claimedKeyId: isLink ? undefined : credentials.access_key.trim(),
      });
    }
    if (session === undefined) {
      return isLink
        ? refuseRequest(
            request,
            401,
            'this link was used before, or has expired',
            'Get a new one with "ostraka console login".',
          )
        : refuseRequest(request, 401, 'the name or its secret is wrong, or the key is disabled or has expired');
    }
    return this.#welcome(request, session);
  }

  async #signInPerson(request: ApplicationRequest, returned: SsoReturn): Promise<OpenSession> {
    const operation = 'ConsoleSignIn';
    let user: string | undefined;
    try {
      const { provider, claims } = await this.#sso.finish(request, returned);
      user = describePerson(provider, claims).shownName;
      const session = this.sessions.signInPerson(provider, claims);
      if (session.role === 'user') {
        request.record({ operation, identity: this.sessions.identityOf(session), failed: false });
      }
      return session;
    } catch (thrown) {
      request.record({
        operation,
        identity: undefined,
        failed: true,
        denied: { user, reason: asOperatingError(thrown).message },
      });
      throw thrown;
    }
  }

  async #welcome(request: ApplicationRequest, session: OpenSession): Promise<S3Response> {
    const earlier = this.#sessionOf(request);
    if (earlier !== undefined) this.sessions.end(earlier);
    // A person's shown name need not be unique, so the line also has the user's name.
    const details = session.web === undefined ? {} : { user: session.keyId };
    if (session.role === 'operator') {
      await this.options.backend.record(actorOf(session, request), {
        operation: 'console-sign-in',
        details,
        failure: undefined,
      });
    }
    return jsonResponse(
      { ...this.#report(session), token: session.token },
      setCookie(request, session.cookie, SESSION_SECONDS),
    );
  }

  async #signOut(request: ApplicationRequest, session: OpenSession): Promise<S3Response> {
    await request.admit(this.#sender(session));
    if (matches(request.headers.get(TOKEN_HEADER), session.token)) this.sessions.end(session);
    return jsonResponse({}, setCookie(request, '', 0));
  }

  #sessionOf(request: ApplicationRequest): OpenSession | undefined {
    const prefix = `${cookieName(request)}=`;
    const cookies = (request.headers.get('cookie') ?? '').split(/[;,] */).filter((each) => each.startsWith(prefix));
    // A page on another port can add a cookie of the same name.
    return cookies.map((each) => this.sessions.find(each.slice(prefix.length))).find((each) => each !== undefined);
  }

  #sender({ keyId }: ConsoleSession): string {
    return keyId ?? 'operator';
  }

  #report(session: OpenSession): SessionReport {
    const { web } = session;
    const user = web
      ? describePerson(web.provider, new Map(web.claims.claims)).shownName
      : (this.sessions.identityOf(session)?.user.name ?? null);
    return {
      pool: this.options.pool,
      role: session.role,
      user,
      ticket: session.ticket,
      ...(this.options.partition && { cluster: true }),
    };
  }
}
