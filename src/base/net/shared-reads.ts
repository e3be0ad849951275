/**
 * Lets the connections of HTTP clients read into one large buffer, out of which Node's HTTP parser copies at once. By
 * default each read allocates 64 KiB, which costs more than the rest of a download.
 */
import { Buffer } from 'node:buffer';
import type { OnReadOpts, Socket } from 'node:net';
import { assert } from '../assert.js';

/** The most that one read of a connection takes. A connection holds about two such pieces. */
const READ_BYTES = 256 * 1024;

const shared = Buffer.allocUnsafeSlow(READ_BYTES);

/** Asserts that a piece of a body is a copy, and not a view of the shared buffer, which the next read overwrites. */
export function checkCopied(piece: Buffer): void {
  assert(piece.buffer !== shared.buffer, "Node's HTTP parser copies a body");
}

/** Node calls it with the socket as `this`, and emits no data itself. */
function callback(this: Socket, bytes: number): boolean {
  this.emit('data', shared.subarray(0, bytes));
  return true;
}

/** The `onread` option that makes a socket read into the shared buffer. */
export const SHARED_READS: OnReadOpts = { buffer: shared, callback };
