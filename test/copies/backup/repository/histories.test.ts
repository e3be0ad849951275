/**
 * Backs up random histories of the mount and of S3, with clients that die at random requests, and with expiry. Every
 * point must restore equal in every attribute, and nothing may be left once all points have expired.
 */
import assert from 'node:assert/strict';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { type Random, seededRandom } from '../../../../src/base/async/clock.js';
import { isErrno } from '../../../../src/base/errors.js';
import type { OutgoingTransfer } from '../../../../src/engine/namespace/api/mirrors.js';
import type { Repository, RestorePoint } from '../../../../src/copies/backup/repository/api.js';
import { openPool, type Test } from '../../../engine/namespace/fixture.js';
import { RandomHistory, TOP } from '../../../engine/history/mirrors/random-history.js';
import {
  assertSameTree,
  changesOf,
  dataBytesOf,
  describeTree,
  encodeStream,
  outgoing,
  receiveStream,
  TARGET,
} from '../../../engine/history/mirrors/support.js';
import { bySoak, byTier } from '../../../support/tier.js';
import { MemoryBucket } from './memory-bucket.js';
import { TestBackup } from './support.js';

/** Repeats the work with clients that die, until it returns true. */
async function persist(
  backup: TestBackup,
  random: Random,
  work: (store: Repository) => Promise<boolean>,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      if (await work(await backup.open({}, random.below(40 * attempt) / 2))) return;
    } catch (thrown) {
      if (!isErrno(thrown, 'ENOTCONN')) throw thrown;
    }
  }
}

async function backUp(backup: TestBackup, random: Random, sender: OutgoingTransfer): Promise<void> {
  await persist(backup, random, async (store) => {
    if ((await store.points()).some(({ state }) => state.id === sender.transfer.target.id)) return true;
    if (random.below(4) === 0) await store.expire([], { isThorough: true });
    const incoming = await store.incoming(sender.transfer, { accounts: Buffer.from(sender.transfer.target.name) });
    try {
      const changes = await changesOf(sender, incoming.position, true);
      const isCut = random.below(2) === 0;
      await incoming.add(isCut ? changes.slice(0, random.below(changes.length + 1)) : changes);
      if (!isCut) await incoming.finish();
      return !isCut;
    } finally {
      await incoming.close();
    }
  });
}

/** Restores into a new pool, with an interruption. */
async function restore(
  test: Test,
  store: Repository,
  random: Random,
  point: RestorePoint,
  path: readonly string[] = [],
) {
  const pool = await openPool(test);
  const sender = await store.outgoing(point, path);
  const all = await changesOf(sender);
  const options = { pool: TARGET, path: ['copy'], transfer: sender.transfer, from: 'any', promote: true } as const;
  const first = await pool.namespace.mirrors.incoming(options);
  await first.add(all.slice(0, random.below(all.length + 1)));
  await first.close();
  const second = await pool.namespace.mirrors.incoming(options);
  await second.close();
  const rest = await changesOf(sender, second.position);
  assert.equal((await sender.measure(new AbortController().signal, second.position)).bytes, dataBytesOf(rest));
  await receiveStream(pool, encodeStream(sender.transfer, rest, second.position), ['copy'], { promote: true });
  return describeTree(pool.namespace, ['copy']);
}

async function history(test: Test, seed: number): Promise<number> {
  const random = seededRandom(seed);
  const source = await openPool(test);
  const changes = await RandomHistory.open(source, random);
  const backup = await TestBackup.create(new MemoryBucket({ isVersioned: seed % 2 === 0, hasLock: false }));
  const states = new Map<string, { whole: Record<string, unknown>; part: Record<string, unknown> }>();
  for (let round = 1; round <= byTier(4, 7); round++) {
    await changes.run(round === 1 ? 120 : random.below(120));
    states.set(`s${round}`, {
      whole: await describeTree(source.namespace, []),
      part: await describeTree(source.namespace, TOP),
    });
    await source.namespace.snapshots.create(`s${round}`);
    const points = await (await backup.open()).points();
    let base;
    if (random.below(8) !== 0) base = random.below(4) === 0 ? points[random.below(points.length)] : points.at(-1);
    await backUp(backup, random, await outgoing(source, `s${round}`, base?.state.name));
    const removed = points.filter(() => random.below(3) === 0);
    await persist(backup, random, (store) =>
      store.expire(removed, { isThorough: random.below(2) === 0 }).then(() => true),
    );
    for (const { state } of removed) states.delete(state.name);
  }
  const store = await backup.open();
  const points = await store.points();
  assert.deepEqual(
    points.map(({ state }) => state.name),
    [...states.keys()],
  );
  assert.deepEqual((await store.check()).problems, []);
  for (const point of points) {
    const { name } = point.state;
    const { whole, part } = must(states.get(name), name);
    assertSameTree(await restore(test, store, random, point), whole, name);
    if (point === points.at(-1)) {
      assertSameTree(await restore(test, store, random, point, TOP), part, `a part of ${name}`);
    }
    assert.equal((await store.accounts(point))?.toString(), name);
  }
  await store.expire(points);
  assert.deepEqual(backup.bucket.keys('packs/'), []);
  assert.equal(backup.bucket.keys('log/').length, 2);
  return points.length;
}

const [first = 1, last = byTier(1, bySoak(10, 100))] = process.env.OSTRAKA_HISTORY_SEEDS?.split('-').map(Number) ?? [];
for (let seed = first; seed <= last; seed++) {
  void t.test(`history ${seed}`, async (test) => {
    test.ok((await history(test, seed)) > 0, 'points were restored');
  });
}
