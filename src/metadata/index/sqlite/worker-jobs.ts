/** The messages between the main thread and a replica thread, and the format in which log entries are passed. */
import type { ErrnoName } from '../../../base/errors.js';
import type { LogPoint } from '../../quorum/api/state-machine.js';
import { type SerialisedError } from '../../../base/serialised-error.js';

/** What a thread is started with. */
export interface ThreadData {
  /** The master key of an encrypted pool. */
  readonly master: Uint8Array | undefined;
}

/** A part of a file that the thread reads. */
export interface FilePiece {
  /** An absolute path. */
  readonly path: string;
  readonly offset: number;
  readonly bytes: number;
}

/** Entries that the thread reads from a voter's log (quorum/files/log-sequence.ts). */
export interface LogSequenceFiles {
  readonly pieces: readonly FilePiece[];
  /** The replica's points before and after these entries. */
  readonly from: LogPoint;
  readonly to: LogPoint;
}

/** Entries packed by `putEntry`, in shared memory. */
export interface PackedEntries {
  readonly memory: SharedArrayBuffer;
  readonly bytes: number;
}

/**
 * How far a verification has come: the number of rows up to and including a key, and the sum of their checksums
 * (verifications.ts).
 */
export interface VerificationTally {
  readonly through: Uint8Array;
  readonly rows: number;
  readonly sum: number;
}

/** The outcome of one step of a verification. */
export type VerifyStep =
  | { readonly state: 'more'; readonly tally: VerificationTally; readonly bytes: number }
  | { readonly state: 'intact' }
  | { readonly state: 'damaged'; readonly damage: string };

export type ReplicaUse = 'working' | 'durable';

/** One request. A thread serves all replicas, one request at a time, and keeps the last file open. */
export type ReplicaJob =
  /**
   * Opens a durable replica, or creates one. Verifies it if it is small or `suspect`. Answers with its point, or
   * undefined if damaged.
   */
  | { readonly kind: 'open'; readonly path: string; readonly create: boolean; readonly suspect: boolean }
  /** Applies entries to a durable replica in one transaction. */
  | {
      readonly kind: 'apply';
      readonly path: string;
      readonly run: LogSequenceFiles;
      readonly tallies: readonly VerificationTally[];
    }
  /** Verifies the next rows. A durable replica must be at the point `at`. */
  | {
      readonly kind: 'verify';
      readonly path: string;
      readonly use: ReplicaUse;
      readonly tally: VerificationTally;
      readonly at?: LogPoint;
    }
  /** Returns unused pages to the file system. Answers whether another call would return more. */
  | { readonly kind: 'shrink'; readonly path: string; readonly use: ReplicaUse; readonly rewrites?: boolean }
  /** Closes the file, so that it can be removed or replaced. Without a path, it closes whichever file is open. */
  | { readonly kind: 'close'; readonly path?: string }
  /** Releases the memory of the last batch. */
  | { readonly kind: 'rest' }
  /** Fixes the state of a file that the next `copy` gets. */
  | { readonly kind: 'pin'; readonly path: string }
  /**
   * Copies a replica's file and verifies the copy's rows; `pages`: its page structure too, whatever its size. Answers
   * with its point.
   */
  | { readonly kind: 'copy'; readonly from: string; readonly to: string; readonly pages: boolean }
  /**
   * Checks a working replica that an earlier process left, and verifies it if it is small or `verifyAll` is set.
   * Answers with its point, or undefined if it is damaged.
   */
  | { readonly kind: 'check'; readonly path: string; readonly verifyAll: boolean }
  /** Opens a working replica's file for writing; `create`: an empty one. Answers with its point. */
  | { readonly kind: 'stand'; readonly path: string; readonly create: boolean }
  /**
   * Writes rows of a working replica in one transaction that brings it to `point`. Answers with the bytes of its
   * write-ahead file.
   */
  | {
      readonly kind: 'write';
      readonly path: string;
      readonly entries: PackedEntries;
      readonly point: LogPoint;
      readonly tallies: readonly VerificationTally[];
    };

/** The result of each kind of job. */
export interface JobAnswers {
  open: LogPoint | undefined;
  apply: { readonly tallies: readonly VerificationTally[] };
  verify: VerifyStep;
  shrink: boolean;
  close: undefined;
  rest: undefined;
  pin: undefined;
  copy: LogPoint;
  check: LogPoint | undefined;
  stand: LogPoint;
  write: { readonly walBytes: number; readonly tallies: readonly VerificationTally[] };
}

/** A job as it is posted to the thread. */
export interface ReplicaJobRequest {
  readonly id: number;
  readonly job: ReplicaJob;
}

/**
 * A job's error, in a form that can be posted. `damaged` names the untrusted file: the replica's own, a copy's source,
 * or the log.
 */
export interface JobFailure extends SerialisedError {
  readonly code: ErrnoName;
  readonly damaged: 'none' | 'own' | 'source' | 'log';
  /** True for a programmer error, which ends the process. */
  readonly bug: boolean;
}

/** The thread's reply. `alive` signals that the job is still making progress. */
export type ReplicaJobReply =
  | { readonly id: number; readonly type: 'alive' }
  | { readonly id: number; readonly type: 'done'; readonly answer: unknown }
  | { readonly id: number; readonly type: 'failed'; readonly failure: JobFailure };

/**
 * Each packed entry begins with its position (f64) and its payload's length (u32), little endian.
 * native/io/rows/batch.cc reads them.
 */
export const ENTRY_HEADER_BYTES = 12;

/** Packs an entry at offset `at`, and returns the offset of its end. */
export function putEntry(packed: Buffer, at: number, position: number, payload: Uint8Array): number {
  packed.writeDoubleLE(position, at);
  packed.writeUInt32LE(payload.length, at + 8);
  const start = at + ENTRY_HEADER_BYTES;
  // Not `set`, which copies into shared memory byte by byte.
  packed.fill(payload, start, start + payload.length);
  return start + payload.length;
}

/** Copies a point for posting. Its chain may be a view into a large buffer, all of which would otherwise be cloned. */
export function cloneLogPoint({ position, epoch, chain }: LogPoint): LogPoint {
  return { position, epoch, chain: Uint8Array.from(chain) };
}
