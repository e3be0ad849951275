/** Sets up a pool with a backup in a store in memory, damages either of them, and restores the backup. */
import { must } from '../../../src/base/assert.js';
import { OperatingError } from '../../../src/base/errors.js';
import type { BackupSettings } from '../../../src/copies/backup/backup-service.js';
import { restoreBackup, type BackupRestoreOptions } from '../../../src/copies/backup/restore/restore.js';
import type { BackupCheckResult, PointReport } from '../../../src/copies/backup/common/results.js';
import { contentOf, ROOT, type Test, writeFile } from '../../engine/namespace/fixture.js';
import { MemoryBucket } from './repository/memory-bucket.js';
import { digestOf, noise, TestBackup } from './repository/support.js';
import { type Machine, STORE, World, definerOf } from './machines.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

export async function withStore(t: Test, settings: Partial<BackupSettings> = {}, bucket = new MemoryBucket()) {
  const world = new World(t);
  world.store = await TestBackup.create(bucket);
  const nas = await world.start('nas');
  await nas.define(settings, STORE);
  return { world, nas, bucket };
}

/** Writes a file that does not compress, and returns its digest. */
export async function writeNoise({ pool }: Machine, name: string, bytes: number, parent = ROOT): Promise<string> {
  const content = noise(parseInt(digestOf(Buffer.from(`${name} ${bytes}`)).slice(0, 8), 16), bytes);
  await writeFile(pool.namespace, parent, name, content);
  return digestOf(content);
}

/** Makes the blobs unreadable that `write` stores. Returns a function that brings them back. */
export async function unreadably(
  { pool: { storage, namespace } }: Machine,
  write: () => Promise<unknown>,
): Promise<() => void> {
  await namespace.packer.packAll();
  const before = new Set(storage.blobs.keys());
  const read = storage.read.bind(storage);
  await write();
  const lost = new Set([...storage.blobs.keys()].filter((blob) => !before.has(blob)));
  storage.read = (location, ...rest) =>
    lost.has(location.blob) ? Promise.reject(new OperatingError('EIO', 'lost')) : read(location, ...rest);
  return () => lost.clear();
}

export const check = (machine: Machine, how = {}): Promise<BackupCheckResult> =>
  machine.perform(undefined, (work) => machine.check('b', { latest: false, quick: false, ...how }, work));

export async function pointsOf(machine: Machine): Promise<PointReport[]> {
  const { target } = await machine.definitions.get('b');
  return machine.perform(undefined, (work) =>
    machine.withDestination(target, undefined, work, (opened) => opened.points()),
  );
}

export const largestOf = (bucket: MemoryBucket): string =>
  must(bucket.keys().sort((a, b) => bucket.bytes(b) - bucket.bytes(a))[0], 'a key');

/** Restores into the root of a new pool. `digest` gives undefined for a path that is absent or cannot be read. */
export async function restored(
  world: World,
  options: Partial<BackupRestoreOptions> = {},
  address = STORE,
  into?: Machine,
) {
  const machine = into ?? (await world.start('new'));
  const { namespace } = machine.pool;
  const { incomplete } = await machine.perform(undefined, (work) =>
    machine.readFrom({ address }, undefined, work, (target) =>
      restoreBackup(
        machine.backupContext,
        target,
        { into: [], path: [], accounts: false, exact: false, definer: definerOf(machine), ...options },
        work,
      ),
    ),
  );
  const find = async (path: string): Promise<number> => {
    let ino = ROOT;
    for (const name of path.split('/').slice(1)) ino &&= (await namespace.metadataStore.dirent(ino, name))?.ino ?? 0;
    return ino;
  };
  const digest = async (path: string): Promise<string | undefined> => {
    const ino = await find(path);
    return ino === 0 ? undefined : contentOf(namespace, ino).then(digestOf, ignoreFailure);
  };
  return { machine, named: incomplete?.paths ?? [], find, digest };
}
