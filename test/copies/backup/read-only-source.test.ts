/** A pool that cannot take a snapshot is still copied out. */
import t from 'tap';
import { presentFiles } from '../../../src/engine/namespace/api/present-files.js';
import { parseKeep } from '../../../src/copies/backup/common/retention.js';
import { changesOf, SOURCE } from '../../engine/history/mirrors/support.js';
import { check, unreadably, writeNoise } from './damage-support.js';
import { HOUR_MS, pair, DAY_MS } from './machines.js';

t.test('a run on request copies the present files, and later runs keep working', async (t) => {
  const { world, nas, vault } = await pair(t, { everySeconds: 3600 });
  await nas.copy();
  await nas.write('thesis');
  const base = nas.snapshots;
  const tree = await nas.tree();
  nas.pool.log.writable = false;
  nas.start();
  await world.pass(HOUR_MS);
  t.match(
    (await nas.report()).last_failure,
    { code: 'EROFS', message: /"ostraka backup run" copies/ },
    'the schedule leaves it to the operator',
  );
  const { at, ...result } = await nas.copy();
  t.match(result, { snapshot: 'present-files', is_full: false, notes: [/without a snapshot/] });
  t.same(await vault.tree('copy'), tree);
  t.match(await nas.report(), { last_failure: null, last_good: { at } });
  await nas.copy();
  t.same([nas.snapshots, vault.snapshots.length], [base, 2], 'the base stays, and the same files are not copied twice');

  nas.pool.log.writable = true;
  await nas.write('later');
  t.match(await nas.copy(), { is_full: false });
  t.same(await vault.tree('copy'), await nas.tree());
  t.equal(nas.snapshots.length, 1);
  await nas.stop();
});

t.test('a copy of the present files expires nothing, and the next does not return to a damaged base', async (t) => {
  const { world, nas, vault } = await pair(t);
  vault.serves = { keep: parseKeep('daily=1') };
  await writeNoise(nas, 'photo', 300_000);
  await unreadably(vault, () => nas.copy());
  nas.pool.log.writable = false;
  await check(nas);
  t.match(await world.pass(DAY_MS).then(() => nas.copy()), { expired_points: 0, incomplete: undefined });
  nas.pool.log.writable = true;
  vault.serves = {};
  await nas.copy();
  t.same(await vault.tree('copy'), await nas.tree());
});

t.test('a change of the present files ends their transfer', async (t) => {
  const { world, nas } = await pair(t);
  const open = () =>
    nas.backupContext.mirrors.outgoing({ pool: SOURCE, snapshot: presentFiles(world.clock.now()), path: [] });
  const sender = await open();
  await nas.write('meanwhile');
  await t.rejects(changesOf(sender), { code: 'EAGAIN' });
  t.not((await open()).transfer.target.id, sender.transfer.target.id, 'and it is not resumed');
});
