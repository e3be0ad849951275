/**
 * Tests on several file systems that freed ranges become free space and that overwriting takes no new space. btrfs must
 * be asked for both.
 */
import t from 'tap';
import { Buffer } from 'node:buffer';
import { statfs } from 'node:fs/promises';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import type { DiskFile } from '../../../../src/data/disk/device/disk.js';
import { openNativeDirectory } from '../../../../src/data/disk/device/native-disk.js';
import { SimulatedMachine } from '../../../support/simulated/machine.js';
import { freesParts } from '../../../../src/data/disk/device/trial.js';
import { fileSystemWarnings } from '../../../../src/pool/members/candidates.js';
import { TestPool } from '../../../support/pool.js';
import { run } from '../../../support/run.js';

const FILE_BYTES = 32 * MiB;

for (const fileSystem of ['ext4', 'btrfs'] as const) {
  t.test(fileSystem, async (t) => {
    const pool = await TestPool.create(t, { disks: 1, loopBytes: 256 * MiB, fileSystem, raw: true });
    const [path = ''] = pool.disks;
    const disk = await openNativeDirectory(path);
    t.teardown(() => disk.close());
    t.ok(await freesParts(disk));
    t.same(
      (await disk.list('')).filter((name) => name !== 'lost+found'),
      [],
      'the trial leaves nothing',
    );
    await disk.makeDirectory('folder');
    const usedBytes = async (): Promise<number> => {
      await run('sync', ['-f', path]);
      const { blocks, bfree, bsize } = await statfs(path);
      return (blocks - bfree) * bsize;
    };
    const fill = async (file: DiskFile, from: number, step: number, bytes: number): Promise<void> => {
      for (let at = from; at < FILE_BYTES; at += step) await file.write(at, [Buffer.alloc(bytes, at / KiB)]);
    };
    const before = await usedBytes();
    const file = await disk.open('folder/file', { create: true, write: true });
    await file.preallocate(0, FILE_BYTES / 2, { mayGrow: true });
    await file.preallocate(FILE_BYTES / 2, FILE_BYTES / 2);
    await fill(file, 0, MiB, MiB);
    const full = (await usedBytes()) - before;
    t.ok(full >= FILE_BYTES && full < FILE_BYTES * 1.1, `${full} bytes for ${FILE_BYTES}`);
    await fill(file, 0, 16 * KiB, 4 * KiB);
    const over = (await usedBytes()) - before;
    t.ok(over < FILE_BYTES * 1.1, `${over} bytes after a quarter of its pages was written over`);
    for (let at = 0; at < FILE_BYTES; at += 512 * KiB) await file.punch(at, 256 * KiB);
    const half = (await usedBytes()) - before;
    t.ok(half < FILE_BYTES * 0.6, `${half} bytes when every other record is gone`);
    for (const mayGrow of [false, true]) {
      await t.rejects(file.preallocate(FILE_BYTES, 512 * MiB, { mayGrow }), { code: 'ENOSPC' });
      const refused = (await usedBytes()) - before;
      t.ok(refused < half + MiB, `${refused} bytes after there was no room for more`);
      t.equal(await file.size(), FILE_BYTES, 'and it is no longer');
    }
    await file.close();
  });
}

t.test('a file system that cannot free part of a file', async (t) => {
  const machine = new SimulatedMachine(seededRandom(1));
  machine.addDisk('/d', { capacityBytes: 64 * MiB });
  const disk = machine.open('/d');
  t.ok(await freesParts(disk));
  machine.medium('/d').wholeFiles = true;
  t.notOk(await freesParts(disk));
  t.same(await disk.list(''), []);
  const good = { directory: '/good', freesParts: true, inMemory: false };
  t.same(fileSystemWarnings([good]), []);
  t.match(
    fileSystemWarnings([
      good,
      { ...good, directory: '/ntfs', freesParts: false },
      { ...good, directory: '/shm', inMemory: true },
    ]),
    [/in memory[^]*: \/shm\./, /file system of \/ntfs cannot free part of a file/],
  );
});
