/** Sends files to a disk that works, and to one that runs out of room below its file system. */
import { open, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../../../src/base/limits.js';
import { BackgroundSync } from '../../../../../src/copies/backup/restore/extract/write-back.js';
import { lacking } from '../../../../support/place.js';
import { run } from '../../../../support/run.js';
import { scratch } from '../browse/support.js';

async function writeLargeFile(directory: string): Promise<void> {
  const content = Buffer.alloc(16 * MiB, 1);
  const writeBack = new BackgroundSync();
  await writeFile(join(directory, 'large'), content);
  const handle = await open(directory);
  writeBack.wrote({ fd: handle.fd, name: 'large' }, content.length);
  await handle.close();
  await writeBack.finish();
}

t.test('a write that the disk loses is a failure', { skip: await lacking('mkfs.ext4') }, async (t) => {
  const cwd = await scratch(t);
  const shell = (script: string) => run('sh', ['-ec', script], { cwd });
  await t.resolves(writeLargeFile(cwd));
  await shell('mkdir small mounted; mount -t tmpfs -o size=8M none small');
  try {
    await shell(
      'truncate -s 64M small/disk; mkfs.ext4 -q -O ^has_journal small/disk; mount -o loop small/disk mounted',
    );
    await t.rejects(writeLargeFile(join(cwd, 'mounted')), { message: /the disk has not stored the files/ });
  } finally {
    await shell('umount --lazy mounted small');
  }
});
