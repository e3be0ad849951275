/**
 * Tests the HTTP API's forms of requests, its long work, its limits on failures, and the operations that close its
 * server.
 */
import { gzipSync } from 'node:zlib';
import t from 'tap';
import * as v from 'valibot';
import { operation, type AdminOperation } from '../../../src/admin/api/operation.js';
import { OperationTable } from '../../../src/admin/api/table.js';
import { GATHERED_ITEMS_MAX } from '../../../src/admin/http/api-server.js';
import { AdminClient } from '../../../src/admin/http/client.js';
import { operations } from '../../../src/admin/operations.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { direntKey } from '../../../src/metadata/index/schema/tables.js';
import { ApiRig, CONSOLE, EVERYTHING } from './rig.js';

/** Each step has a thousand items. */
const countDown = operation({
  name: 'count-down',
  route: 'one',
  summary: 'Take steps',
  access: 'token',
  request: { left: v.number(), changes: v.boolean() },
  answer: v.object({ items: v.array(v.number()), left: v.number() }),
  changes: ({ changes }) => changes,
  steps: {
    verb: 'count-down',
    next: ({ left }, { changes }) => (left === 0 ? undefined : { left, changes }),
    join: (total, step) => ({ ...step, items: [...total.items, ...step.items] }),
  },
  audit: { fields: ['left'] },
  run: (_, { left }) => ({ items: Array<number>(1000).fill(left), left: left - 1 }),
});

const packed = (json: string): object => ({ contents: gzipSync(json).toString('base64') });

const rig = await ApiRig.create(t, { table: new OperationTable<AdminOperation>([...operations.all, countDown]) });
const token = await rig.token('all', { scope: EVERYTHING });
const client = rig.client(token);

t.test('a request that is not well formed is refused with its cause', async (t) => {
  const cases: [path: string, body: unknown, status: number, message: RegExp][] = [
    ['nothing', {}, 404, /no such operation/],
    ['user-create?name=a', undefined, 405, /with POST/],
    ['user-create?name=a', {}, 400, /none in the URL/],
    ['user-create', '[]', 400, /a JSON object/],
    ['user-create', '{', 400, /not valid JSON/],
    ['user-create', {}, 400, /"name": the field is missing/],
    ['user-create', { name: 'a', admn: true }, 400, /"admn": there is no such field/],
    ['user-create', { name: '\ud800' }, 400, /invalid Unicode/],
    ['user-create', { name: 'a'.repeat(1 << 20) }, 413, /at most/],
    ['replication-set', { bucket: 'b', rule: { target: 'far', Prefix: 'a' } }, 400, /Prefix/],
    ['user-show?name=%00', undefined, 400, /NUL/],
    ['user-show?name=123', undefined, 404, /"123"/],
    ['events?limit=many', undefined, 400, /"limit"/],
    ['lost-give-up', { files: [{ ino: 1, snapshot: Number.MAX_SAFE_INTEGER }] }, 400, /snapshot/],
    ['lock-tree', { cursor: [[1, Number.MAX_SAFE_INTEGER]], lock: {} }, 400, /cursor/],
    ['snapshot-hold', { name: 'a', until: Number.MAX_SAFE_INTEGER }, 400, /until/],
    ['du', { path: 'a'.repeat(900_000) }, 400, /^the request is not valid at "path".{1,1000}$/],
    ['user-show', { name: 'a'.repeat(900_000) }, 404, /^.{1,20000}$/],
    ['apply-config', packed('['.repeat(8e6)), 400, /more than 500000 items or 16 levels/],
    ['apply-config', packed(`[${'{},'.repeat(5e6)}{}]`), 400, /more than 500000 items/],
    ['job', { kind: 'scrub', action: 'start', options: { a: 'a'.repeat(9000) } }, 413, /too long/],
  ];
  for (const [path, body, status, message] of cases) {
    t.match(await rig.send(path, token, body), { status, body: { error: { message } } }, path.slice(0, 30));
  }
  t.equal((await rig.send('events?limit=1', token)).status, 200);
  await t.rejects(new AdminClient({ endpoint: rig.url, token, pool: 'other' }).call('sync', {}), {
    code: 'ENOENT',
    hint: rig.pool.name,
  });
});

t.test('a name that no key of the index can hold is bad input, and no fault of the program', async (t) => {
  t.throws(() => direntKey(1, 'a'.repeat(9000)), { code: 'ENAMETOOLONG' });
});

t.test('validation stops at the first wrong item', async (t) => {
  let examined = 0;
  const item = v.custom<string>(() => {
    examined++;
    return false;
  });
  const table = new OperationTable([{ name: 'list', route: 'one' as const, request: { items: v.array(item) } }]);
  t.throws(() => table.parse({ verb: 'list', items: Array<number>(1000).fill(1) }), /"items.0"/);
  t.equal(examined, 1);
});

t.test('what a token reads is recorded among the requests, where it displaces no administrative line', async (t) => {
  await rig.client(await rig.token('reader', { readOnly: true })).call('key-list', {});
  t.match(await rig.audited({ operation: 'key-list' }, 1), [
    { kind: 'authenticated', user: 'token:reader', result: 'ok' },
  ]);
});

t.test('long work is completed in one request, within a bound', async (t) => {
  t.match((await rig.send('count-down', token, { left: 3, changes: false })).body, {
    left: 0,
    items: { length: 3000 },
  });
  t.match(await rig.send('count-down', token, { left: 12, changes: false }), {
    status: 413,
    body: { error: { code: 'E2BIG' } },
  });
  t.match((await rig.send('count-down', token, { left: 12, changes: true })).body, {
    left: 0,
    items: { length: GATHERED_ITEMS_MAX },
  });
  t.match(await rig.audited({ operation: 'count-down' }, 2), {
    length: 2,
    0: { result: 'started' },
    1: { result: 'ok' },
  });
});

t.test('with the task header, long work is answered step by step', async (t) => {
  await client.call('bucket-create', { name: 'tree' });
  await client.call('snapshot-create', { name: 'first' });
  const task = { task: 'one' };
  const lock = { legalHold: true };
  const first = await client.call('lock-set', { path: '/', lock }, task);
  t.match(first, { changed: 1, cursor: [[1, 0]] });
  t.match(await client.call('lock-tree', { cursor: first.cursor, lock }, task), { changed: 1, cursor: { length: 0 } });
  t.match(await rig.audited({ operation: 'lock-set' }, 2), [
    { result: 'started' },
    { result: 'ok', details: { changed: 2 } },
  ]);
  t.match(await client.call('lock-set', { path: '/', lock: { legalHold: false } }), {
    changed: 2,
    cursor: { length: 0 },
  });

  t.match(await client.call('snapshot-list', {}, { task: 'two' }), { items: [{ name: 'first' }], done: true });
  await t.rejects(client.call('snapshot-more', {}, { task: 'two' }), { code: 'EINVAL' }, 'the last page ends the task');
});

t.test('a change cannot hide in the audit line of other long work', async (t) => {
  const task = { task: 'three' };
  const { cursor } = await client.call('lock-set', { path: '/', lock: { legalHold: true } }, task);
  await client.call('lock-tree', { cursor, lock: { retention: null, bypassGovernance: true } }, task);
  t.match(await rig.audited({ operation: 'lock-tree' }), [
    { user: 'token:all', details: { lock: { bypass_governance: true } } },
  ]);
});

t.test('failures from one address are delayed, also those of a valid token', async (t) => {
  const reader = await rig.token('limited', { readOnly: true });
  // The clock stands still, because the budget would otherwise refill as fast as a busy machine spends it.
  const running = { ...systemClock };
  const nowMs = systemClock.monotonicMs();
  t.teardown(() => void Object.assign(systemClock, running));
  Object.assign(systemClock, { monotonicMs: () => nowMs });
  for (const [address, secret] of Object.entries({ '192.0.2.1': 'wrong', '192.0.2.2': reader })) {
    const from = { 'x-forwarded-for': address };
    // A delayed answer ends its connection.
    const isDelayed = async (): Promise<boolean> =>
      (await rig.send('snapshot-schedule', secret, { counts: {} }, from)).headers.get('connection') === 'close';
    let rounds = 0;
    while (rounds < 20 && !(await Promise.all(Array.from({ length: 8 }, isDelayed))).includes(true)) rounds++;
    t.ok(rounds > 10 && rounds < 20, `after ${rounds * 8} failures`);
    t.equal((await rig.send('token-list', reader, undefined, from)).status, 200, 'a valid request is still served');
  }
});

t.test('an operation that closes the server is answered with 202', async (t) => {
  const changed = await rig.send('console', token, { settings: { ...CONSOLE, domains: ['a.example'] } });
  t.equal(changed.status, 200, 'a change of its settings lets the request finish');
  t.match(await rig.audited({ user: 'token:all', operation: 'console-enable' }), [{ result: 'ok' }]);
  rig.url = (await rig.socket.request({ verb: 'status' })).console?.url ?? '';
  t.equal(await rig.client(token).call('restart', { command: ['node', 'next.js'] }), null);
  t.same(rig.daemon.handedOver?.command, ['node', 'next.js']);
  await rig.stop();
  await rig.start();
  t.equal((await rig.send('stop', token, {})).status, 202);
  await rig.daemon.stopped;
  await t.rejects(rig.client(token).call('status', {}), { code: 'ENOTCONN' });
});
