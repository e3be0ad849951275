/** Copies one direction of a stream between two sockets. Unlike `pipe`, it joins small chunks and leaves no garbage. */
import type { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { ChunkQueue, freePiece } from '../../base/data/chunk-queue.js';

/** The listener stops reading one side of a stream while the other has not taken this much. */
const RELAY_BYTES_MAX = 256 * 1024;

/** Ends `to` after the last byte of `from`. What arrives once `to` has closed is dropped. */
export function relay(from: Socket, to: Socket): void {
  const write = (piece: Buffer): void => {
    to.write(piece, (error) => {
      if (!error && !to.destroyed) freePiece(piece);
      if (to.writableLength <= RELAY_BYTES_MAX) from.resume();
    });
  };
  const flush = (): void => {
    if (!to.writable) return queue.clear();
    for (let piece = queue.shift(); piece !== undefined; piece = queue.shift()) write(piece);
    if (to.writableLength > RELAY_BYTES_MAX) from.pause();
  };
  const queue = new ChunkQueue(flush);
  const end = (): void => {
    flush();
    to.end();
  };
  from.on('end', end).on('close', end);
  from.on('data', (chunk: Buffer) => queue.push(chunk)).resume();
  to.on('close', () => from.resume());
  if (from.readableEnded) end();
}
