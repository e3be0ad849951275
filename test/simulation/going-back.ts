/**
 * Takes a copy of the simulated pool back to its newest index backup, with the steps of `ostraka recover`, and then
 * forward again (I14). Every file that has not changed since the backup must be readable. The older index must reuse no
 * number, and must free nothing that the newer one needs, even if its files are deleted.
 */
import { must } from '../../src/base/assert.js';
import { seededRandom } from '../../src/base/async/clock.js';
import { createCipher } from '../../src/base/crypto/message-cipher.js';
import type { BlobId } from '../../src/base/data/ids.js';
import { OperatingError } from '../../src/base/errors.js';
import { aboutView } from '../../src/pool/jobs/index-backup-job.js';
import type { PoolEnvironment } from '../../src/pool/environment.js';
import { openPool } from '../../src/pool/open-pool.js';
import type { Pool } from '../../src/pool/pool.js';
import { backupCopies } from '../../src/engine/durability/recover/index-backup-order.js';
import { BACKUP_DIRECTORY, readBackup } from '../../src/engine/durability/recover/index-backups.js';
import { relocate } from '../../src/engine/durability/recover/relocate.js';
import { finishRestore, restoreRows } from '../../src/engine/durability/recover/restore.js';
import { extents, inodes, tryDecodeLocation } from '../../src/engine/durability/survey/rows.js';
import { ExportReader, exportRows } from '../../src/metadata/index/export.js';
import { KeyReader } from '../../src/metadata/index/kv/keys.js';
import type { InodeRow } from '../../src/metadata/index/schema/inode-row.js';
import { blobKey, tableRange, TABLES } from '../../src/metadata/index/schema/tables.js';
import { sameTime } from '../../src/engine/namespace/api/file-times.js';
import { expect } from './violation.js';
import { onCopy } from './world/diverged-copy.js';
import type { World } from './world/world.js';
import { ignoreFailure } from '../support/ignore-failure.js';

/** The services of the older index run for this long, which includes their first search for stranded records. */
const RUN_MS = 6000;
const DELETED_NAMES_MAX = 40;
const quiet = (): void => undefined;
const reading = ({ index }: Pool): Parameters<typeof inodes>[0] => ({ view: index, pause: async () => undefined });

/** The disks must be without faults. It does nothing if they hold no backup. */
export async function goBack(world: World): Promise<void> {
  const hasBackup = ({ number }: { number: number }): boolean => {
    const paths = world.machine.mounted(world.directory(number))?.paths() ?? [];
    return paths.some((path) => path.startsWith(`${BACKUP_DIRECTORY}/`) && path.endsWith('.ostraka'));
  };
  if (world.membership.members.some(hasBackup)) {
    await onCopy(world, seededRandom(world.seed), (environment) => travel(world, environment));
  }
}

async function travel(world: World, environment: PoolEnvironment): Promise<void> {
  const { clock } = environment;
  const cipher = createCipher('export', world);
  const open = (readOnly: boolean): Promise<Pool> =>
    openPool({ environment, definition: world.definition, readOnly, log: quiet, progress: quiet, onInvalidate: quiet });
  const restore = async (pool: Pool, pieces: AsyncIterable<Buffer>): Promise<readonly BlobId[]> => {
    await restoreRows(
      { index: pool.index, clock, progress: quiet },
      await ExportReader.open(pieces, 'the source', cipher),
    );
    const { lostBlobs } = await relocate({ ...pool, clock, progress: quiet });
    await finishRestore(pool.index, pool.log.epoch);
    return lostBlobs;
  };

  let pool = await open(true);
  const { nextIno } = pool.namespace.metadataStore.counters;
  const present = await inodesOf(pool);
  const view = pool.index.view();
  const newer: Buffer[] = [];
  for await (const piece of exportRows(view, aboutView(view, pool.diskSet, clock), async () => undefined, cipher)) {
    newer.push(Buffer.from(piece));
  }
  view.close();
  const disks = pool.diskSet.members().flatMap(({ disk }) => disk ?? []);
  const { disk, name, about } = must((await backupCopies(disks, clock.now().seconds, cipher))[0], 'there is a backup');
  await restore(pool, readBackup(disk, name));
  for (const ino of world.contentChanges.since(must(about, 'the backup has a header'))) present.delete(ino);
  await readUnchanged(world, pool, present);
  await pool.close();

  pool = await open(false);
  expect(
    pool.namespace.metadataStore.counters.nextIno >= nextIno,
    'I14 going back',
    `numbers below ${nextIno} are handed out again`,
  );
  for (const { key } of await pool.index.scan(tableRange(TABLES.dirent, DELETED_NAMES_MAX))) {
    const reader = new KeyReader(key);
    // Directories and locked files stay.
    await (async () => pool.namespace.unlink(reader.number(), reader.restText()))().catch(ignoreFailure);
  }
  await clock.sleep(RUN_MS);
  await pool.close();

  pool = await open(true);
  const lost = await restore(pool, piecesOf(newer));
  expect(
    lost.length === 0,
    'I14 going back',
    `the older index has freed blob ${lost[0] ?? ''}, which the newer one needs`,
  );
  await pool.close();
  world.count('returns to an index backup');
}

async function* piecesOf(pieces: readonly Buffer[]): AsyncGenerator<Buffer, void, undefined> {
  yield* pieces;
}

async function inodesOf(pool: Pool): Promise<Map<number, InodeRow | undefined>> {
  const found = new Map<number, InodeRow | undefined>();
  for await (const { ino, row } of inodes(reading(pool))) found.set(ino, row);
  return found;
}

function isUnchanged(before: InodeRow, now: InodeRow | undefined): boolean {
  if (now === undefined || now.links === 0 || now.generation !== before.generation || now.size !== before.size) {
    return false;
  }
  return now.changes === before.changes && sameTime(now.mtime, before.mtime) && sameTime(now.ctime, before.ctime);
}

async function readUnchanged(
  world: World,
  pool: Pool,
  present: ReadonlyMap<number, InodeRow | undefined>,
): Promise<void> {
  const restored = await inodesOf(pool);
  for await (const { ino, generation, extent } of extents(reading(pool))) {
    const row = restored.get(ino);
    if (
      extent.kind !== 'blob' ||
      row?.generation !== generation ||
      extent.offset >= row.size ||
      !isUnchanged(row, present.get(ino))
    ) {
      continue;
    }
    const location = must(
      tryDecodeLocation(must(await pool.index.get(blobKey(extent.blob)), 'a blob')),
      'an intact row',
    );
    const failure = await pool.storage
      .read(location, extent.blobOffset, Buffer.alloc(extent.bytes))
      .catch((error: unknown) => {
        if (!(error instanceof OperatingError)) throw error;
        return error.message;
      });
    expect(
      failure === undefined,
      'I14 going back',
      `inode ${ino} has not changed since the backup, and is lost: ${failure ?? ''}`,
    );
    world.count('extents read after a return to an index backup');
  }
}
