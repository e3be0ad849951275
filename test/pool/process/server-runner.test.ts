/** Tests when a change of the settings replaces a server, and what becomes of the old one. */
import t from 'tap';
import { OperatingError } from '../../../src/base/errors.js';
import type { Listening } from '../../../src/pool/config/s3-settings.js';
import { ServerRunner, type RunningServer, RETIRING_SERVERS_MAX } from '../../../src/pool/process/server-runner.js';

type Settings = Listening & { readonly rule?: string };

const FIRST: Settings = { host: '127.0.0.1', port: 1 };

/** A server with a transfer that never ends. */
class BusyServer implements RunningServer {
  readonly url = 'http://server';
  readonly ended: Promise<void>;
  state: 'serving' | 'retired' | 'closed' = 'serving';
  #markEnded: () => void = () => undefined;

  constructor(public settings: Settings) {
    this.ended = new Promise((resolve) => (this.#markEnded = resolve));
  }

  stopListening(): Promise<void> {
    return Promise.resolve();
  }

  async retire(): Promise<void> {
    this.state = 'retired';
  }

  async close(): Promise<void> {
    this.state = 'closed';
    this.#markEnded();
  }
}

async function start(): Promise<{ runner: ServerRunner<Settings, BusyServer>; servers: BusyServer[] }> {
  const servers: BusyServer[] = [];
  const runner = new ServerRunner<Settings, BusyServer>({
    name: 'S3',
    verb: 's3',
    log: () => undefined,
    settings: FIRST,
    read: async () => FIRST,
    store: async (settings) => {
      if (settings?.rule === 'unstored') throw new OperatingError('ENOSPC', 'the disk is full');
    },
    listen: async (settings) => {
      const server = new BusyServer(settings);
      servers.push(server);
      return server;
    },
    update: async (server, settings) => void (server.settings = settings),
  });
  await runner.start();
  return { runner, servers };
}

t.test('a rule changes in place, and changes back if it cannot be stored', async (t) => {
  const { runner, servers } = await start();
  await runner.configure({ ...FIRST, rule: 'strict' });
  await t.rejects(runner.configure({ ...FIRST, rule: 'unstored' }), { code: 'ENOSPC' });
  t.match(servers, { length: 1, 0: { state: 'serving', settings: { rule: 'strict' } } });
  t.equal(runner.settings?.rule, 'strict');
});

t.test('only so many replaced servers finish their transfers, and a stop closes them all', async (t) => {
  const { runner, servers } = await start();
  const states = (): string[] => servers.map(({ state }) => state);
  for (let port = 2; port <= RETIRING_SERVERS_MAX + 2; port++) await runner.configure({ ...FIRST, port });
  t.same(states(), ['closed', ...Array<string>(RETIRING_SERVERS_MAX).fill('retired'), 'serving']);
  t.equal(runner.retiring.length, RETIRING_SERVERS_MAX);
  await runner.stop();
  t.same(new Set(states()), new Set(['closed']));
});
