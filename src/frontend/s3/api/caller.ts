/** Describes the sender of a request, and what the server has learnt about the request while it ran. */
import type { User } from '../../../engine/namespace/api/accounts.js';

/** Temporary credentials. */
export interface TemporarySession {
  /** The temporary access key. */
  readonly keyId: string;
  readonly issuedSeconds: number;
  /** The assumed role, and the name that the client gave the session. Its policies replace those of the user. */
  readonly role: { readonly name: string; readonly session: string } | undefined;
  /** If there are any, one of these documents must allow a request too. */
  readonly policies: readonly string[];
}

/** The claims of a provider's token, by their names. */
export type ProviderClaims = ReadonlyMap<string, string | readonly string[]>;

/** Someone whom an OpenID Connect provider has identified. */
export interface Person {
  readonly provider: string;
  /** The name for the console and the audit log. Unlike the user's name, it may change and need not be unique. */
  readonly shownName: string;
  readonly claims: ProviderClaims;
}

/** The signer of a request. */
export interface SignerIdentity {
  readonly user: User;
  /** The permanent access key that has signed the request, or that has obtained its session. */
  readonly keyId: string;
  readonly session?: TemporarySession | undefined;
  /** The person whom a provider has identified, if any. The user then has no row, and `keyId` is the user's name. */
  readonly person?: Person | undefined;
  /** The policy of that key. It still applies if the key is deleted while the request runs. */
  readonly keyPolicy?: string | undefined;
}

/** How a request is signed, in the terms of the policy language. */
export interface Signature {
  readonly version: 'AWS4-HMAC-SHA256' | 'AWS';
  readonly type: 'REST-HEADER' | 'REST-QUERY-STRING' | 'POST';
  /** The time of signing. A URL or form with Signature Version 2 has none. */
  readonly seconds: number | undefined;
}

/** The other end of a request. */
export interface RequestPeer {
  /** An IPv4 or IPv6 address. An IPv4 address is never in its IPv6 form. */
  readonly address: string;
  /** True if the client uses TLS. */
  readonly secure: boolean;
  /** The TLS version, such as "1.3". Unknown behind a proxy. */
  readonly tlsVersion?: string | undefined;
}

/**
 * What the audit log records besides the request's target and result. Each step of a request fills in what it knows.
 */
export interface RequestNotes {
  /** The value of `x-amz-request-id`. */
  id?: string;
  /** Who has signed the request. It is set only after the signature was verified. */
  identity?: SignerIdentity | undefined;
  /** The access key that a sign-in to the console has named. */
  claimedKeyId?: string | undefined;
  /** Names the token of a request that the admin API has refused, or the person whom a provider has identified. */
  tokenUser?: string | undefined;
  /** The name of the operation, such as "GetObject". */
  operation?: string;
  /** The role and the session name that a request to STS asked for, and the temporary access key that it got. */
  requested?: { readonly role?: string; readonly session?: string; readonly keyId?: string };
  /** The key of a form, which is not in the URL. */
  key?: string;
  /** The source of a copy, as BUCKET/KEY. */
  source?: string;
  /** The keys of a DeleteObjects, each with the code of its error if it has one. */
  deletions?: readonly {
    readonly key: string;
    readonly version: string | undefined;
    readonly error: string | undefined;
  }[];
  /** The content that another node has written to the stores, or read from them. */
  directBytes?: number;
  /** Why access was denied. The client is not told, because it may reveal a policy or whether a key exists. */
  refusal?: string | undefined;
}
