/**
 * Lets the console use the S3 server's HTTP layer, with its timeouts, limits and TLS, and run S3 operations for a user
 * it has signed in.
 */
import type { RequestPeer, SignerIdentity } from './caller.js';
import type { S3Response } from './exchange.js';

/** An HTTP request as an `HttpApplication` receives it. */
export interface ApplicationRequest {
  readonly method: string;
  /** The path and the query, as they were sent. */
  readonly url: string;
  /** Names are in lower case. */
  readonly headers: ReadonlyMap<string, string>;
  readonly client: RequestPeer;
  /** The announced length of the body, or Infinity. */
  readonly bodyBytes: number;
  /** Returns the next bytes of the body, or undefined at its end. @throws S3Error */
  next(): Promise<Uint8Array | undefined>;
  /** Makes `next` fail, also if it is waiting. */
  interrupt(): void;
  /**
   * Waits until the limits allow the request. A request calls either this or `runS3`, once.
   * @param sender the name under which an authenticated sender's requests are counted
   * @throws S3Error SlowDown
   */
  admit(sender: string | undefined): Promise<void>;
  /** Counts a refusal, and delays it if the client's address has had too many. */
  refuse(): Promise<void>;
  /** Tells the audit log to record the request, which it otherwise does only after `runS3`. */
  record(what: {
    readonly operation: string;
    readonly identity: SignerIdentity | undefined;
    readonly failed: boolean;
    /** For a refusal by the admin API. `refuse` then counts it against the client's address, even after `admit`. */
    readonly claimedKeyId?: string | undefined;
    readonly denied?: { readonly user: string | undefined; readonly reason: string };
  }): void;
  /**
   * Runs the request as the S3 operation that `target`, a path and query, names. The audit log records it.
   * @throws S3Error
   */
  runS3(identity: SignerIdentity, target: string): Promise<S3Response>;
}

/** What a cluster's router knows of a request before it forwards it. */
export type ScreenedRequest = Pick<ApplicationRequest, 'method' | 'url' | 'headers' | 'client' | 'admit' | 'refuse'>;

/** A handler that answers a listener's requests in place of the S3 API, as the console does. */
export interface HttpApplication {
  /** Every response gets these. */
  readonly headers: Readonly<Record<string, string>>;
  /** @throws S3Error, which the client receives as an S3 error document */
  answer(request: ApplicationRequest): Promise<S3Response>;
}
