/**
 * Passes a connection's bytes to Node's HTTP server. Left to itself, Node reads the socket in C++, parses all requests
 * in 64 KiB at once, and does not reveal how much of a request it holds. A connection gets that fast path only if its
 * first bytes hold a verified request. Any other is parsed in small slices, which are charged to it, until it has one.
 */
import type { Buffer } from 'node:buffer';
import type { Server } from 'node:http';
import { must } from '../../../base/assert.js';
import { KiB } from '../../../base/limits.js';
import { HEADER_LINE_OVERHEAD_BYTES } from '../protocol/limits.js';
import type { HttpConnection } from './connection.js';

/**
 * The sizes of the slices in which an unverified connection's headers and body are parsed. A slice of headers holds at
 * most about 60 requests.
 */
const HEADER_SLICE_BYTES = 1 * KiB;
const BODY_SLICE_BYTES = 8 * KiB;

type Parse = (data: Buffer) => void;

const LINE_FEED = 0x0a;

function memoryOf(slice: Buffer): number {
  let bytes = slice.length;
  for (let at = slice.indexOf(LINE_FEED); at >= 0; at = slice.indexOf(LINE_FEED, at + 1)) {
    bytes += HEADER_LINE_OVERHEAD_BYTES;
  }
  return bytes;
}

const parses = ({ closed, inputIgnored }: HttpConnection): boolean => !closed && !inputIgnored;

/** Parses slices until the connection is verified or has to stop. Returns the rest. */
function parseUnverified(connection: HttpConnection, parse: Parse, data: Buffer): Buffer {
  let at = 0;
  // Node must get no data while it has paused the socket.
  while (at < data.length && !connection.verified && parses(connection) && !connection.socket.isPaused()) {
    const sliceBytes = connection.inStreamedBody ? BODY_SLICE_BYTES : HEADER_SLICE_BYTES;
    const slice = data.subarray(at, at + sliceBytes);
    at += sliceBytes;
    parse(slice);
    if (!connection.inStreamedBody) connection.charge(memoryOf(slice));
  }
  return at === 0 ? data : data.subarray(at);
}

function parseRest(connection: HttpConnection, parse: Parse, rest: Buffer): void {
  if (rest.length === 0 || !parses(connection)) return;
  if (connection.socket.isPaused()) connection.socket.unshift(rest);
  else parse(rest);
}

function begin(server: Server, connection: HttpConnection, first: Buffer): void {
  const { socket } = connection;
  server.emit('connection', socket);
  const parse = must(socket.listeners('data')[0], "Node's HTTP server listens for data") as Parse;
  const rest = parseUnverified(connection, parse, first);
  if (!parses(connection)) return;
  // Without a pending read, the stream would start one later, even if Node has paused the socket for a body that
  // nothing reads.
  if (connection.verified && !socket.isPaused()) {
    socket.read(0);
  }
  // A listener for data makes Node read the socket in JavaScript.
  else {
    socket
      .off('data', parse)
      .on('data', (data: Buffer) => parseRest(connection, parse, parseUnverified(connection, parse, data)));
  }
  parseRest(connection, parse, rest);
}

/** Gives the connection to `server` when its first bytes arrive. Until then it needs no parser. */
export function serveHttp(server: Server, connection: HttpConnection): void {
  const { socket } = connection;
  const close = (): void => connection.close();
  socket.on('error', close).on('end', close);
  socket.once('data', (first: Buffer) => {
    socket.off('end', close);
    begin(server, connection, first);
  });
}
