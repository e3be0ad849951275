/** Delivers a queue to a receiver that fails at will, with a clock that the test moves. */
import t, { type Test } from 'tap';
import { seededRandom } from '../../../src/base/async/clock.js';
import { OperatingError } from '../../../src/base/errors.js';
import { TICK_MS, TRIM_MS, RETRY_MS_MAX } from '../../../src/copies/targets/delivery.js';
import type { EventRow } from '../../../src/engine/namespace/api/outbox.js';
import { OutboxRig } from '../../engine/objects/outbox/rig.js';
import { isDrained, serviceOf } from './rig.js';

class Receiver {
  readonly events: EventRow[] = [];
  attempts = 0;
  refuses: (event: EventRow) => boolean = () => false;
  readonly #random = seededRandom(7);

  async start(t: Test, rig: OutboxRig) {
    const send = async (events: readonly EventRow[]): Promise<void> => {
      this.attempts++;
      for (let left = this.#random.below(4); left > 0; left--) await rig.clock.yield();
      if (events.some(this.refuses)) throw new OperatingError('EIO', 'it is down');
      this.events.push(...events);
    };
    const service = serviceOf(t, rig.objects, rig.clock, async () => ({
      batch: 2,
      send,
      test: async () => [],
      close: () => undefined,
    }));
    await service.start();
    const drain = async (): Promise<void> => {
      while (!(await isDrained(service))) await rig.clock.jump(RETRY_MS_MAX);
    };
    return { service, drain };
  }

  /** The sizes of each key's events, without repetitions. */
  get sizes(): Record<string, number[]> {
    const sizes: Record<string, number[]> = {};
    for (const { key, size } of this.events) {
      sizes[key] ??= [];
      if (!sizes[key].includes(size)) sizes[key].push(size);
    }
    return sizes;
  }
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1);

t.test('an outage of an hour and a crash in it lose no event, and keep the order of each key', async (t) => {
  let rig = await OutboxRig.open(t);
  const receiver = new Receiver();
  let { service } = await receiver.start(t, rig);
  receiver.refuses = () => true;
  for (const size of upTo(60)) {
    for (const key of 'abc') await rig.objects.put(key, Buffer.alloc(size));
    for (let pauses = 0; pauses < 2; pauses++) await rig.clock.jump(RETRY_MS_MAX);
  }
  t.match((await service.reports())[0], {
    backlog: 180,
    lag_seconds: 3600,
    dropped: 0,
    failure: { message: 'it is down' },
  });
  t.ok(receiver.attempts < 130, 'a dead target gets one request in each pause');
  const { log, storage } = rig.objects.pool;
  const random = seededRandom(1);
  rig = await OutboxRig.open(t, { entries: log.entries, storage, epoch: 2 });
  const next = await receiver.start(t, rig);
  service = next.service;
  receiver.refuses = () => random.below(20) === 0;
  await next.drain();
  t.same(receiver.sizes, { a: upTo(60), b: upTo(60), c: upTo(60) });
  t.match((await service.reports())[0], { backlog: 0, lag_seconds: 0, delivered: 180, failure: null });
});

t.test('an event leaves the pool only when it is durable', async (t) => {
  const rig = await OutboxRig.open(t);
  const receiver = new Receiver();
  const { drain } = await receiver.start(t, rig);
  const { log } = rig.objects.pool;
  log.flushAtOnce = false;
  await rig.write('photos/a');
  await rig.clock.advance(40 * TICK_MS);
  t.equal(rig.queues.get('hook')?.next, 1);
  t.same(receiver.events, []);
  log.flushAtOnce = true;
  log.flush();
  await drain();
  t.same(receiver.sizes, { a: [8] });
});

t.test('an event that the target refuses holds up only its key, until the operator discards it', async (t) => {
  const rig = await OutboxRig.open(t);
  const receiver = new Receiver();
  receiver.refuses = ({ key, size }) => key === 'bad' && size === 1;
  await rig.objects.put('bad', '1');
  const { service, drain } = await receiver.start(t, rig);
  await rig.clock.advance(TICK_MS);
  await rig.objects.put('bad', '22');
  for (const key of 'abc') await rig.objects.put(key, '1');
  for (let pauses = 0; pauses < 8; pauses++) await rig.clock.jump(RETRY_MS_MAX);
  t.same(receiver.sizes, { a: [1], b: [1], c: [1] });
  await t.rejects(service.remove('hook', false), { code: 'EBUSY' });
  t.equal(await service.clear('hook', 1), 1);
  await drain();
  t.same(receiver.sizes.bad, [2]);
});

t.test('many refused events delay neither a new one, nor for long one that has failed once', async (t) => {
  const rig = await OutboxRig.open(t);
  const receiver = new Receiver();
  receiver.refuses = ({ key }) => key !== 'good';
  const { service } = await receiver.start(t, rig);
  const pass = async (times: number, stepMs: number): Promise<void> => {
    for (let left = times; left > 0; left--) {
      await rig.clock.jump(stepMs);
      for (let ticks = 0; ticks < 50; ticks++) await rig.clock.yield();
    }
  };
  for (const key of [...upTo(100), 'unlucky']) await rig.objects.put(String(key), '1');
  await pass(6, RETRY_MS_MAX);
  await rig.objects.put('good', '1');
  await pass(4, TRIM_MS);
  t.same(receiver.sizes, { good: [1] });
  t.match((await service.reports())[0], { failure: { message: 'it is down' } }, 'the failure stays reported');
  receiver.refuses = ({ key }) => key !== 'unlucky';
  await pass(17, RETRY_MS_MAX);
  t.same(receiver.sizes, { good: [1], unlucky: [1] });
});
