/** Tests the calls between two processes, with both ends in this one. */
import t from 'tap';
import { OperatingError } from '../../../../src/base/errors.js';
import { ClusterError, Misdirected, findClusterSummary } from '../../../../src/frontend/s3/api/partition.js';
import { asS3Error, S3Error } from '../../../../src/frontend/s3/protocol/errors.js';
import { WorkerChannel, UNSTARTED_CALLS_MAX } from '../../../../src/frontend/s3/remote/channel.js';
import { LockError } from '../../../../src/engine/namespace/api/locks.js';
import { ObjectError } from '../../../../src/engine/namespace/api/object-store.js';
import { QuotaError } from '../../../../src/engine/namespace/api/quota-error.js';
import { MirrorError } from '../../../../src/engine/namespace/api/mirror-error.js';
import { settle } from '../../../data/disk/manual-clock.js';

interface Calls {
  run: (number: number) => unknown;
}

/** A worker and an owner whose event-loop ticks the test makes. */
class Pair {
  readonly started: number[] = [];
  readonly worker: WorkerChannel<Calls & { unknown: () => void }>;
  readonly owner: WorkerChannel<Calls>;
  messagesToOwner = 0;
  #waiting: (() => void)[] = [];

  constructor(run: Calls['run'], callsPerTick = Infinity) {
    const clock = { yield: () => new Promise<void>((wake) => this.#waiting.push(wake)) };
    this.owner = new WorkerChannel({ clock, callsPerTick, send: (message) => this.worker.receive(message) });
    this.worker = new WorkerChannel({
      clock,
      send: (message) => ++this.messagesToOwner && this.owner.receive(message),
    });
    this.owner.serve<Calls>({ run: (number) => this.started.push(number) && run(number) });
  }

  async tick(count = 1): Promise<void> {
    for (let left = count; left > 0; left--) {
      for (const wake of this.#waiting.splice(0)) wake();
      await settle();
    }
  }
}

t.test('the calls of a tick share a message, and start in order, a few at a time', async (t) => {
  const pair = new Pair((number) => (number % 2 === 0 ? number * 10 : Promise.resolve(number * 10)), 2);
  const answers = [1, 2].map((number) => pair.worker.call('run', number));
  pair.worker.notify('run', 3);
  answers.push(pair.worker.call('run', 4), pair.worker.call('run', 5));
  await pair.tick();
  t.strictSame([pair.started, pair.messagesToOwner], [[1, 2], 1]);
  answers.push(pair.worker.call('run', 6));
  await pair.tick();
  t.strictSame(pair.started, [1, 2, 3, 4], 'a later message does not overtake');
  await pair.tick(3);
  t.strictSame(await Promise.all(answers), [10, 20, 40, 50, 60]);
});

t.test('a worker that is far ahead waits until its calls have started', async (t) => {
  const pair = new Pair(() => new Promise(() => undefined), UNSTARTED_CALLS_MAX / 2);
  for (let number = 0; number < UNSTARTED_CALLS_MAX; number++) void pair.worker.call('run', number);
  t.equal(pair.worker.caughtUp(), undefined);
  void pair.worker.call('run', UNSTARTED_CALLS_MAX);
  const startedThen = pair.worker.caughtUp()?.then(() => pair.started.length);
  await pair.tick(5);
  t.equal(await startedThen, UNSTARTED_CALLS_MAX + 1);
  t.equal(pair.worker.caughtUp(), undefined, 'although no call has ended');
});

t.test('a closed channel ends the running calls, and starts only those without an answer', async (t) => {
  let finish = (): void => undefined;
  const pair = new Pair((number) => number === 1 && new Promise<void>((resolve) => (finish = resolve)), 1);
  const failures = [1, 2].map((number) => t.rejects(pair.worker.call('run', number), { code: 'ECONNRESET' }));
  pair.worker.notify('run', 3);
  await pair.tick();
  const state = { isClosed: false };
  const closed = pair.owner.close().then(() => (state.isClosed = true));
  await pair.tick(3);
  t.strictSame([pair.started, state.isClosed], [[1, 3], false]);
  finish();
  await Promise.all([closed, pair.worker.close(), ...failures]);
  await t.rejects(pair.worker.call('run', 4), { code: 'ECONNRESET' });
});

t.test('a call that the owner does not know fails, and is no bug of the owner', async (t) => {
  const pair = new Pair(() => undefined);
  await Promise.all([t.rejects(pair.worker.call('unknown'), { code: 'EPROTO' }), pair.tick(2)]);
});

t.test('an error keeps what decides the answer to an S3 client', async (t) => {
  const ofCluster = new ClusterError('ENOTCONN', 'etcd at 10.0.0.1 is down', { summary: 'etcd cannot be reached' });
  const errors = [
    new S3Error('SlowDown', 'Wait.', { fields: { Key: 'a' } }),
    new ObjectError('NoSuchUpload', 'no upload', 'Start one.'),
    new LockError('locked'),
    new QuotaError('a bucket', '1 byte'),
    new MirrorError(),
    new Misdirected('photos', 3),
    ofCluster,
    new OperatingError('EROFS', 'read-only', { cause: ofCluster, disk: '/disk1' }),
  ];
  const essence = (error: OperatingError): unknown => {
    const { s3Code, status, message, fields, headers } = asS3Error(error);
    return [
      error.constructor.name,
      Object.entries(error),
      error.message,
      findClusterSummary(error),
      s3Code,
      status,
      message,
      fields,
      headers,
    ];
  };
  const pair = new Pair((number) => Promise.reject(errors[number] ?? new Error('no such error')));
  const arrived = errors.map((_, number) =>
    pair.worker.call('run', number).catch((error: unknown) => essence(error as OperatingError)),
  );
  await pair.tick(2);
  t.strictSame(await Promise.all(arrived), errors.map(essence));
});
