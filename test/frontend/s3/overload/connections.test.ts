/**
 * Tests the limits on connections, the order of eviction, the timeouts, and the bound on memory before authentication.
 */
import t from 'tap';
import { Socket } from 'node:net';
import { must } from '../../../../src/base/assert.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import { noRefusals, resolveLimits, type GivenLimits } from '../../../../src/frontend/s3/api/load.js';
import { FIRST_BYTE_MS, type HttpConnection, IDLE_MS } from '../../../../src/frontend/s3/http/connection.js';
import { Connections, NEWCOMER_MS, NEWCOMERS_MIN } from '../../../../src/frontend/s3/http/connections.js';
import { ownTables } from '../../../../src/frontend/s3/overload/own-tables.js';
import {
  HEADERS_MAX,
  HEADERS_MS,
  HEADER_LINE_OVERHEAD_BYTES,
  STALL_MS,
  TIMEOUTS_AT_A_TIME,
  TIMEOUTS_PAUSE_MS,
  TIMEOUT_CHECK_MS,
  TRANSFER_BYTES_PER_SECOND_MIN,
  UNVERIFIED_BYTES_MAX,
  UNVERIFIED_TLS_MAX,
} from '../../../../src/frontend/s3/protocol/limits.js';
import { ManualClock, settle } from '../../../data/disk/manual-clock.js';
import { until, type RawConnection } from '../server-rig.js';
import { GatedRig, outcomeOf } from './gated-rig.js';

/** On a loaded machine, bytes may reach the server only after the clock has moved. */
const LATE_MS = 6 * TIMEOUT_CHECK_MS;

/** A table of connections whose sockets are not connected. */
class Table {
  readonly clock = new ManualClock();
  readonly refusals = noRefusals();
  readonly connections: Connections;
  /** The names of the connections that were closed, in order. */
  readonly closed: string[] = [];
  readonly #open = new Map<string, Socket>();

  constructor(given: GivenLimits) {
    this.connections = new Connections(this.clock, resolveLimits(given), ownTables(this.refusals));
  }

  /** The first letter of the name is the address. */
  add(name: string, isProxy = false): HttpConnection | undefined {
    const socket = new Socket();
    this.#open.set(name, socket);
    const connection = this.connections.add(socket, { address: '::1', group: name.charAt(0), isProxy });
    for (const [other, { destroyed }] of this.#open) {
      if (destroyed) {
        this.#open.delete(other);
        this.closed.push(other);
      }
    }
    return connection;
  }

  /** Adds a connection with a verified request. */
  async verified(name: string, state: 'idle' | 'busy'): Promise<void> {
    const connection = this.add(name);
    const served = connection?.serve(undefined, async () => {
      connection.verify('key');
      if (state === 'busy') await new Promise(() => undefined);
    });
    if (state === 'idle') await served;
  }
}

t.test('the order of eviction', async (t) => {
  const table = new Table({ connections: 7, address_connections: 7, key_connections: 7 });
  await table.verified('a busy', 'busy');
  await table.verified('a idle', 'idle');
  for (const name of ['b1', 'c1', 'c2', 'c3', 'b2']) table.add(name);
  await table.clock.advance(NEWCOMER_MS);
  for (let count = 1; count <= 7; count++) table.add(`d${count}`);
  t.strictSame(
    table.closed,
    ['c1', 'b1', 'c2', 'b2', 'c3', 'a idle', 'd7'],
    'the last is refused, since the other newcomers need their time',
  );
  t.strictSame([table.connections.count, table.refusals.connections], [7, 7]);
});

t.test('a flood of new connections replaces its own oldest', async (t) => {
  const table = new Table({ connections: NEWCOMERS_MIN + 2, address_connections: 1000 });
  await table.verified('a idle', 'idle');
  table.add('b');
  await table.clock.advance(NEWCOMER_MS);
  for (let count = 0; count < NEWCOMERS_MIN + 3; count++) table.add(`a${count}`);
  t.strictSame(table.closed, ['a0', 'a1', 'a2']);
});

t.test('an address at its limit makes room among its own, and a proxy has no such limit', async (t) => {
  const table = new Table({ address_connections: 2 });
  for (const name of ['b1', 'a1']) table.add(name);
  await table.verified('a busy', 'busy');
  for (const name of ['p1', 'p2', 'p3']) table.add(name, true);
  await table.clock.advance(NEWCOMER_MS);
  for (const name of ['a2', 'a3']) table.add(name);
  t.strictSame([table.closed, table.refusals.address_connections], [['a1', 'a3'], 2]);
});

t.test('connections that time out are closed more slowly while new ones arrive', async (t) => {
  const table = new Table({});
  for (let count = 0; count < 100; count++) table.add(`a${count}`);
  await table.clock.advance(FIRST_BYTE_MS + TIMEOUT_CHECK_MS);
  const closed = [table.refusals.timeout];
  for (const arrives of [false, true]) {
    if (arrives) table.add('b');
    await table.clock.advance(TIMEOUTS_PAUSE_MS);
    closed.push(table.refusals.timeout);
  }
  t.strictSame(closed, [TIMEOUTS_AT_A_TIME, 2 * TIMEOUTS_AT_A_TIME, 2 * TIMEOUTS_AT_A_TIME + 1]);
});

t.test('only so many unverified connections have TLS state', async (t) => {
  const { connections, refusals } = new Table({});
  const sockets = Array.from({ length: UNVERIFIED_TLS_MAX + 2 }, () => new Socket());
  for (const [at, socket] of sockets.entries()) {
    const connection = connections.add(socket, { address: '::1', group: 'a', isProxy: false });
    if (connection !== undefined) connections.beginTls(connection);
    if (at === 0) connection?.verify('key');
  }
  t.strictSame([sockets.findIndex(({ destroyed }) => destroyed), refusals.memory], [1, 1]);
});

t.test("a form's fields are charged even if earlier requests were verified, as on a proxy's connection", async (t) => {
  const table = new Table({});
  const connection = must(table.add('p', true), 'there is room');
  await connection.serve(undefined, async () => {
    connection.charge(UNVERIFIED_BYTES_MAX);
    connection.verify('key');
  });
  t.equal(connection.unverifiedBytes, 0);
  await connection.serve(undefined, async () => connection.charge(UNVERIFIED_BYTES_MAX + 1));
  t.ok(connection.closed);
});

t.test('through the server', async (t) => {
  const gated = await GatedRig.open(t, { limits: { key_connections: 2 } });
  const { rig } = gated;
  const closeAll = async (...all: RawConnection[]): Promise<void> => {
    for (const { socket } of all) socket.destroy();
    await until(() => rig.server.load.connections === 0);
  };
  /** Returns the time until the server has no connection. `step` runs before each check of the timeouts. */
  const lifeMs = async (step = (): unknown => undefined): Promise<number> => {
    let passedMs = 0;
    for (; rig.server.load.connections > 0 && passedMs < 2 * IDLE_MS; passedMs += TIMEOUT_CHECK_MS) {
      step();
      await rig.clock.advance(TIMEOUT_CHECK_MS);
    }
    return passedMs - TIMEOUT_CHECK_MS;
  };

  await t.test("a key's surplus connection serves its request and closes", async (t) => {
    const all = [await gated.connect(), await gated.connect(), await gated.connect()];
    for (const raw of all) t.equal(await gated.ask(raw), '200');
    t.strictSame(
      all.map(({ text }) => text.includes('Connection: close')),
      [false, false, true],
    );
    await closeAll(...all);
  });

  await t.test('silence, idleness and slow headers', async (t) => {
    await gated.connect();
    t.equal(await lifeMs(), FIRST_BYTE_MS);
    await gated.ask(await gated.connect());
    t.equal(await lifeMs(), IDLE_MS);
    for (const verified of [false, true]) {
      const raw = await gated.connect();
      if (verified) await gated.ask(raw);
      raw.socket.setNoDelay().write('GET /');
      const livedMs = await lifeMs(() => raw.socket.write('x'));
      t.ok(
        livedMs >= HEADERS_MS && livedMs < HEADERS_MS + LATE_MS,
        `${verified ? 'a later' : 'the first'} request: ${livedMs} ms`,
      );
    }
    t.equal(gated.refusals.timeout, 4);
  });

  await t.test('a body below the minimum rate', async (t) => {
    const raw = await gated.connect();
    raw.socket.setNoDelay().write(rig.head('PUT', '/b/k', { 'content-length': '1000' }));
    await until(() => rig.server.load.requests === 1);
    t.ok((await lifeMs(() => raw.socket.write('x'))) <= STALL_MS + LATE_MS);
    t.equal(await outcomeOf(raw), 'RequestTimeout');
  });

  await t.test("a form's fields have a deadline at any rate", async (t) => {
    const raw = await gated.connect();
    const head =
      'POST /b HTTP/1.1\r\nHost: h\r\nContent-Type: multipart/form-data; boundary=B\r\nContent-Length: 99999\r\nExpect: 100-continue';
    raw.socket.setNoDelay().write(`${head}\r\n\r\n`);
    await raw.receive(/100 Continue/);
    raw.socket.write('--B\r\nContent-Disposition: form-data; name="a"\r\n\r\n');
    const perCheck = (TRANSFER_BYTES_PER_SECOND_MIN * TIMEOUT_CHECK_MS) / 1000;
    t.ok((await lifeMs(() => raw.socket.write('x'.repeat(perCheck)))) <= HEADERS_MS + LATE_MS);
    t.equal(await outcomeOf(raw), 'RequestTimeout');
  });

  await t.test('a body that nothing reads stays in the kernel', async (t) => {
    const padding = ['', 'x'.repeat(8 * KiB)];
    for (const [at, pad] of padding.entries()) {
      const raw = await gated.connect();
      const head = rig.head('PUT', '/b/k', { 'content-length': String(32 * MiB), 'x-gate': '1', pad: `x${pad}` });
      // The second request's first bytes arrive alone, so its connection does not take the fast path.
      raw.socket.setNoDelay().write(head.subarray(0, at));
      await settle();
      raw.socket.write(Buffer.concat([head.subarray(at), Buffer.alloc(32 * MiB)]));
      await until(() => gated.waiting === 1);
      for (let round = 0; round < 20; round++) await settle();
      t.ok(raw.socket.writableLength > 0);
      gated.release();
      t.equal(await outcomeOf(raw), '200');
      await closeAll(raw);
    }
  });

  await t.test('too many headers', async (t) => {
    const raw = await gated.connect();
    const request = (count: number): Buffer =>
      rig.head('GET', '/b/k', Object.fromEntries(Array.from({ length: count - 4 }, (_, at) => [`h${at}`, 'v'])));
    t.equal(await gated.ask(raw, request(HEADERS_MAX)), '200');
    for (const count of [HEADERS_MAX + 1, 2000]) {
      t.equal(await gated.ask(raw, request(count)), 'RequestHeaderSectionTooLarge');
    }
    await closeAll(raw);
  });

  await t.test('unfinished headers share a bounded memory, and short ones are spared', async (t) => {
    const short = await gated.connect();
    const request = rig.head('GET', '/b/k');
    short.socket.write(request.subarray(0, -2));
    // The headers stay just within the limits of one request.
    const lines = 250;
    const line = `a:${'b'.repeat(124)}\r\n`;
    const heldBytes = lines * (HEADER_LINE_OVERHEAD_BYTES + line.length) + 100;
    const fitting = Math.floor(UNVERIFIED_BYTES_MAX / heldBytes);
    const all: RawConnection[] = [];
    while (all.length < fitting + 3) {
      all.push(await rig.connect());
      all.at(-1)?.socket.write(`GET / HTTP/1.1\r\n${line.repeat(lines)}`);
    }
    await until(() => gated.refusals.memory === 3);
    t.equal(rig.server.load.connections, fitting + 1);
    t.equal(await gated.ask(short, '\r\n'), '200');
    await closeAll(short, ...all);
  });
});
