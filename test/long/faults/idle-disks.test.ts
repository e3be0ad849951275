/** Tests that watching an idle pool causes no I/O on its disks, and still notices a file system that has stopped. */
import { randomBytes } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { basename } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { lacking, shell } from '../../support/place.js';
import { sleep, TestPool, until } from '../../support/pool.js';

const skip = await lacking('xfs_io', 'mkfs.xfs', 'mkfs.btrfs');
/** This is longer than the interval at which the daemon reads its own status. */
const QUIET_ROUNDS = 8;
const ROUND_MS = 5000;

t.test('idle disks', { skip }, async (t) => {
  const pool = await TestPool.create(t, { raw: true });
  for (const [i, type] of (['ext4', 'ext4', 'ext4', 'xfs', 'btrfs', 'ext4'] as const).entries()) {
    await pool.attach(i, 320 * MiB, type);
  }
  await pool.init(['--code', '2+4']);
  await pool.mount();
  const data = randomBytes(5 * MiB);
  await writeFile(pool.at('file'), data);

  const requests = async (loop: string): Promise<string> => {
    const [reads, , , , writes] = (await readFile(`/sys/block/${basename(loop)}/stat`, 'utf8')).trim().split(/\s+/);
    return `${reads}/${writes}`;
  };
  // The pool and the file systems finish their work first.
  let last = '';
  let quiet = 0;
  for (let round = 0; round < 6 * QUIET_ROUNDS && quiet < QUIET_ROUNDS; round++) {
    await writeFile('/proc/sys/vm/drop_caches', '3');
    await pool.status();
    await shell('df "$1"', [pool.mountpoint]);
    await sleep(ROUND_MS);
    const now = (await Promise.all(pool.loops.map(requests))).join(' ');
    t.comment(now);
    quiet = now === last ? quiet + 1 : 0;
    last = now;
  }
  t.equal(quiet, QUIET_ROUNDS, 'probes, status and df neither read nor write');
  t.equal(await readFile(pool.at('file')).then((read) => read.equals(data)), true);
});

const FAULTS = [
  ['ext4', 'a shutdown', 'xfs_io -x -c shutdown "$1"'],
  ['xfs', 'a shutdown', 'xfs_io -x -c shutdown "$1"'],
  [
    'ext4',
    'errors=remount-ro',
    'mount -o remount,errors=remount-ro "$1"; echo test >"/sys/fs/ext4/${2##*/}/trigger_fs_error"',
  ],
  ['ext4', 'a vanished device', 'sync -f "$1"; truncate -s 0 "$3"; losetup -c "$2"'],
] as const;

for (const [type, name, script] of FAULTS) {
  t.test(`${name} on ${type} is noticed without a write or a status`, { skip }, async (t) => {
    // The last disk has no vote, so nothing writes to it.
    const pool = await TestPool.create(t, { raw: true });
    await pool.attach(5, 320 * MiB, type);
    await pool.init();
    await pool.mount();
    await sleep(ROUND_MS);
    await shell(
      script,
      [pool.disks, pool.loops, pool.images].map((each) => each[5] ?? ''),
    );
    await until(
      'the disk is offline',
      async () => (await pool.daemonLog()).some((line) => line.includes('disk 6 is offline')),
      60_000,
    );
    await sleep(ROUND_MS);
    t.notMatch((await pool.daemonLog()).join(), /disk 6 is online/);
    t.equal((await pool.status()).health, 'degraded');
    await pool.unmount();
    t.equal((await pool.status()).health, 'degraded', 'also while the pool is closed');
  });
}
