/**
 * Sends the requests of the browser application, with the session's token, and turns every failure into an `ApiError`.
 */
import type { ShareReport } from '../../admin/access/reports.js';
import {
  CONNECTION_HEADER,
  INLINE_PARAMETER,
  PARTITION_PARAMETER,
  S3_TARGET_PARAMETER,
  SSO_PATH,
  TICKET_PARAMETER,
  TOKEN_HEADER,
  type ErrorAnswer,
  type ProviderChoice,
  type SessionReport,
  type SignInAnswer,
  type SignInRequest,
} from '../../frontend/console/api/messages.js';
import type { Requester, ControlRequest, AnswerOf } from '../../admin/operations.js';

export type BrowserSession = SessionReport;
/** The query parameters of a URL. */
export type Query = Readonly<Record<string, string | number | undefined>>;
/** A function that sends a request of the control protocol, and resolves with its answer. */
export type Control = Requester;

export interface RequestOptions {
  readonly query?: Query;
  readonly headers?: Readonly<Record<string, string>>;
  readonly json?: unknown;
  readonly body?: BodyInit;
  readonly signal?: AbortSignal;
}

const TOKEN_ITEM = 'ostraka-token';
const FLOW_ITEM = 'ostraka-flow';
const LEFT_ITEM = 'ostraka-left';
const ENDED_ITEM = 'ostraka-ended';
let ticket = '';
let isCluster = false;
let isUser = false;
let isLeaving = false;

export const isUserSession = (): boolean => isUser;

/**
 * The partition of a cluster that the operator has chosen. Another choice loads the page again, so no task can change
 * its partition.
 */
export const chosenPartition = Number(new URLSearchParams(location.search).get(PARTITION_PARAMETER));
const IN_PARTITION = { [PARTITION_PARAMETER]: chosenPartition || undefined };

/** Returns the address of a link from `href` in a partition. */
export function inPartition(partition: number, link: string): string {
  return partition === chosenPartition
    ? link
    : `/${queryText({ [PARTITION_PARAMETER]: partition || undefined })}${link}`;
}

/** `code` is an errno name or the code of an S3 error. `status` is 0 if the daemon could not be reached. */
export class ApiError extends Error {
  /** The field of the request that is at fault, and the message without its name. */
  field?: string | undefined;
  brief?: string | undefined;

  constructor(
    readonly code: string,
    message: string,
    readonly status: number,
    readonly hint?: string,
    readonly subcode?: string,
  ) {
    super(message);
  }
}

/** Returns the error that a form shows beside the field with this name. */
export function fieldError(field: string, message: string): ApiError {
  return Object.assign(new ApiError('EINVAL', message, 400), { field });
}

/** Returns true if an error is an `ApiError` with one of these codes. */
export function hasCode(error: unknown, ...codes: string[]): boolean {
  return error instanceof ApiError && codes.includes(error.code);
}

function queryText(query: Query = {}): string {
  const given = Object.entries(query).filter(([, value]) => value !== undefined);
  return given.length === 0
    ? ''
    : `?${given.map(([name, value = '']) => `${name}=${encodeURIComponent(value)}`).join('&')}`;
}

async function errorOf(response: Response): Promise<ApiError> {
  const { status, headers } = response;
  const text = await response.text();
  if (text !== '' && headers.get('content-type')?.startsWith('application/json') === true) {
    const { code, message, hint, subcode, field, brief } = (JSON.parse(text) as ErrorAnswer).error;
    return Object.assign(new ApiError(code, message, status, hint, subcode), { field, brief });
  }
  // The answer to a HEAD has no body. The parser's report of that has inline styles, which the content security policy
  // refuses.
  const answer = text.startsWith('<') ? parseXml(text) : undefined;
  const field = (name: string): string | undefined => answer?.querySelector(name)?.textContent ?? undefined;
  return new ApiError(
    field('Code') ?? 'EIO',
    field('Message') ?? `The request failed with the status ${status}.`,
    status,
  );
}

const parseXml = (text: string): Document => new DOMParser().parseFromString(text, 'application/xml');

async function send(
  method: string,
  path: string,
  { query, headers, json, body, signal }: RequestOptions = {},
): Promise<Response> {
  const type: Record<string, string> = json === undefined ? {} : { 'content-type': 'application/json' };
  const sent = { ...headers, ...type, [TOKEN_HEADER]: localStorage.getItem(TOKEN_ITEM) ?? '' };
  try {
    return await fetch(path + queryText({ ...IN_PARTITION, ...query }), {
      method,
      headers: sent,
      body: json === undefined ? body : JSON.stringify(json),
      signal,
    });
  } catch (error) {
    if (signal?.aborted === true) throw error;
    throw new ApiError(
      'ENOTCONN',
      'The pool cannot be reached.',
      0,
      'Check the network, and that the pool is mounted or served.',
    );
  }
}

/** Returns a successful response. If the session has ended, it also loads the sign-in page. @throws ApiError */
export async function api(method: string, path: string, options?: RequestOptions): Promise<Response> {
  const token = localStorage.getItem(TOKEN_ITEM);
  const response = await send(method, path, options);
  if (response.ok) return response;
  // If another tab has signed in meanwhile, its session must not be ended.
  if (response.status === 401 && !isLeaving && token === localStorage.getItem(TOKEN_ITEM)) {
    sessionStorage.setItem(ENDED_ITEM, '');
    await signOut();
  }
  throw await errorOf(response);
}

/** Signs in, and stores the session's token. The caller then loads the page again. @throws ApiError */
export async function startSession(request: SignInRequest): Promise<void> {
  const response = await send('POST', '/api/session', { json: request });
  if (!response.ok) throw await errorOf(response);
  localStorage.setItem(TOKEN_ITEM, ((await response.json()) as SignInAnswer).token);
}

/**
 * Returns the OpenID Connect providers for the sign-in page. Returns none if they cannot be listed, because the other
 * ways to sign in may still work.
 */
export async function listProviders(): Promise<ProviderChoice[]> {
  const response = await send('GET', SSO_PATH).catch(() => undefined);
  return response?.ok === true ? ((await response.json()) as ProviderChoice[]) : [];
}

/** Leaves for the provider's page. @throws ApiError */
export async function visitProvider(provider: string): Promise<void> {
  const response = await send('POST', SSO_PATH, {
    json: { provider, again: localStorage.getItem(LEFT_ITEM) !== null },
  });
  if (!response.ok) throw await errorOf(response);
  const { url, flow } = (await response.json()) as { url: string; flow: string };
  localStorage.setItem(FLOW_ITEM, new URLSearchParams({ provider, flow, hash: location.hash }).toString());
  location.assign(url);
}

/** Signs in with the provider's answer, and removes that from the address bar and the history. @throws ApiError */
export async function returnFromProvider(): Promise<void> {
  const query = location.search;
  const kept = new URLSearchParams(localStorage.getItem(FLOW_ITEM) ?? '');
  const provider = kept.get('provider');
  const flow = kept.get('flow');
  localStorage.removeItem(FLOW_ITEM);
  history.replaceState(null, '', `/${kept.get('hash') ?? ''}`);
  if (provider === null || flow === null) {
    throw new ApiError('EACCES', 'This sign-in was not begun in this browser.', 403, 'Try again.');
  }
  await startSession({ provider, flow, query });
  localStorage.removeItem(LEFT_ITEM);
}

/**
 * Works like `signOut`. A provider then asks for the password, so that the next person at this browser does not get its
 * session.
 */
export function leave(): Promise<void> {
  localStorage.setItem(LEFT_ITEM, '');
  isLeaving = true;
  return signOut();
}

/** Returns true, once, if the sign-in page was loaded because the daemon no longer knew the session. */
export function takeSessionEnd(): boolean {
  const hasEnded = sessionStorage.getItem(ENDED_ITEM) !== null;
  sessionStorage.removeItem(ENDED_ITEM);
  return hasEnded;
}

/** Ends the session, and loads the sign-in page. */
async function signOut(): Promise<void> {
  await send('DELETE', '/api/session');
  localStorage.removeItem(TOKEN_ITEM);
  location.reload();
}

/**
 * Returns the session, after signing in if the address is a login link. The application calls this before it shows a
 * page. A link that is opened during a session replaces that session.
 */
export async function currentSession(): Promise<BrowserSession> {
  const link = /^#login=(.+)$/.exec(location.hash)?.[1];
  if (link !== undefined) {
    history.replaceState(null, '', '/');
    // If the link was used before, the present session continues.
    await startSession({ link }).catch(() => undefined);
  }
  const response = await api('GET', '/api/session');
  const session = (await response.json()) as BrowserSession;
  ticket = session.ticket;
  isCluster = session.cluster === true;
  isUser = session.role === 'user';
  // All tabs share one session, so this page is outdated when another signs in or out.
  addEventListener('storage', ({ key }) => {
    if (key === TOKEN_ITEM) location.reload();
  });
  return session;
}

/**
 * Returns true if the browser has a session although it got the sign-in page. It withholds the cookie after a link from
 * another site.
 */
export async function hasSession(): Promise<boolean> {
  return localStorage.getItem(TOKEN_ITEM) !== null && (await send('GET', '/api/session')).ok;
}

/** Returns a function like `control`, whose requests have these options. */
export function createControl(options: Pick<RequestOptions, 'headers' | 'signal'>): Control {
  return async <R extends ControlRequest>(json: R) => {
    const response = await api('POST', '/api/control', { json, ...options });
    return (await response.json()) as AnswerOf<R['verb']>;
  };
}

/** Sends a request of the control protocol. Only the operator may. */
export const control = createControl({});

/** Whether the pool is a cluster with more than one partition. */
export async function hasSeveralPartitions(): Promise<boolean> {
  if (!isCluster) return false;
  const { partitions } = await control({ verb: 'cluster-partitions' });
  return partitions > 1;
}

/** Sends the requests of a paged task, which ends with `work`. */
export async function withTaskConnection<T>(work: (control: Control) => Promise<T>): Promise<T> {
  const headers = { [CONNECTION_HEADER]: crypto.getRandomValues(new Uint32Array(2)).join('-') };
  try {
    return await work(createControl({ headers }));
  } finally {
    // The server also ends a connection that stays idle.
    send('DELETE', '/api/control', { headers }).catch(() => undefined);
  }
}

/**
 * Returns a URL for a download or, with `inline`, for an image, audio or video element. It works only in this browser.
 */
export function contentUrl(path: string, query: Query, inline = false): string {
  return (
    path +
    queryText({ ...query, ...IN_PARTITION, [INLINE_PARAMETER]: inline ? '' : undefined, [TICKET_PARAMETER]: ticket })
  );
}

function s3Target(bucket: string, key: string, query: Query | undefined): Query {
  return {
    [S3_TARGET_PARAMETER]: `/${encodeURIComponent(bucket)}${key === '' ? '' : `/${encodeURIComponent(key)}`}${queryText(query)}`,
  };
}

/**
 * Sends an S3 request as the user of the session. An empty key addresses the bucket, and an empty bucket the service.
 */
export function s3(method: string, bucket: string, key: string, options: RequestOptions = {}): Promise<Response> {
  return api(method, '/api/s3', { ...options, query: s3Target(bucket, key, options.query) });
}

/** Works like `s3`, and parses the answer as XML. */
export async function s3Xml(method: string, bucket: string, key: string, options?: RequestOptions): Promise<Document> {
  const response = await s3(method, bucket, key, options);
  return parseXml(await response.text());
}

/** Works like `contentUrl`, for an object. */
export function s3Url(bucket: string, key: string, query?: Query, inline = false): string {
  return contentUrl('/api/s3', s3Target(bucket, key, query), inline);
}

/** Presigns a download with the key of the session's user. */
export async function shareAsUser(bucket: string, key: string, seconds: number): Promise<ShareReport> {
  const response = await api('POST', '/api/share', { json: { bucket, key, seconds } });
  return (await response.json()) as ShareReport;
}
