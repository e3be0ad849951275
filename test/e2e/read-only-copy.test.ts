/**
 * Tests disks that can only be read, like a worn-out SSD. Data with no other copy is read and healed from them. They do
 * not vote, and they can be drained.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, open, readdir, rename } from 'node:fs/promises';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import type { Pool } from '../../src/pool/pool.js';
import { reportPool } from '../../src/admin/monitoring/status/pool-report.js';
import type { StatusReport } from '../../src/admin/monitoring/api/status-report.js';
import { PoolRig, readFile, writeFile } from '../pool/pool-rig.js';
import { until } from '../support/pool.js';
import { run } from '../support/run.js';
import { longOnly } from '../support/tier.js';
import { ask } from '../admin/ask.js';

const content = randomBytes(3 << 20);

/** Makes the directory read-only while `work` runs. */
async function whileReadOnly(directory: string, work: () => Promise<void>): Promise<void> {
  await run('mount', ['--bind', directory, directory]);
  try {
    await run('mount', ['-o', 'remount,bind,ro', directory]);
    await work();
  } finally {
    await run('umount', ['-l', directory]);
  }
}

const report = (pool: Pool): Promise<StatusReport> =>
  reportPool({ pool, name: 'p', mountpoint: '/m', readOnly: false });

async function replace(rig: PoolRig, pool: Pool, disk: number): Promise<{ voter: boolean }> {
  const directory = `${rig.root}/new`;
  await mkdir(directory);
  return (await ask(pool, { verb: 'disk-replace', disk: String(disk), directory, force: false })).disk;
}

t.test('the only good copy is on a disk that takes no writes', async (t) => {
  const rig = await PoolRig.create(t, 2);
  const [old = '', fresh = ''] = rig.disks(2);
  await rename(fresh, `${fresh}.away`);
  let pool = await rig.open();
  await writeFile(pool, 'f', content);
  await rig.close(pool);
  await rename(`${fresh}.away`, fresh);
  await whileReadOnly(old, async () => {
    pool = await rig.open();
    t.ok((await readFile(pool, 'f')).equals(content), 'it can be read at once');
    await until('the other disk has all', async () => (await report(pool)).endangered_blobs === 0);
    t.equal((await report(pool)).health, 'degraded');
    await rig.close(pool);
  });
  await rename(old, `${old}.away`);
  pool = await rig.open();
  t.ok((await readFile(pool, 'f')).equals(content), 'without the old one');
  await rig.close(pool);
});

t.test(
  'one disk is away and another one can only be read: as many are missing as the code makes up for, or more',
  { skip: longOnly },
  async (t) => {
    const rig = await PoolRig.create(t, 3);
    let pool = await rig.open();
    const away = `${rig.root}/added1`;
    const old = `${rig.root}/added2`;
    for (const directory of [away, old]) {
      await mkdir(directory);
      await ask(pool, { verb: 'disk-add', directory, zone: null });
    }
    // 2+1 on five disks: some have a shard on both.
    const names = Array.from({ length: 12 }, (_, index) => `f${index}`);
    for (const name of names) await writeFile(pool, name, content);
    await rig.close(pool);
    await rename(away, `${away}.away`);
    await whileReadOnly(old, async () => {
      pool = await rig.open();
      for (const name of names) t.ok((await readFile(pool, name)).equals(content), name);
      await rig.close(pool);
    });
  },
);

t.test('a disk that can only be read gets no vote, and keeps no other from it', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 6);
  let pool = await rig.open();
  const { members } = pool.diskSet.membership;
  const spare = must(
    members.find(({ voter }) => !voter),
    'five of six vote',
  );
  const dead = must(
    members.find(({ voter }) => voter),
    'five of six vote',
  );
  await rig.close(pool);
  await rename(dead.directory, `${dead.directory}.away`);
  await whileReadOnly(spare.directory, async () => {
    pool = await rig.open();
    t.ok(
      pool.diskSet.members().some(({ readOnly }) => readOnly),
      'it is in, for reading',
    );
    t.ok((await replace(rig, pool, dead.number)).voter, 'the new one has the vote of the dead one');
    await rig.close(pool);
  });
});

t.test(
  'a disk that can only be read is drained when it is replaced: what is damaged elsewhere is good there',
  async (t) => {
    const rig = await PoolRig.create(t, 6);
    const [one = '', two = '', old = ''] = rig.disks(3);
    let pool = await rig.open();
    await writeFile(pool, 'f', content);
    await rig.close(pool);
    for (const disk of [one, two]) {
      for (const name of await readdir(`${disk}/segments`)) {
        const file = await open(`${disk}/segments/${name}`, 'r+');
        const { size } = await file.stat();
        for (let at = 40_960; at < size; at += 65_536) await file.write(Buffer.from('rot'), 0, 3, at);
        await file.close();
      }
    }
    await whileReadOnly(old, async () => {
      pool = await rig.open();
      t.equal(pool.diskSet.disk(3), undefined, 'the others are enough, as far as anybody knows');
      await replace(rig, pool, 3);
      const isGone = async (): Promise<boolean> =>
        (await ask(pool, { verb: 'disk-remove', disk: '3', force: false })).gone;
      await until('it is empty, and goes', isGone, 120_000);
      t.ok((await readFile(pool, 'f')).equals(content), 'from the others');
      await rig.close(pool);
    });
  },
);
