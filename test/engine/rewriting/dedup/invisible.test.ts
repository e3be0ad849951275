/** Tests that deduplication changes nothing that a user can see. */
import assert from 'node:assert/strict';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../../src/base/async/clock.js';
import { lateIndex } from '../../../metadata/index/late-index.js';
import { bySoak, byTier } from '../../../support/tier.js';
import { checkRows } from '../../namespace/check.js';
import { collect, openPool, pattern, ROOT, rowsByTable, writeFile, type Pool } from '../../namespace/fixture.js';
import { OutboxRig } from '../../objects/outbox/rig.js';
import { RandomHistory } from '../../history/mirrors/random-history.js';
import {
  assertSameTree,
  changesOf,
  dataBytesOf,
  describeTree,
  outgoing,
  receiveStream,
  streamOf,
} from '../../history/mirrors/support.js';
import { readTree } from '../../history/snapshots/trees.js';
import { dedup, mkdir } from './fixture.js';

const data = pattern(150_000, 1);

async function diffOf({ namespace: { snapshots } }: Pool, from: string): Promise<unknown[]> {
  const lines = [];
  for await (const line of snapshots.diff(must(snapshots.get(from), from), undefined)) lines.push(line);
  return lines.flat();
}

t.test('locked files in a full quota are shared, and no diff or backup shows it', async (t) => {
  const pool = await openPool(t);
  const { namespace } = pool;
  const directory = await mkdir(pool, 'd');
  for (const name of 'ab') {
    await namespace.locker.set(await writeFile(namespace, directory, name, data), undefined, { immutable: true });
  }
  await namespace.quotas.set(directory, { inodesMax: 1, bytesMax: 1 });
  await namespace.quotas.settled();
  await namespace.snapshots.create('before');
  const state = async (): Promise<unknown[]> => [
    (await rowsByTable(pool.index)).get('i'),
    { ...namespace.metadataStore.quotas.get(directory) },
    namespace.snapshots.savedBytes,
  ];
  const before = await state();
  t.equal((await dedup(pool)).freedBytes, data.length);
  t.same(await state(), before);
  t.same(await diffOf(pool, 'before'), []);
  await namespace.snapshots.create('after');
  t.same(await changesOf(await outgoing(pool, 'after', 'before')), [
    { kind: 'locate', id: ROOT, place: { kind: 'top' } },
  ]);
});

t.test('no event is sent', async (t) => {
  const rig = await OutboxRig.open(t);
  await rig.objects.put('object', data);
  await writeFile(rig.namespace, rig.bucket.directory, 'file', data);
  t.equal((await rig.take()).length, 2);
  t.equal((await dedup(rig.objects.pool)).freedBytes, data.length);
  t.same(await rig.take(), []);
});

/** The histories draw the seeds of their data below 1e9. This gives them only two, so that much data is equal. */
function withFewSeeds(random: Random): Random {
  return Object.assign(Object.create(random) as Random, {
    below: (limit: number) => random.below(limit === 1e9 ? 2 : limit),
  });
}

const [first = 1, last = byTier(1, bySoak(6, 40))] = process.env.OSTRAKA_HISTORY_SEEDS?.split('-').map(Number) ?? [];
for (let seed = first; seed <= last; seed++) {
  t.test(`history ${seed}, on a source and on its replica`, async (t) => {
    const source = await openPool(t, seed % 2 === 0 ? { wrap: lateIndex } : {});
    const replica = await openPool(t);
    const { snapshots } = source.namespace;
    const history = await RandomHistory.open(source, withFewSeeds(seededRandom(seed)));
    const state = async (): Promise<unknown[]> => {
      const found: unknown[] = [await describeTree(source.namespace, []), snapshots.savedBytes];
      for (const snapshot of snapshots.all()) {
        found.push(await readTree(snapshots.tree(snapshot), ROOT), await diffOf(source, snapshot.name));
      }
      return found;
    };
    let freedBytes = 0;
    for (let round = 0; round < 4; round++) {
      const send = () => outgoing(source, `s${round}`, round === 0 ? undefined : `s${round - 1}`);
      await Promise.all([history.run(100), dedup(source)]);
      const sent = await describeTree(source.namespace, []);
      await snapshots.create(`s${round}`);
      await history.run(30);
      await collect(source);
      const before = await state();
      const backupBytes = dataBytesOf(await changesOf(await send()));
      freedBytes += (await dedup(source)).freedBytes;
      await collect(source);
      assert.deepEqual(await state(), before);
      assert.ok(dataBytesOf(await changesOf(await send())) <= backupBytes, 'the backup has not grown');
      await receiveStream(replica, await streamOf(await send()), ['copy']);
      await dedup(replica);
      await collect(replica);
      assertSameTree(await describeTree(replica.namespace, ['copy']), sent);
      for (const { index } of [source, replica]) await checkRows(index);
    }
    t.ok(freedBytes > 0);
  });
}
