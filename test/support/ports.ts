/** Finds ports for servers that a test starts later, or starts again. */
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type ListenOptions, type Server } from 'node:net';

/** These lie below the range from which the kernel picks, so no outgoing connection can take one meanwhile. */
const FIRST_PORT = 11_000;
const END_PORT = 20_000;
const ATTEMPTS_MAX = 100;

async function tryToListen(options: ListenOptions): Promise<Server | undefined> {
  const server = createServer().listen(options).unref();
  try {
    await once(server, 'listening');
    return server;
  } catch {
    return undefined;
  }
}

/** Returns a free port of the loopback address. No other test gets it until this process ends. */
export async function freePort(): Promise<number> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const port = randomInt(FIRST_PORT, END_PORT);
    const reservation = await tryToListen({ path: `\0ostraka-test-port-${port}` });
    if (reservation === undefined) continue;
    const trial = await tryToListen({ host: '127.0.0.1', port });
    if (trial === undefined) continue;
    await once(trial.close(), 'close');
    return port;
  }
  throw new Error('no free port was found');
}
