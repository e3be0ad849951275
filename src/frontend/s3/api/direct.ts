/**
 * What lets an operation leave a large body to the node that has received the request. ../direct/README.md describes
 * the design.
 */
import type { Duplex } from 'node:stream';

/** The version of the protocol of direct transfers. A router offers it, and a leader with another ignores the offer. */
export const DIRECT_VERSION = 1;

/** The state of the signatures of an `aws-chunked` body before its first chunk. */
export type ChunkSigning = readonly [key: Buffer, timeAndScope: string, seed: string];

/** The way to the transfer worker of the router's node. A request can use it once. */
export interface Tunnel {
  /** The stream closes if the worker is gone or silent, and must be left alone once `work` has ended. */
  use<T>(work: (stream: Duplex) => Promise<T>): Promise<T>;
  /** Sets the bytes of the body that the worker has received or sent so far. */
  progress(bytes: number): void;
}

/** A router's offer to have its own node move a request's content to or from the stores, past the leader. */
export interface DirectOffer {
  readonly tunnel: Tunnel;
  readonly signing: ChunkSigning | undefined;
}
