/** A new pool meets the points of the pool that it replaces, in a repository and in a mirror. */
import t from 'tap';
import { MIRROR_POINTS_EXAMINED } from '../../../../../src/copies/backup/restore/points/list-points.js';
import { findPredecessor } from '../../../../../src/copies/backup/restore/points/predecessor.js';
import { ROOT } from '../../../../engine/namespace/fixture.js';
import { pointsOf, restored, withStore } from '../../damage-support.js';
import { HOUR_MS, type Machine, pair, STORE } from '../../machines.js';

const MIRROR = 'ssh://vault/tank/copy';

const predecessorOf = (machine: Machine, address: string) =>
  machine.perform(undefined, (work) =>
    machine.withDestination({ address }, undefined, work, (opened) =>
      findPredecessor(machine.backupContext, opened, { path: [] }),
    ),
  );

for (const address of [STORE, MIRROR]) {
  t.test(`the schedule of an empty pool waits for the restore from ${address}`, async (t) => {
    const { world, nas } = address === STORE ? await withStore(t) : await pair(t);
    await nas.write('thesis');
    await nas.copy();
    t.equal(await predecessorOf(nas, address), undefined);

    const fresh = await world.start('fresh');
    t.match(await predecessorOf(fresh, address), { point: { pool: nas.backupContext.id } });
    await fresh.define({ everySeconds: 3600 }, address);
    fresh.start();
    t.teardown(() => fresh.stop());
    await world.pass(HOUR_MS);
    t.match((await fresh.report()).last_failure, { message: /no files yet.*backup restore POOL --from b --source/ });
    t.equal((await pointsOf(fresh)).length, 1, 'nothing was written');

    await restored(world, {}, address, fresh);
    t.equal(await predecessorOf(fresh, address), undefined);
    await world.pass(HOUR_MS);
    t.equal((await fresh.report()).last_failure, null);
    t.equal((await pointsOf(fresh)).length, 2, 'the schedule has begun by itself');
    const { find } = await restored(world, address === STORE ? { own: { pool: fresh.backupContext.id } } : {}, address);
    t.ok(await find('/thesis'));
  });
}

t.test('a mirror does not give a long series of empty states unasked', async (t) => {
  const { world, nas } = await pair(t);
  await nas.copy();
  await nas.pool.namespace.unlink(ROOT, 'first');
  for (let run = 0; run <= MIRROR_POINTS_EXAMINED; run++) await nas.copy();
  const [good] = await pointsOf(nas);
  await t.rejects(restored(world, {}, MIRROR), { message: /is empty/, hint: `give --point ${good?.point} (` });
  t.ok(await (await restored(world, { point: good?.point }, MIRROR)).find('/first'));
});

t.test('a mirror that another pool has overwritten still gives this pool its own files', async (t) => {
  const { world, nas } = await pair(t);
  await nas.copy();
  await world.clock.jump(1000);
  const other = await world.start('other');
  await other.write('strange');
  await other.define();
  await other.copy({ force: true });
  await t.rejects(restored(world, {}, MIRROR), /several pools/);
  t.ok(await (await restored(world, { own: { pool: nas.backupContext.id } }, MIRROR)).find('/first'));
  t.ok(await (await restored(world, { source: other.backupContext.id }, MIRROR)).find('/strange'));
});
