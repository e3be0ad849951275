/** Tests that the check for room for a copy counts the space that a file system reserves for root. */
import t from 'tap';
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MiB } from '../../src/base/limits.js';
import { checkFreeSpace } from '../../src/base/free-space.js';

t.test(
  'root has what is kept from others',
  { skip: process.getuid?.() !== 0 && 'mounting a small file system needs root' },
  (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'ostraka-room-'));
    const image = join(folder, 'image');
    const there = join(folder, 'there');
    mkdirSync(there);
    execFileSync('truncate', ['-s', '16M', image]);
    execFileSync('mkfs.ext4', ['-qF', '-m', '50', image]);
    execFileSync('mount', ['-o', 'loop', image, there]);
    t.teardown(() => {
      execFileSync('umount', ['-l', there]);
      rmSync(folder, { recursive: true });
    });
    const { bavail, bsize } = statfsSync(there);
    checkFreeSpace(there, bavail * bsize + 4 * MiB);
    t.throws(
      () => {
        checkFreeSpace(there, 16 * MiB);
      },
      { code: 'ENOSPC', message: /^16 MiB are needed, and 1\d MiB are free/ },
    );
    t.end();
  },
);
