/** Tests the limits on requests in flight and on their rate, the budget for failures, and the queues. */
import t from 'tap';
import { KiB, MiB } from '../../../../src/base/limits.js';
import { noRefusals, resolveLimits, type GivenLimits } from '../../../../src/frontend/s3/api/load.js';
import { ANONYMOUS, RequestAdmission } from '../../../../src/frontend/s3/overload/admission.js';
import { FAILURE_BURST_MS, Failures } from '../../../../src/frontend/s3/overload/failures.js';
import * as limits from '../../../../src/frontend/s3/overload/limits.js';
import { ownDueTimes, ownTables } from '../../../../src/frontend/s3/overload/own-tables.js';
import { RateLimiter } from '../../../../src/frontend/s3/overload/rate.js';
import { Scheduler } from '../../../../src/frontend/s3/overload/scheduler.js';
import { Slots } from '../../../../src/frontend/s3/overload/slots.js';
import { S3Error } from '../../../../src/frontend/s3/protocol/errors.js';
import { TIMEOUT_CHECK_MS } from '../../../../src/frontend/s3/protocol/limits.js';
import { ManualClock, settle } from '../../../data/disk/manual-clock.js';
import { ServerRig, until, type RawConnection } from '../server-rig.js';
import { GatedRig, outcomeOf } from './gated-rig.js';

const { FAILURE_DELAY_MS_MAX, STARTS_PER_TICK } = limits;

t.test('each limit refuses its own requests only', async (t) => {
  type Caller = readonly [address: string, key: string];
  const cases: readonly (readonly [
    scope: '' | 'address_' | 'key_' | 'anonymous_',
    used: Caller[],
    refused: Caller,
    spared?: Caller,
  ])[] = [
    [
      '',
      [
        ['a', 'k'],
        ['b', ANONYMOUS],
      ],
      ['c', 'l'],
    ],
    [
      'address_',
      [
        ['a', 'k'],
        ['a', 'l'],
      ],
      ['a', 'm'],
      ['b', 'k'],
    ],
    [
      'address_',
      [
        ['a', ANONYMOUS],
        ['a', ANONYMOUS],
      ],
      ['a', ANONYMOUS],
      ['a', 'k'],
    ],
    [
      'key_',
      [
        ['a', 'k'],
        ['b', 'k'],
      ],
      ['c', 'k'],
      ['a', 'l'],
    ],
    [
      'anonymous_',
      [
        ['a', ANONYMOUS],
        ['b', ANONYMOUS],
      ],
      ['c', ANONYMOUS],
      ['a', 'k'],
    ],
  ];
  for (const kind of ['requests', 'rate'] as const) {
    for (const [scope, used, refused, spared] of cases) {
      const name = `${scope}${kind}` as const;
      const clock = new ManualClock();
      const refusals = noRefusals();
      const admission = new RequestAdmission({ ...resolveLimits(), [name]: 2 }, ownTables(refusals), clock);
      for (const caller of used) admission.enter(...caller);
      t.throws(() => admission.enter(...refused), { message: /request rate/ }, name);
      if (spared !== undefined) admission.enter(...spared);
      if (kind === 'rate') await clock.advance(500);
      else admission.leave(...(used[0] ?? refused));
      admission.enter(...refused);
      t.throws(() => admission.enter(...refused), { message: /request rate/ }, 'there was room for one');
      t.strictSame(refusals, { ...noRefusals(), [name]: 2 });
    }
  }
});

t.test('shares follow their totals, and the table of rates is bounded', async (t) => {
  const given: GivenLimits = { requests: 12, address_requests: 3 };
  t.match(resolveLimits(given), { ...given, key_requests: 8, anonymous_requests: 2 });
  const rate = new RateLimiter(1, 1000, ownDueTimes());
  for (let name = 0; name <= limits.RATES_KEPT; name++) rate.spend(String(name), 0);
  t.strictSame([rate.waitMs('0', 0), rate.waitMs('1', 0)], [0, 1000]);
  t.notMatch(new S3Error('AccessDenied').stack, /\n +at /, 'a refusal has no stack trace');
  t.match(new S3Error('InternalError').stack, /\n +at /);
});

t.test('failures have a total budget, and delay the handshakes of their address only', async (t) => {
  const refusals = noRefusals();
  const failures = new Failures(
    resolveLimits({ failures: 2, address_failures: 1 }),
    ownTables(refusals),
    new ManualClock(),
  );
  const delays = Array.from('aaaaabbbbbcc', (address) => failures.count(address));
  t.strictSame([delays.slice(9), refusals.failures], [[0, 500, 1000], 2]);
  failures.count('a', 5);
  t.strictSame([failures.handshakeDelayMs('a'), failures.handshakeDelayMs('c')], [limits.HANDSHAKE_DELAY_MS_MAX, 0]);
});

t.test('a busy key gets only its part of each tick', async (t) => {
  const ticks: (() => void)[] = [];
  const scheduler = new Scheduler({ yield: () => new Promise((tick) => ticks.push(tick)) });
  let started = '';
  for (const key of `${'a'.repeat(100)}bb`) void Promise.resolve(scheduler.take(key)).then(() => (started += key));
  await settle();
  t.equal(started, 'a'.repeat(STARTS_PER_TICK));
  ticks.shift()?.();
  await settle();
  t.equal(started.slice(STARTS_PER_TICK), 'abab'.padEnd(STARTS_PER_TICK, 'a'));
  for (; ticks.length > 0; await settle()) ticks.shift()?.();
  t.equal(started.length, 102);
});

t.test('a key leaves slots to the others', async (t) => {
  const slots = new Slots(16, 3 / 4);
  let granted = '';
  const cancelled = (): void => void (granted += '!');
  for (const key of 'a'.repeat(20) + 'b'.repeat(20) + 'cc') slots.request(key, () => (granted += key));
  slots.request('d', cancelled);
  slots.cancel('d', cancelled);
  t.equal(granted, `${'a'.repeat(12)}bbbc`);
  granted = '';
  for (let count = 0; count < 4; count++) slots.release('a');
  t.equal(granted, 'cbb', 'slots pass from the key with the most to those with few');
});

t.test('overload is answered before the body', async (t) => {
  const gated = await GatedRig.open(t, { limits: { key_requests: 2, key_rate: 3 } });
  const { rig } = gated;
  const stranger = await gated.connect();
  for (let count = 0; count < 5; count++) {
    t.equal(await gated.ask(stranger, rig.head('GET', '/b/k', {}, 'wrong')), 'SignatureDoesNotMatch');
  }
  const held = [await gated.hold(), await gated.hold('127.0.0.2')];
  const raw = await gated.connect();
  t.equal(await gated.ask(raw, rig.head('PUT', '/b/k', { 'content-length': '5', expect: '100-continue' })), 'SlowDown');
  t.match(raw.text, /^HTTP\/1.1 503 [^]*Retry-After: 1\r\n/);
  gated.release();
  t.strictSame(
    await Promise.all(held.map(outcomeOf)),
    ['200', '200'],
    "a stranger has not used up the key's allowance",
  );
  await until(() => rig.server.load.requests === 0);
  t.strictSame([await gated.ask(stranger), await gated.ask(stranger)], ['200', 'SlowDown']);
  t.strictSame([gated.clients.length, gated.refusals], [3, { key_requests: 1, key_rate: 1 }]);
});

t.test('listings wait for a slot', async (t) => {
  const gated = await GatedRig.open(t);
  const { rig } = gated;
  const share = limits.DOCUMENTS_MAX * limits.DOCUMENTS_KEY_SHARE;
  const list = async (): Promise<RawConnection> => {
    const raw = await rig.connect();
    const before = rig.server.load.requests;
    raw.socket.write(rig.head('GET', '/b', { 'x-gate': '1' }));
    await until(() => rig.server.load.requests > before);
    return raw;
  };
  for (let count = 0; count < share; count++) await list();
  const late = await list();
  t.equal(await gated.ask(await rig.connect()), '200', 'other requests do not wait');
  t.equal(gated.waiting, share);
  await rig.clock.advance(limits.QUEUE_MS + TIMEOUT_CHECK_MS);
  t.equal(await outcomeOf(late), 'SlowDown');
  const next = await list();
  gated.release();
  await until(() => gated.waiting === 1);
  gated.release();
  t.equal(await outcomeOf(next), '200');
  const admission = new RequestAdmission(resolveLimits(), ownTables(), rig.clock);
  const slots = (method: string, key: string, name: string, bytes: number): unknown =>
    admission.slotsFor({ method, key, query: new Map([[name, '']]) }, bytes);
  const documents = slots('GET', '', '', 0);
  const uploads = slots('PUT', 'k', '', Infinity);
  t.ok(uploads !== undefined && uploads !== documents && slots('PUT', 'k', 'uploadId', MiB) === uploads);
  t.ok(
    [slots('POST', '', 'delete', 1), slots('PUT', 'k', 'tagging', MiB), slots('POST', 'k', 'uploadId', MiB)].every(
      (each) => each === documents,
    ),
  );
  t.equal(slots('PUT', 'k', '', 4 * KiB), undefined);
});

t.test('failures beyond the budget are answered late, and lock no client out', async (t) => {
  const gated = await GatedRig.open(t, { limits: { address_failures: 1 } });
  const { rig } = gated;
  const bad = rig.head('GET', '/b/k', {}, 'wrong');
  const first = await gated.connect();
  for (let count = 0; count < FAILURE_BURST_MS / 1000; count++) {
    t.equal(await gated.ask(first, bad), 'SignatureDoesNotMatch');
  }
  const pipelined = Buffer.concat([...new Array<Buffer>(100).fill(bad), rig.head('GET', '/b/k')]);
  const requests = [bad, pipelined, 'not HTTP\r\n', ...new Array<Buffer>(FAILURE_DELAY_MS_MAX / 1000 - 3).fill(bad)];
  const flood: RawConnection[] = [];
  for (const request of requests) {
    flood.push(await rig.connect());
    flood.at(-1)?.socket.write(request);
    await until(() => gated.refusals.address_failures === flood.length);
  }
  t.equal(await gated.ask(await rig.connect()), '200', 'a new connection from the same address');
  t.equal(
    await gated.ask(await rig.connect('127.0.0.2'), bad),
    'SignatureDoesNotMatch',
    'a failure from another address',
  );
  t.strictSame(flood.map(({ text }) => text).join(''), '');
  const outcomes = [];
  for (const [at, raw] of flood.entries()) {
    await rig.clock.advance(1000);
    await raw.closed;
    t.equal(flood[at + 1]?.text ?? '', '');
    outcomes.push(...Array.from(raw.text.matchAll(/<Code>(\w+)/g), ([, code]) => code));
  }
  const mismatches = (count: number): string[] => new Array<string>(count).fill('SignatureDoesNotMatch');
  t.strictSame(outcomes, [...mismatches(2), 'BadRequest', ...mismatches(flood.length - 4), 'SlowDown']);
  t.equal(gated.clients.length, 1, 'nothing after a delayed failure has run');

  const sender = await rig.connect('127.0.0.3');
  sender.socket.write(
    Buffer.concat([rig.head('PUT', '/b/k', { 'content-length': String(100 * MiB) }, 'wrong'), Buffer.alloc(4 * MiB)]),
  );
  await sender.closed;
  t.ok((gated.refusals.address_failures ?? 0) > flood.length, 'a refused body is discarded only within the budget');
});

t.test('anonymous requests are failures only if they are refused', async (t) => {
  const rig = await ServerRig.open(t, { limits: { address_failures: 1 } }, ({ key }) => {
    throw new S3Error(key === 'missing' ? 'NoSuchKey' : 'AccessDenied');
  });
  const burst = FAILURE_BURST_MS / 1000;
  for (let count = 0; count < 2 * burst; count++) {
    t.equal((await rig.send('GET', '/b/missing')).outcome, 'NoSuchKey');
    t.equal((await rig.signed('GET', '/b/private')).outcome, 'AccessDenied');
  }
  for (let count = 0; count < burst; count++) t.equal((await rig.send('GET', '/b/private')).outcome, 'AccessDenied');
  const late = rig.send('GET', '/b/private');
  await until(() => rig.server.load.refusals.address_failures === 1);
  t.equal(rig.server.load.requests, 0, 'a delayed failure is not in flight');
  await rig.clock.advance(1000);
  t.equal((await late).outcome, 'AccessDenied');
});
