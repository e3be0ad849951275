/** Tests that the limits count the workers together. Two workers of this process share one buffer. */
import { Socket } from 'node:net';
import t from 'tap';
import { resolveLimits, type GivenLimits } from '../../../../src/frontend/s3/api/load.js';
import { Connections, NEWCOMERS_MIN } from '../../../../src/frontend/s3/http/connections.js';
import { RequestAdmission, ANONYMOUS, BURST_MS } from '../../../../src/frontend/s3/overload/admission.js';
import { FAILURE_BURST_MS } from '../../../../src/frontend/s3/overload/failures.js';
import { SharedTables, sharedTablesBytes, WorkerTables } from '../../../../src/frontend/s3/overload/shared-tables.js';
import { TIMEOUT_CHECK_MS } from '../../../../src/frontend/s3/protocol/limits.js';
import { ManualClock } from '../../../data/disk/manual-clock.js';

function server(given: GivenLimits) {
  const memory = new ArrayBuffer(sharedTablesBytes(2));
  const clock = new ManualClock();
  const limits = resolveLimits(given);
  const start = (number: number) => {
    const tables = new WorkerTables(memory, 2, number);
    const admission = new RequestAdmission(limits, tables, clock);
    const connections = new Connections(clock, limits, tables);
    const connect = (group: string) => connections.add(new Socket(), { address: '::1', group, isProxy: false });
    return { tables, admission, connections, connect };
  };
  return { daemon: new SharedTables(memory, 2), clock, start, a: start(0), b: start(1) };
}

const SLOW_DOWN = { message: /request rate/ };

t.test('requests in flight', async (t) => {
  const cases = [
    ['requests', ['x', 'k1'], ['y', 'k2'], ['z', 'k3']],
    ['address_requests', ['x', 'k1'], ['x', 'k2'], ['x', 'k3']],
    ['key_requests', ['x', 'k'], ['y', 'k'], ['z', 'k']],
    ['anonymous_requests', ['x', ANONYMOUS], ['y', ANONYMOUS], ['z', ANONYMOUS]],
  ] as const;
  for (const [name, [x, first], [y, second], [z, third]] of cases) {
    const { daemon, start, a, b } = server({ [name]: 2 });
    a.admission.enter(x, first);
    b.admission.enter(y, second);
    for (const { admission } of [a, b]) t.throws(() => admission.enter(z, third), SLOW_DOWN, name);
    t.equal(daemon.total('requests'), 2);
    b.admission.leave(y, second);
    b.admission.enter(z, third);
    daemon.clear(0);
    start(0).admission.enter(x, first);
    t.strictSame(
      [daemon.total('requests'), daemon.allRefusals()[name]],
      [2, 2],
      'a dead worker keeps its refusals, and no request',
    );
  }
});

t.test('rates and failures', async (t) => {
  const { daemon, clock, a, b } = server({ key_rate: 2000 / BURST_MS, address_failures: 2000 / FAILURE_BURST_MS });
  for (const { admission } of [a, b]) admission.enter('x', 'key');
  for (const { admission } of [a, b]) t.throws(() => admission.enter('x', 'key'), SLOW_DOWN);
  a.admission.enter('x', 'other key');
  await clock.advance(BURST_MS / 2);
  b.admission.enter('x', 'key');
  t.throws(() => a.admission.enter('x', 'key'), SLOW_DOWN);
  const isDelayed = [a, b, a, b].map(({ admission }) => admission.failures.count('x') > 0);
  t.strictSame([isDelayed, a.admission.failures.count('y')], [[false, false, true, true], 0]);
  t.match(daemon.allRefusals(), { key_rate: 3, address_failures: 2 });
});

t.test('connections', async (t) => {
  const { daemon, a, b } = server({ connections: 3, address_connections: 2, key_connections: 1 });
  const first = a.connect('x');
  t.equal(a.tables.isLeastLoaded(), true, 'a worker that does not serve gets no connections');
  b.tables.serves = true;
  a.tables.serves = true;
  t.strictSame([a.tables.isLeastLoaded(), b.tables.isLeastLoaded()], [false, true]);
  const second = b.connect('x');
  t.strictSame(
    [first && a.connections.assign(first, 'key'), second && b.connections.assign(second, 'key')],
    [true, false],
  );
  t.strictSame([a.connect('x'), b.connect('x')], [undefined, undefined]);
  t.ok(a.connect('y'));
  t.equal(b.connect('z'), undefined);
  t.match(daemon.allRefusals(), { connections: 1, address_connections: 2, key_connections: 1 });
  daemon.clear(0);
  t.strictSame([daemon.total('connections'), second && b.connections.assign(second, 'key')], [1, true]);
  t.ok(b.connect('x'));
});

for (const limit of ['connections', 'address_connections'] as const) {
  t.test(`at the limit on ${limit}, the idle connection of another worker makes room`, async (t) => {
    const { daemon, clock, a, b } = server({ address_connections: 100, [limit]: 2 });
    const idle = a.connect('x');
    a.connect('x');
    t.notOk(b.connect('x'), 'new connections keep their places');
    if (idle !== undefined) a.connections.classify(Object.assign(idle, { verified: true }));
    t.ok(b.connect('x'));
    t.notOk(b.connect('x'), 'it makes room only once');
    await clock.advance(TIMEOUT_CHECK_MS);
    t.strictSame([daemon.total('connections'), b.connections.count], [2, 1]);
  });
}

t.test('a flood of new connections is recognised although the workers divide it', async (t) => {
  const { a, b } = server({ connections: NEWCOMERS_MIN });
  for (let count = 0; count < NEWCOMERS_MIN; count++) (count % 2 === 0 ? a : b).connect(`flood ${count}`);
  t.ok(a.connect('x'));
});
