/**
 * Frees the chunks of an HTTP body. Leaving them to the garbage collector would make V8 mark its whole heap after every
 * few megabytes.
 */
import type { Buffer } from 'node:buffer';
import { MessageChannel } from 'node:worker_threads';
import { KiB } from '../limits.js';

/** Memory that is transferred to a closed port is freed at once. */
const { port1: closedPort } = new MessageChannel();
closedPort.close();
/** A smaller buffer may be part of Node's shared pool. */
const FREED_BYTES_MIN = 16 * KiB;

/** The chunk may be empty afterwards. */
export function freeChunk({ buffer, length }: Buffer): void {
  if (length >= FREED_BYTES_MIN && length === buffer.byteLength) {
    closedPort.postMessage(undefined, [buffer as ArrayBuffer]);
  }
}
