/**
 * Keeps the connections to a source. They all read into one large buffer, out of which Node's HTTP parser copies at
 * once. By default each read allocates 64 KiB, which costs more than the rest of a download.
 */
import { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { assert } from '../../base/assert.js';
import { HttpClient } from '../../base/net/http.js';
import { READ_BYTES } from './limits.js';

const shared = Buffer.allocUnsafeSlow(READ_BYTES);

export function checkCopied(piece: Buffer): void {
  assert(piece.buffer !== shared.buffer, "Node's HTTP parser copies a body");
}

export function createClient(url: URL, ca: string | undefined): HttpClient {
  // Node calls it with the socket as `this`, and emits no data itself.
  function callback(this: Socket, bytes: number): boolean {
    this.emit('data', shared.subarray(0, bytes));
    return true;
  }
  return new HttpClient(url, { ca, onread: { buffer: shared, callback } });
}
