/** What the server reports to the audit log. It holds no signature and no token. */
import type { SignerIdentity, Person, RequestNotes, TemporarySession } from './caller.js';

/** What the audit log shows of an identity. */
interface ShownIdentity extends Pick<SignerIdentity, 'keyId'> {
  readonly user: Pick<SignerIdentity['user'], 'name'>;
  readonly session?: Pick<TemporarySession, 'keyId' | 'role'> | undefined;
  readonly person?: Pick<Person, 'shownName'> | undefined;
}

/** Returns the part of an identity that the audit log shows, without the policies and claims, which can be large. */
export function shownIdentity({ user: { name }, keyId, session, person }: ShownIdentity): ShownIdentity {
  if (session === undefined && person === undefined) return { user: { name }, keyId };
  return {
    user: { name },
    keyId,
    session: session && { keyId: session.keyId, role: session.role },
    person: person && { shownName: person.shownName },
  };
}

/** A request that has ended, with any outcome. Its texts come from the client, and may be of any length. */
export interface EndedRequest {
  readonly id: string;
  readonly address: string;
  /** The HTTP method. Empty, like the bucket and the key, if the request could not be parsed. */
  readonly method: string;
  readonly bucket: string;
  readonly key: string;
  /** The version that the request named or created. */
  readonly version: string | undefined;
  readonly notes: Omit<RequestNotes, 'identity'> & { readonly identity?: ShownIdentity | undefined };
  /**
   * The access key of a request that was not authenticated. Unless that key exists, it may be a secret that was pasted
   * by mistake.
   */
  readonly claimedKeyId?: string | undefined;
  readonly status: number;
  /** The code of the S3 error. */
  readonly error: string | undefined;
  /** False if the connection was closed before the response was sent completely. */
  readonly complete: boolean;
  /** The bytes of the two bodies that were read and sent. */
  readonly bytesIn: number;
  readonly bytesOut: number;
  readonly durationMs: number;
  readonly userAgent: string | undefined;
}

export interface RequestAudit {
  /** Records a request in the audit log. It neither waits nor fails. */
  record(request: EndedRequest): void;
}
