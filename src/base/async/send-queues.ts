/**
 * Reads how many bytes of each TCP connection its peer has not acknowledged. A socket's buffer takes megabytes at once,
 * so this is the only sign that an upload still moves over a slow link. Node has no call for it.
 */
import { readFile } from 'node:fs/promises';
import type { Socket } from 'node:net';
import { orElse } from '../errors.js';
import type { Clock } from './clock.js';

/** The kernel's table of connections is read at most this often. */
const SEND_QUEUES_AGE_MS = 200;

/** The local port, the remote port and the send queue of an established connection, in hexadecimal. */
const CONNECTION = /^ *\d+: \w+:(\w{4}) \w+:(\w{4}) 01 (\w+):/gm;

let latest: { readonly atMs: number; readonly queues: Promise<ReadonlyMap<string, number>> } | undefined;

async function readQueues(): Promise<Map<string, number>> {
  const tables = await Promise.all(
    ['tcp', 'tcp6'].map((name) => readFile(`/proc/self/net/${name}`, 'latin1').catch(orElse(''))),
  );
  const queues = new Map<string, number>();
  for (const [, local = '', remote = '', bytes = ''] of tables.join('').matchAll(CONNECTION)) {
    queues.set(`${parseInt(local, 16)} ${parseInt(remote, 16)}`, parseInt(bytes, 16));
  }
  return queues;
}

/**
 * Resolves with the number of bytes that the socket's peer has not acknowledged. Resolves with undefined if the kernel
 * does not list the connection.
 */
export async function unacknowledgedBytes(
  { localPort, remotePort }: Socket,
  clock: Clock,
): Promise<number | undefined> {
  const atMs = clock.monotonicMs();
  if (latest === undefined || atMs - latest.atMs > SEND_QUEUES_AGE_MS) latest = { atMs, queues: readQueues() };
  return (await latest.queues).get(`${localPort ?? 0} ${remotePort ?? 0}`);
}
