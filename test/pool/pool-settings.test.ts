/** Tests which settings apply when the pool definition and the disks disagree. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { importPool } from '../../src/admin/offline/import-pool.js';
import type { Pool } from '../../src/pool/pool.js';
import { changeDefinition, readDefinition, writeDefinition } from '../../src/pool/config/pool-definition.js';
import { reportPool } from '../../src/admin/monitoring/status/pool-report.js';
import { PoolRecovery, type RecoverySource } from '../../src/pool/offline/recover-pool.js';
import type { StoredSettings } from '../../src/pool/config/settings.js';
import { encodeSetting, settingRowKey } from '../../src/metadata/index/schema/pool-rows.js';
import { until } from '../support/pool.js';
import { PoolRig } from './pool-rig.js';
import { longOnly } from '../support/tier.js';

async function opened<T>(rig: PoolRig, work: (pool: Pool) => Promise<T>): Promise<T> {
  const pool = await rig.open(true);
  return work(pool).finally(() => rig.close(pool));
}

const change = (rig: PoolRig, settings: StoredSettings): Promise<unknown> =>
  opened(rig, (pool) => pool.changeSettings(settings));

/** Returns the settings in force after an open, with the messages of its status. */
const inForce = (rig: PoolRig): Promise<unknown> =>
  opened(rig, async (pool) => {
    const { messages } = await reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: true });
    return { ...pool.settings, told: messages.filter((message) => message.includes('setting')).join('\n') };
  });

const edit = (rig: PoolRig, settings: StoredSettings): Promise<unknown> =>
  changeDefinition(rig.folders, 'p', (definition) => ({
    ...definition,
    settings: { ...definition.settings, ...settings },
  }));

async function forgetDefinition(rig: PoolRig): Promise<void> {
  await rm(rig.folders.config, { recursive: true });
  await importPool({ folders: rig.folders, directories: rig.disks(1), name: undefined });
}

t.test('a stale definition does not overwrite newer settings', async (t) => {
  const rig = await PoolRig.create(t, 1);
  await change(rig, { durability: 'interval', snapshotKeep: 3 });
  const stale = await readDefinition(rig.folders, 'p');
  await change(rig, { durability: 'close' });
  await writeDefinition(rig.folders, stale);
  await edit(rig, { snapshotKeep: 4 });
  t.match(
    await inForce(rig),
    {
      durability: 'close',
      snapshotKeep: 4,
      told: /durability is close, as stored on the disks.*\n.*index-backup-keep is 4, as in this machine/,
    },
    'an edit of another setting is kept',
  );
  t.match(
    await inForce(rig),
    { durability: 'close', snapshotKeep: 4, told: /^$/ },
    'the definition is up to date afterwards',
  );

  await writeDefinition(rig.folders, { ...stale, synced: undefined });
  t.match(await inForce(rig), { durability: 'close', snapshotKeep: 4 }, 'nor does one that an older version wrote');
});

t.test('the index stores a renamed setting under the name that earlier releases read and write', async (t) => {
  const rig = await PoolRig.create(t, 1);
  await opened(rig, async (pool) => {
    await pool.changeSettings({ snapshotKeep: 3 });
    t.same(await pool.index.get(settingRowKey('snapshot-keep')), encodeSetting('3'));
    await pool.index.transact((tx) => tx.put(settingRowKey('snapshot-interval'), encodeSetting('2h')));
  });
  t.match(await inForce(rig), { snapshotKeep: 3, snapshotIntervalMs: 7_200_000 });
});

t.test('an older version changed the definition of the unmounted pool', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 1);
  await opened(rig, async (pool) =>
    pool.index.transact(async (tx) => {
      tx.put(settingRowKey('durability'), encodeSetting('interval'));
    }),
  );
  await edit(rig, { durability: 'close' });
  t.match(await inForce(rig), { durability: 'close', told: /The disks had interval/ });
  await forgetDefinition(rig);
  t.match(await inForce(rig), { durability: 'close' });
});

t.test('an edit of the definition while the pool is open is not lost', { skip: longOnly }, async (t) => {
  const rig = await PoolRig.create(t, 1);
  await opened(rig, async (pool) => {
    await pool.changeSettings({ snapshotKeep: 2 });
    await edit(rig, { snapshotKeep: 5 });
    await pool.changeSettings({ durability: 'close' });
    t.equal(pool.log.durablePosition, pool.log.head.position, 'a change is durable when it is acknowledged');
  });
  t.match(await inForce(rig), { durability: 'close', snapshotKeep: 5 });
});

t.test('restoring the index keeps the newest settings', async (t) => {
  const rig = await PoolRig.create(t, 1);
  const exportTo = async (name: string): Promise<RecoverySource> => {
    const path = join(rig.root, name);
    await opened(rig, async ({ jobs }) => {
      await jobs.start('export', { path });
      await until('the export ends', async () => !jobs.isActive('export'));
    });
    return { kind: 'import', path };
  };
  const restore = async (source: RecoverySource): Promise<void> => {
    const definition = await readDefinition(rig.folders, 'p');
    const recovery = new PoolRecovery({
      folders: rig.folders,
      definition,
      source,
      log: () => undefined,
      progress: () => undefined,
    });
    await recovery.plan();
    await recovery.carryOut();
    await recovery.forget();
  };
  const loseIndex = async (): Promise<void> => {
    for (const path of [join(rig.root, 'disk0', 'quorum'), rig.folders.state]) await rm(path, { recursive: true });
  };
  await change(rig, { durability: 'interval' });
  const older = await exportTo('older');
  const stale = await readDefinition(rig.folders, 'p');
  await change(rig, { durability: 'close' });
  const newer = await exportTo('newer');

  await forgetDefinition(rig);
  await restore(older);
  await forgetDefinition(rig);
  t.match(await inForce(rig), { durability: 'close' }, 'only the old index knew them');

  await loseIndex();
  await restore(older);
  await forgetDefinition(rig);
  t.match(await inForce(rig), { durability: 'close' }, 'only the definition knew them');

  await loseIndex();
  await writeDefinition(rig.folders, stale);
  await restore(newer);
  t.match(await inForce(rig), { durability: 'close' }, 'only the export knew them');
});
