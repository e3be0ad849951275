/** Tries a TCP port of another machine. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { systemClock } from '../async/clock.js';
import { within } from '../async/waiting.js';
import { crashOnBug } from '../errors.js';

/**
 * Resolves with undefined if the port accepts a connection, and otherwise with the code of the failure, such as
 * ECONNREFUSED.
 */
export async function tryPort(host: string, port: number, limitMs: number): Promise<string | undefined> {
  const socket = connect({ host, port });
  const outcome = once(socket, 'connect').then(
    () => 'open',
    (thrown: unknown) => {
      crashOnBug(thrown);
      return (thrown as NodeJS.ErrnoException).code ?? 'EIO';
    },
  );
  const code = (await within(systemClock, limitMs, outcome)) ?? 'ETIMEDOUT';
  socket.destroy();
  return code === 'open' ? undefined : code;
}
