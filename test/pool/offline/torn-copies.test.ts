/** Tests that a shard copy torn by a power cut never replaces a good shard in a pool that was recovered earlier. */
import t from 'tap';
import { open, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';
import type { Pool } from '../../../src/pool/pool.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { PoolRecovery } from '../../../src/pool/offline/recover-pool.js';
import { aboutView, writeFileDurably } from '../../../src/pool/jobs/index-backup-job.js';
import { freeStranded, type StrandedOptions } from '../../../src/engine/durability/space/orphans.js';
import { surveyBlobs } from '../../../src/engine/durability/survey/survey.js';
import { exportRows } from '../../../src/metadata/index/export.js';
import { tableRange, TABLES } from '../../../src/metadata/index/schema/tables.js';
import { segmentPath } from '../../../src/data/storage/format/segment-format.js';
import { RECORD_HEADER_BYTES } from '../../../src/data/storage/limits.js';
import { pattern } from '../../engine/namespace/fixture.js';
import { until } from '../../support/pool.js';
import { PoolRig, readFile, writeFile } from '../pool-rig.js';
import { byTier } from '../../support/tier.js';

const big = pattern(4_000_000, 3);

async function exportTo(rig: PoolRig, pool: Pool): Promise<void> {
  const view = pool.index.view();
  await writeFileDurably(
    join(rig.root, 'export'),
    exportRows(view, aboutView(view, pool.diskSet, systemClock), () => Promise.resolve()),
  );
  view.close();
}

async function importAgain(rig: PoolRig): Promise<void> {
  const definition = await readDefinition(rig.folders, 'p');
  const source = { kind: 'import', path: join(rig.root, 'export') } as const;
  const recovery = new PoolRecovery({
    folders: rig.folders,
    definition,
    source,
    log: () => undefined,
    progress: () => undefined,
  });
  await recovery.plan();
  await recovery.carryOut();
}

for (const during of byTier(['start'], ['start', 'recovery'])) {
  t.test(
    `a torn copy that a power cut left does not take the place of a shard whose disk is away during a ${during}`,
    async (t) => {
      const rig = await PoolRig.create(t, 7);
      let pool = await rig.open();
      await writeFile(pool, 'big', big);
      await pool.namespace.syncAll();
      // Once there was a recovery.
      await exportTo(rig, pool);
      await rig.close(pool);
      await importAgain(rig);

      pool = await rig.open();
      let found;
      for await (const { blobs } of surveyBlobs(pool.index, systemClock)) found ??= blobs[0]?.location;
      const location = must(found, 'a blob is there');
      const before = must(location.shards[0], 'with shards');
      const directoryOf = (number: number): string =>
        must(
          pool.diskSet.members().find(({ member }) => member.number === number),
          'a member',
        ).member.directory;
      const home = directoryOf(before.disk);
      // Compaction, drain or heal copies it, and the power goes before any of that was synced: the header got to the
      // disk, the frames did not.
      const copy = must(
        (await pool.storage.rebuild(location, [0], { avoid: new Set([before.disk]) })).location.shards[0],
        'copied',
      );
      const torn = join(directoryOf(copy.disk), segmentPath(copy.segment));
      pool.storage.leave();
      await rig.close(pool);
      const file = await open(torn, 'r+');
      await file.write(Buffer.alloc(256 * 1024), 0, 256 * 1024, copy.offset + RECORD_HEADER_BYTES);
      await file.close();

      // One disk is not there at the next start.
      await rename(home, `${home}.away`);
      if (during === 'recovery') await importAgain(rig);
      pool = await rig.open();
      const { index, storage, namespace, diskSet } = pool;
      const search = {
        index,
        storage,
        namespace,
        diskSet,
        clock: systemClock,
        log: () => undefined,
        stopped: () => false,
      };
      await freeStranded(search);
      await rename(`${home}.away`, home);
      await diskSet.probeNow();
      // The disk's return also starts the pool's own search. This one lets a second search overtake it while it
      // examines a record.
      const overtaken = {
        scan: () => storage.scan(),
        current: (where) => storage.current(where),
        postponed: () => [],
        postpone: (record) => storage.postpone(record),
        protectionOf: (...args) => storage.protectionOf(...args),
        syncRecord: (record) => storage.syncRecord(record),
        freeRecord: (record) => storage.freeRecord(record),
        inspect: async (...args) => {
          await freeStranded(search);
          return storage.inspect(...args);
        },
      } satisfies StrandedOptions['storage'];
      await freeStranded({ ...search, storage: overtaken });
      await index.durable();
      await until('the old places are freed', async () => (await index.scan(tableRange(TABLES.free, 1))).length === 0);
      const now = must(await namespace.metadataStore.locations.find(location.blob), 'it is there');
      t.same(await storage.inspect(now, 'frames'), [], 'all shards are good');
      // As many disks as the pool can lose.
      const others = location.shards.slice(1, 3).map(({ disk }) => directoryOf(disk));
      await rig.close(pool);
      for (const disk of others) await rename(disk, `${disk}.lost`);
      pool = await rig.open();
      t.ok(
        (await readFile(pool, 'big').catch((error: unknown) => Buffer.from(String(error)))).equals(big),
        'nothing is lost',
      );
      await rig.close(pool);
    },
  );
}
