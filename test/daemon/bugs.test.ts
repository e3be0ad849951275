/** Programmer errors end the process, wherever they are caught. Bad input, damaged data and failing disks do not. */
import { readFile as readPath } from 'node:fs/promises';
import t, { type Test } from 'tap';
import { assert, AssertionError } from '../../src/base/assert.js';
import { onBug, reportedBug } from '../../src/base/bugs.js';
import { DecodeError } from '../../src/base/data/bytes.js';
import { allSettled, asOperatingError, orElse } from '../../src/base/errors.js';
import { nativeIo } from '../../src/base/native/native-io.js';
import { openDatabase } from '../../src/metadata/index/sqlite/open-database.js';
import { ReplicaThread } from '../../src/metadata/index/sqlite/replica-thread.js';
import { asIndexError } from '../../src/metadata/index/sqlite/sqlite-error.js';
import { caller, PoolRig } from '../pool/pool-rig.js';
import { ignoreInCleanup } from '../../src/base/expected-errors.js';

/** Records the errors that would have ended the process. */
function watch(t: Test): Error[] {
  const ends: Error[] = [];
  onBug((bug) => ends.push(bug));
  t.teardown(() => onBug(undefined));
  return ends;
}

const nextLoop = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

function thrownBy(action: () => unknown): unknown {
  try {
    action();
  } catch (thrown) {
    return thrown;
  }
  throw new Error('nothing was thrown');
}

const bugs = [
  new AssertionError('an invariant is broken'),
  new ReferenceError('x is not defined'),
  thrownBy(() => (undefined as unknown as string).length),
  thrownBy(() => Buffer.alloc(1).readUInt32LE(0)),
  thrownBy(() => nativeIo().inGroupOf(-1, 0)),
  Object.assign(new Error('the call could not be made'), { code: 'ERR_NATIVE' }),
];

const handlers: Record<string, (thrown: unknown) => unknown> = {
  asOperatingError,
  asIndexError: (thrown) => asIndexError(thrown, {}),
  ignoreInCleanup,
  orElse: orElse(0),
  allSettled: (thrown) => allSettled([Promise.reject(thrown)]),
};

for (const [name, handle] of Object.entries(handlers)) {
  t.test(`${name} ends the process after a programmer error, although its caller catches everything`, async (t) => {
    for (const bug of bugs) {
      const ends = watch(t);
      await Promise.reject(bug)
        .catch(handle)
        .catch(() => undefined);
      await nextLoop();
      t.strictSame(ends, [bug], String(bug));
    }
  });

  t.test(`${name} accepts operating errors`, async (t) => {
    const ends = watch(t);
    const failures = [
      new DecodeError('the record ends early'),
      thrownBy(() => JSON.parse('{')),
      thrownBy(() => new ArrayBuffer(2 ** 52)),
      thrownBy(() => openDatabase('/no/such/disk/replica', {})),
      thrownBy(() => openDatabase('/', {})),
      await readPath('/no/such/file').catch((error: unknown) => error),
    ];
    for (const failure of failures) await t.resolves(Promise.reject(failure).catch(handle), String(failure));
    await nextLoop();
    t.same(ends, []);
  });
}

t.test('nothing is committed after a failed assertion that was caught', async (t) => {
  const rig = await PoolRig.create(t, 3);
  const pool = await rig.open();
  const ends = watch(t);
  const bug = thrownBy(() => assert(false, 'an invariant is broken'));
  await t.rejects(async () => pool.namespace.mkdir(1, 'after', 0o755, caller), { message: /no commit follows/ });
  await nextLoop();
  t.strictSame(ends, [bug]);
  t.equal(await pool.namespace.lookup(1, 'after'), undefined);
});

t.test('a TypeError on the replica thread ends the process', async (t) => {
  const thread = new ReplicaThread();
  t.teardown(() => thread.end());
  watch(t);
  await t.rejects(
    thread.run<'open'>({ kind: 'open', path: '/no/such/replica', create: true, suspect: false }, {}, () => undefined),
    { code: 'EIO' },
  );
  t.equal(reportedBug(), undefined, 'a missing directory is no programmer error');
  await t.rejects(
    thread.run<'open'>({ kind: 'open', path: 7 as never, create: true, suspect: false }, {}, () => undefined),
    { name: 'AssertionError' },
  );
  t.match(reportedBug()?.message, /TypeError/);
});
