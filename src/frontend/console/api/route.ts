/**
 * What a route of the console's API receives and returns. The server has checked the session and its role before a
 * route runs.
 */
import type * as v from 'valibot';
import type { WebToken } from '../../s3/sso/web-token.js';
import type { ConsoleRole } from './messages.js';

export interface ConsoleSession {
  /** Tells sessions apart. It is no secret. */
  readonly id: number;
  readonly role: ConsoleRole;
  /** The access key with which a user has signed in, or the user's name of a person. */
  readonly keyId: string | undefined;
  /** Tells that key from a later one with the same id. */
  readonly keyDigest?: string | undefined;
  /** The temporary credentials of a person who has signed in through a provider. They never reach the browser. */
  readonly web?: WebToken | undefined;
}

/**
 * The local user who has asked for a sign-in link. The audit log names that user for everything that the session does.
 */
export interface LocalUser {
  readonly uid: number;
  readonly user?: string | undefined;
  readonly sudoUser?: string | undefined;
}

/** The sender of a request, for the audit log. */
export interface Actor extends Partial<LocalUser> {
  readonly address: string;
}

/** A request of a signed-in session, as a route receives it. */
export interface ConsoleCall {
  readonly session: ConsoleSession;
  readonly actor: Actor;
  /** The partition of a cluster that the operator has chosen. */
  readonly partition: number;
  /** The decoded parameters. A value may contain any character, also a NUL. */
  readonly query: ReadonlyMap<string, string>;
  /** Names are in lower case. */
  readonly headers: ReadonlyMap<string, string>;
  /** The announced length of the body, or Infinity. */
  readonly bodyBytes: number;
  /** Yields the body, which can be read once. It throws if the client leaves or stalls before the end. */
  body(): AsyncGenerator<Uint8Array, void, undefined>;
  /** Reads a body of JSON without NUL characters. @throws OperatingError EINVAL, E2BIG */
  json<Schema extends v.GenericSchema>(schema: Schema): Promise<v.InferOutput<Schema>>;
  /**
   * Marks the request to be recorded in the audit log, with its outcome, before it is answered. The details must hold
   * no secret.
   */
  audit(operation: string, details: Readonly<Record<string, unknown>>): void;
}

/** A file to send. */
export interface ServedFile {
  /** The name under which the browser saves it, which also decides its type. */
  readonly name: string;
  readonly size: number;
  /** The content can be read only as a whole, so the server ignores a range. */
  readonly isSequential?: true;
  /** The server is done with a piece before it asks for the next. */
  read(start: number, end: number): AsyncGenerator<Uint8Array, void, undefined>;
  /** The server calls this once, with any outcome. */
  close(): Promise<void>;
}

export type ConsoleAnswer = { readonly json: unknown } | { readonly content: ServedFile };

export interface ConsoleRoute {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE';
  /** The exact path, such as /api/files/list. Arguments are in the query or the body. */
  readonly path: string;
  readonly access: ConsoleRole;
  /** The route only reads content, so a ticket in the URL may replace the token. */
  readonly content?: true;
  /** The route works on a tree, so in a cluster the leader of the chosen partition runs it. */
  readonly ofPartition?: true;
  /** @throws OperatingError, whose code, message and hint the browser receives */
  run(call: ConsoleCall): Promise<ConsoleAnswer>;
}
