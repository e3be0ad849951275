/**
 * Tests the time-outs of a store's requests on a manual clock: what still moves is waited for, and what is dead is
 * noticed.
 */
import t from 'tap';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { asOperatingError } from '../../../../src/base/errors.js';
import { MiB } from '../../../../src/base/limits.js';
import { StoreError, type Transience } from '../../../../src/data/disk/s3/failures.js';
import { CONNECTIONS_MAX, TIMEOUT_MS } from '../../../../src/data/disk/s3/limits.js';
import { Requests, type Attempt, type RequestTransfer } from '../../../../src/data/disk/s3/requests.js';
import { ManualClock } from '../manual-clock.js';

const SHARD = { uploadBytes: 4 * MiB };

interface Call {
  attempts: number;
  outcome: string | undefined;
}

class Rig {
  readonly clock = new ManualClock();
  readonly requests: Requests;
  answersPings = true;

  constructor(test: { teardown(close: () => void): void }, timeoutMs = TIMEOUT_MS) {
    const ping = (signal: AbortSignal): Promise<void> =>
      this.answersPings
        ? this.clock.sleep(50)
        : new Promise((_, reject) => signal.addEventListener('abort', () => reject(new Error())));
    this.requests = new Requests({
      address: 's3://a',
      clock: this.clock,
      random: seededRandom(1),
      timeoutMs: () => timeoutMs,
      ping,
    });
    test.teardown(() => this.requests.close());
  }

  /** Starts a call whose attempts take `ms`, unless `attempt` says otherwise. */
  call(
    ms: number,
    transfer?: RequestTransfer,
    attempt?: (attempt: Attempt, count: number) => Promise<void> | undefined,
  ): Call {
    const call: Call = { attempts: 0, outcome: undefined };
    this.requests
      .run((each) => {
        if (attempt === undefined) return this.clock.sleep(ms);
        const earlierAttempts = call.attempts++;
        return attempt(each, earlierAttempts) ?? this.clock.sleep(ms);
      }, transfer)
      .then(
        () => (call.outcome = 'done'),
        (error: unknown) => (call.outcome = asOperatingError(error).message),
      );
    return call;
  }
}

const counted = (): undefined => undefined;
const failure = (transience: Transience): Promise<never> =>
  Promise.reject(new StoreError('EIO', transience, { disk: '', transience }));

await t.test('uploads that share a slow link are not repeated, and a listing does not wait for them', async (t) => {
  const rig = new Rig(t);
  const calls = [40_000, 60_000, 61_000, 62_000].map((ms) => rig.call(ms, SHARD, counted));
  await rig.clock.advance(63_000);
  t.same(calls, Array(4).fill({ attempts: 1, outcome: 'done' }));
  for (let count = 0; count <= CONNECTIONS_MAX; count++) rig.call(60_000, SHARD);
  const listing = rig.call(100);
  await rig.clock.advance(100);
  t.equal(listing.outcome, 'done');
});

await t.test('acknowledged bytes are progress, even if nothing else gets through', async (t) => {
  const rig = new Rig(t);
  rig.answersPings = false;
  const call = rig.call(100_000, { uploadBytes: MiB }, ({ watchQueue }) => {
    watchQueue(async () => MiB - rig.clock.monotonicMs());
    return undefined;
  });
  await rig.clock.advance(100_000);
  t.same(call, { attempts: 1, outcome: 'done' });
});

await t.test('a dead store fails after three time-outs, however much is in flight', async (t) => {
  for (const timeoutMs of [TIMEOUT_MS, 20_000]) {
    const rig = new Rig(t, timeoutMs);
    rig.answersPings = false;
    const calls = Array.from({ length: CONNECTIONS_MAX + 1 }, () => rig.call(Infinity, SHARD));
    await rig.clock.advance(3 * timeoutMs - 1);
    t.equal(calls[0]?.outcome, undefined);
    await rig.clock.advance(1);
    t.same(new Set(calls.map(({ outcome }) => outcome)), new Set(['the store did not answer in time']));
  }
});

await t.test('an upload that others have overtaken is repeated, and one that is never answered fails', async (t) => {
  const rig = new Rig(t);
  const lost = rig.call(10, SHARD, (_, count) => (count === 0 ? rig.clock.sleep(Infinity) : undefined));
  await rig.clock.advance(1);
  for (let count = 0; count < 4; count++) rig.call(10, SHARD);
  await rig.clock.advance(2 * TIMEOUT_MS);
  t.same(lost, { attempts: 2, outcome: 'done' });
  const swallowed = rig.call(Infinity, SHARD);
  await rig.clock.advance(30 * TIMEOUT_MS);
  t.match(swallowed.outcome, /answers other requests/);
});

await t.test('the time-out follows the latency of a distant store', async (t) => {
  const rig = new Rig(t);
  for (const attempts of [2, 1]) {
    const call = rig.call(5000, undefined, counted);
    await rig.clock.advance(9000);
    t.same(call, { attempts, outcome: 'done' });
  }
});

await t.test('a long upload is repeated after a failure, and throttling is borne longer than an outage', async (t) => {
  const rig = new Rig(t);
  const long = rig.call(10, SHARD, (_, count) =>
    count === 0 ? rig.clock.sleep(20_000).then(() => failure('failed')) : undefined,
  );
  const [throttled, unavailable] = (['throttled', 'unavailable'] as const).map((kind) =>
    rig.call(10, undefined, () => (rig.clock.monotonicMs() < 20_000 ? failure(kind) : undefined)),
  );
  await rig.clock.advance(24_000);
  t.same([long.outcome, throttled?.outcome, unavailable?.outcome], ['done', 'done', 'unavailable']);
});
