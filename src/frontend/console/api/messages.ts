/**
 * What the browser application and the console's server agree on. The browser imports this file, so it must need
 * nothing of Node.
 */

/** The beginning of every path of the admin API, which takes bearer tokens instead of sessions. */
export const API_PATH = '/api/v1/';

/** The header that carries a session's token. */
export const TOKEN_HEADER = 'x-console-token';
/** Control requests with the same value of this header count as one connection, as a paged task needs. */
export const CONNECTION_HEADER = 'x-console-connection';
/** The parameter that authorises the URL of a download or preview. S3 ignores parameters that begin with `x-`. */
export const TICKET_PARAMETER = 'x-ticket';
/** The parameter with which content is shown in the browser if its type is harmless. Otherwise it is downloaded. */
export const INLINE_PARAMETER = 'x-inline';
/**
 * The path and query of a request to the S3 gateway. They are in a parameter, because a browser would remove `..` from
 * a path.
 */
export const S3_TARGET_PARAMETER = 'target';
/**
 * The partition of a cluster that a control request or a request for the operator's files is about. The default is 0.
 */
export const PARTITION_PARAMETER = 'partition';

/** GET lists the providers, and POST begins a sign-in with one. */
export const SSO_PATH = '/api/sso';
/** A provider sends the browser back to this page. */
export const SSO_CALLBACK_PATH = '/sso/callback';

/** An OpenID Connect provider that the sign-in page offers. */
export interface ProviderChoice {
  readonly name: string;
  readonly label: string;
}

/** What the browser has kept during its visit to the provider, and the query with which it has returned. */
export interface SsoReturn {
  readonly provider: string;
  readonly flow: string;
  readonly query: string;
}

/** The operator administers the whole pool. A user has only the rights of an S3 user. */
export type ConsoleRole = 'operator' | 'user';

/** What the browser is told about its session. */
export interface SessionReport {
  readonly pool: string;
  readonly role: ConsoleRole;
  /** The name of the S3 user or the person, or null for an operator who has used a link. */
  readonly user: string | null;
  readonly ticket: string;
  /** Present if the pool is a cluster. */
  readonly cluster?: true;
}

export type SignInRequest =
  { readonly link: string } | { readonly access_key: string; readonly secret_key: string } | SsoReturn;

export interface SignInAnswer extends SessionReport {
  readonly token: string;
}

export interface ErrorAnswer {
  readonly error: {
    readonly code: string;
    readonly message: string;
    readonly hint?: string | undefined;
    readonly subcode?: string | undefined;
    /** The field of the request that is at fault, and the message without its name. */
    readonly field?: string | undefined;
    readonly brief?: string | undefined;
  };
}
