/** What `Authoriser.authorise` is asked, and what it answers. */
import type { Role } from '../../../engine/namespace/api/accounts.js';
import {
  FILE_FORBIDDEN_TEXT,
  type Bucket,
  type Metadata,
  type VersionId,
} from '../../../engine/namespace/api/object-store.js';
import type { S3Request } from '../api/exchange.js';
import type { PolicyAction } from '../policy/actions.js';
import type { PolicyStatement } from '../policy/document.js';
import type { ConditionKey } from '../policy/keys.js';

/** The parts of a request that say who sent it and how. */
export type RequestSender = Pick<S3Request, 'identity' | 'signature' | 'client' | 'headers' | 'query'> &
  Partial<Pick<S3Request, 'method'>>;

/** The part of an object that a decision can depend on: its tags and its ACL. */
export interface Stored {
  readonly metadata: Metadata;
}

/** What a request is going to write, described by the headers with which a PutObject would write it. */
export interface WrittenContent {
  readonly headers: ReadonlyMap<string, string>;
  /** The user who has started the multipart upload, if the request concerns one. */
  readonly initiator?: string;
}

/** What a request wants to do: an action, and the resource to which it applies. */
export interface Wanted {
  readonly action: PolicyAction;
  /** For CreateBucket, this is the bucket as it would be. */
  readonly bucket?: Bucket | undefined;
  /** An action on the bucket has a key only if it asks whether that key may be listed. */
  readonly key?: string | undefined;
  readonly version?: VersionId | undefined;
  /** The role to assume. */
  readonly role?: Role | undefined;
  /** Null means that the object does not exist, and undefined that it has not been read. */
  readonly object?: Stored | null | undefined;
  /** True if the action is part of the request that creates the object. */
  readonly isNew?: boolean | undefined;
  /** See `PolicyQuestion.partOf`. It is an action on `key`. */
  readonly partOf?: PolicyAction | undefined;
  /** Undefined means that it has not been read. */
  readonly content?: WrittenContent | undefined;
  /**
   * Returns the value of a condition key that the sender and the fields above do not provide, or that is to differ from
   * theirs.
   */
  readonly given?: ((key: ConditionKey, tag: string) => string | readonly string[] | undefined) | undefined;
}

/** Whether an action is allowed, and which policy or ACL has decided that. */
export interface Decision {
  readonly allowed: boolean;
  /**
   * `default` is the denial in the absence of any permission, or a permission that every user has. `unreadable` is the
   * denial because of a policy that is missing or cannot be parsed.
   */
  readonly by:
    | 'identity policy'
    | 'session policy'
    | 'key policy'
    | 'bucket policy'
    | 'bucket ACL'
    | 'object ACL'
    | 'object owner'
    | 'upload initiator'
    | 'role trust'
    | 'file permissions'
    | 'unreadable'
    | 'default';
  /** The name of the identity policy, or of what is unreadable. */
  readonly name?: string;
  readonly statement?: PolicyStatement;
  /**
   * Whether the decision needs the object. This flag and the next, for the content, are true if the decision could
   * change once that field of `Wanted` is known. `allowed` is then false, and the caller must read it and ask again.
   */
  readonly needsObject?: boolean;
  readonly needsContent?: boolean;
}

/** Returns the reason for a decision, for the operator. */
export function explain({ allowed, by, name, statement }: Decision, action: PolicyAction): string {
  if (by === 'unreadable') return `${name} is missing or cannot be read`;
  if (by === 'file permissions') return FILE_FORBIDDEN_TEXT;
  if (by === 'default') return allowed ? `every user may use ${action}` : `no policy or ACL allows ${action}`;
  if (statement === undefined) {
    return allowed ? `${action} is allowed by the ${by}` : `the ${by} does not allow ${action}`;
  }
  const label = statement.sid === undefined ? '' : ` ("${statement.sid}")`;
  return `statement ${statement.number}${label} of the ${name === undefined ? by : `policy "${name}"`} ${allowed ? 'allows' : 'denies'} ${action}`;
}
