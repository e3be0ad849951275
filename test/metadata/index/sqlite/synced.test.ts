/**
 * The working replica of a cluster's node: it survives reboots and power cuts, and its file has only durable entries.
 */
import { readdirSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { emptyLogPoint } from '../../../../src/metadata/index/kv/log-point.js';
import { openWorkingReplica, type SqliteWorkingReplica } from '../../../../src/metadata/index/sqlite/sqlite-working.js';
import { TestPool } from '../../../support/pool.js';
import { run } from '../../../support/run.js';
import { longOnly } from '../../../support/tier.js';
import { silent, temporaryFolder } from '../engines.js';
import { everything, Model, shown } from '../model.js';
import { seededEntries } from '../seeded-entries.js';

const entries = seededEntries(emptyLogPoint, 4000);
const pointAt = (position: number) => must(entries[position - 1], 'in range').point;

async function open(directory: string, bootId: string, synced = true): Promise<SqliteWorkingReplica> {
  const replica = await openWorkingReplica({ directory, bootId, synced, clock: systemClock, log: silent });
  if (replica.point === undefined) await replica.rebuildFrom(undefined);
  return replica;
}

async function applyUpTo(replica: SqliteWorkingReplica, position: number): Promise<void> {
  for (const entry of entries.slice(replica.point?.position, position)) {
    for (let room = replica.room(); room !== undefined; room = replica.room()) await room;
    replica.apply(entry);
  }
}

function expectAt(
  t: Test,
  replica: Pick<SqliteWorkingReplica, 'point' | 'scan'>,
  position: number,
  message: string,
): void {
  const model = new Model();
  for (const entry of entries.slice(0, position)) model.apply(entry);
  t.equal(replica.point?.position, position, message);
  t.ok(JSON.stringify(shown(replica.scan(everything))) === JSON.stringify(shown(model.scan(everything))), message);
}

async function folderFor(t: Test): Promise<string> {
  const folder = await temporaryFolder();
  t.teardown(() => rm(folder, { recursive: true }));
  return folder;
}

t.test('it takes over the unsynced file of a killed process of this boot, and of no other', async (t) => {
  const root = await folderFor(t);
  const older = await open(join(root, 'older'), 'one', false);
  await applyUpTo(older, 50);
  await older.flush();
  for (const name of ['upgraded', 'rebooted']) await run('cp', ['-r', join(root, 'older'), join(root, name)]);
  await older.close();
  for (const [name, boot, position] of [
    ['upgraded', 'one', 50],
    ['upgraded', 'two', 50],
    ['rebooted', 'two', 0],
  ] as const) {
    const replica = await open(join(root, name), boot);
    expectAt(t, replica, position, `${name}, in boot ${boot}`);
    await replica.close();
    t.same(readdirSync(join(root, name)), ['working-synced.sqlite']);
  }
});

t.test('held entries are read, block no commit, and stay out of the file', async (t) => {
  const folder = await folderFor(t);
  const replica = await open(folder, 'one');
  replica.holdAfter(emptyLogPoint);
  await applyUpTo(replica, 3900);
  await replica.flush();
  replica.holdAfter(pointAt(100));
  const view = replica.view();
  expectAt(t, replica, 3900, 'while the first entries are written');
  await applyUpTo(replica, 4000);
  replica.holdAfter(pointAt(200));
  await replica.flush();
  expectAt(t, replica, 4000, 'afterwards');
  expectAt(t, view, 3900, 'in a view');
  view.close();
  replica.holdAfter(pointAt(300));
  await replica.close();
  const next = await open(folder, 'two');
  expectAt(t, next, 300, 'in the file');
  await next.close();
});

t.test('a power cut loses no batch', { skip: longOnly }, async (t) => {
  const { disks, images, root } = await TestPool.create(t, { disks: 1, loopBytes: 128 << 20, raw: true });
  const cut = join(root, 'cut.img');
  const mountpoint = join(root, 'cut');
  const replica = await open(join(must(disks[0], 'there is one'), 'replica'), 'one');
  for (let position = 200; position <= 4000; position += 200) {
    await applyUpTo(replica, position);
    await replica.flush();
    // The image has only what has reached the device.
    await run('cp', ['--sparse=always', must(images[0], 'there is one'), cut]);
    await run('mount', ['--mkdir', '-o', 'loop', cut, mountpoint]);
    try {
      const found = await open(join(mountpoint, 'replica'), 'two');
      expectAt(t, found, position, 'after the cut');
      await found.close();
    } finally {
      await run('umount', [mountpoint]);
    }
  }
  await replica.close();
});
