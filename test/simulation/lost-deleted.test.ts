/**
 * All disks lose the unsynced records of a file that has been deleted. The pool continues (I8), and a power cut at any
 * moment leaves a prefix of the history in which no row points to the lost records (I2, I4).
 */
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { seededRandom } from '../../src/base/async/clock.js';
import { OperatingError } from '../../src/base/errors.js';
import { CHANGE_STEP_ROWS, KiB } from '../../src/base/limits.js';
import type { Pool } from '../../src/pool/pool.js';
import { caller, O_RDWR, readFile, writeFile } from '../pool/pool-rig.js';
import { SHARD_BYTES_MAX } from './world/shape.js';
import { World } from './world/world.js';
import { ignoreFailure } from '../support/ignore-failure.js';

const LIMIT_MS = 10 * 60_000;
const code = { k: 2, m: 1 };
const small = Buffer.from('rides in the log');

interface Way {
  readonly blobs: number;
  /** Makes the file's content unreferenced. */
  readonly remove: (pool: Pool, ino: number) => unknown;
}

const unlink: Way['remove'] = ({ namespace }) => namespace.unlink(1, 'lost');
const ways: Record<string, Way> = {
  unlinked: { blobs: 2, remove: unlink },
  'unlinked, with too many extents for one transaction': { blobs: CHANGE_STEP_ROWS + 1, remove: unlink },
  truncated: { blobs: 2, remove: ({ namespace }, ino) => namespace.setattr(ino, { size: 0 }, caller) },
  replaced: {
    blobs: 2,
    remove: ({ namespace }) => namespace.rename(1, 'spare', 1, 'lost', { noReplace: false, exchange: false }),
  },
  overwritten: {
    blobs: 1,
    async remove({ namespace }, ino) {
      const handle = await namespace.open(ino, O_RDWR, caller);
      await namespace.setattr(ino, { size: 0 }, caller, handle);
      await namespace.write(ino, handle, 0, small, caller);
      await namespace.release(ino, handle);
    },
  },
};

interface Scene {
  readonly world: World;
  readonly pool: Pool;
  readonly ino: number;
  readonly content: Buffer;
  /** Lets syncs run. Until then the file's records stay unsynced. */
  readonly release: () => void;
}

async function writeUnsynced(seed: number, blobs: number): Promise<Scene> {
  const world = new World({ disks: 3, code, durability: 'interval' }, seed);
  await world.create();
  const pool = await world.start();
  await world.within(writeFile(pool, 'spare', small), LIMIT_MS, 'a write');
  await world.within(pool.namespace.syncAll(), LIMIT_MS, 'a sync');
  const sync = pool.storage.sync.bind(pool.storage);
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  pool.storage.sync = () => released.then(sync);
  const content = Buffer.alloc(blobs * code.k * SHARD_BYTES_MAX, seededRandom(seed).bytes(KiB));
  const ino = await world.within(writeFile(pool, 'lost', content), LIMIT_MS, 'a write');
  return { world, pool, ino, content, release };
}

/** Every disk loses its new segments and stays in the pool. */
function loseSegments({ world, pool }: Scene): void {
  for (const { member } of pool.diskSet.members()) {
    const medium = world.medium(member.number);
    for (const path of medium.paths()) {
      if (path.startsWith('segments/')) medium.unlink(path);
    }
  }
}

/**
 * Returns what the file "lost" holds after a power cut. `World` checks that the index is a prefix with all that was
 * durable.
 */
async function afterPowerCut(world: World): Promise<Buffer | undefined> {
  world.crash(true);
  const pool = await world.start();
  const found = await world.within(Promise.resolve(pool.namespace.lookup(1, 'lost')), LIMIT_MS, 'a lookup');
  return found && world.within(readFile(pool, 'lost'), LIMIT_MS, 'a read');
}

for (const [name, { blobs, remove }] of Object.entries(ways)) {
  t.test(`the file was ${name}`, async (t) => {
    const scene = await writeUnsynced(2, blobs);
    const { world, pool } = scene;
    await world.within(Promise.resolve(remove(pool, scene.ino)), LIMIT_MS, 'the removal');
    loseSegments(scene);
    let blocked = false;
    let outcome: unknown;
    scene.release();
    pool.index.durable().then(
      () => (outcome = 'durable'),
      (error: unknown) => (outcome = error),
    );
    await world.time.run(() => {
      blocked ||= pool.readOnlyReason !== undefined;
      return outcome !== undefined;
    }, LIMIT_MS);
    t.equal(outcome, 'durable');
    t.notOk(blocked, 'the pool was never read-only');
    await world.within(writeFile(pool, 'later', scene.content.subarray(0, 64 * KiB)), LIMIT_MS, 'a write');
    await world.within(pool.namespace.syncAll(), LIMIT_MS, 'a sync');
    t.ok(((await afterPowerCut(world))?.length ?? 0) <= small.length, 'the lost content does not come back');
    const later = await world.within(readFile(must(world.process?.pool, 'it is open'), 'later'), LIMIT_MS, 'a read');
    t.ok(later.equals(scene.content.subarray(0, 64 * KiB)), 'what was written later is durable');
  });
}

t.test('the file is deleted after the flush has begun, and the power fails at any moment', async (t) => {
  const outcomes = new Set<string>();
  for (let cutAfterMs = 0; cutAfterMs < 120; cutAfterMs += 2) {
    const scene = await writeUnsynced(cutAfterMs + 1, 2);
    const { world, pool } = scene;
    // This flush asks for the entries that point to the file's blobs, and not for the deletion.
    pool.index.durable().catch(ignoreFailure);
    await world.time.pass(5);
    await world.within(Promise.resolve(unlink(pool, scene.ino)), LIMIT_MS, 'the removal');
    loseSegments(scene);
    // An entry that a barrier covers is not verified again, so the first barrier must cover the deletion as well.
    const deletion = pool.index.headPosition;
    const before = pool.index.durablePosition;
    let between = false;
    scene.release();
    await world.time.run(() => {
      between ||= pool.index.durablePosition > before && pool.index.durablePosition < deletion;
      return false;
    }, cutAfterMs);
    const wasDurable = pool.index.durablePosition >= deletion;
    const found = await afterPowerCut(world);
    if (between) outcomes.add('a barrier before the deletion');
    else if ((found?.length ?? 0) > 0) outcomes.add('content');
    else outcomes.add(wasDurable ? 'durable' : 'cut');
  }
  t.same([...outcomes].sort(), ['cut', 'durable']);
});

t.test('a deleted file that is still open blocks the pool until it is closed', async (t) => {
  const scene = await writeUnsynced(2, 2);
  const { world, pool, ino } = scene;
  const within = <T>(work: T | Promise<T>): Promise<T> => world.within(Promise.resolve(work), LIMIT_MS, 'a call');
  const handle = await within(pool.namespace.open(ino, 0, caller));
  await within(unlink(pool, ino));
  loseSegments(scene);
  scene.release();
  t.type(await within(pool.index.durable().catch((error: unknown) => error)), OperatingError);
  t.match(pool.readOnlyReason, /offline with unsynced data/);
  await within(pool.namespace.release(ino, handle));
  await within(pool.index.durable());
  t.equal(pool.readOnlyReason, undefined);
});
