/**
 * Runs docs/guides/full-disks.md on loop devices, compares the status with its table, and then takes away each disk in
 * turn.
 */
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { shell } from '../../support/place.js';
import { mainProgram, TestPool } from '../../support/pool.js';
import { readSource } from '../../support/sources.js';
import { digests, randomFile } from '../../support/tree.js';

const TERABYTE = 200 * MiB;
/** The size of each disk, and how much it holds. */
const DISKS = Object.entries({ a: [3, 2.5], b: [4, 3.3], c: [5, 4.2], new: [6, 0] } as const);
const FILE_BYTES = TERABYTE / 10;

t.test('three full disks and an empty one become a pool with parity', { timeout: 900_000 }, async (t) => {
  // A small file system spends a tenth on itself, and the pool keeps a reserve.
  const loopBytes = DISKS.map(([, [size]]) => size * TERABYTE + 128 * MiB);
  const pool = await TestPool.create(t, { name: 'media', disks: DISKS.length, loopBytes, raw: true });
  const original = new Map<string, string>();
  for (const [at, [name, [, used]]] of DISKS.entries()) {
    const disk = pool.disks[at] ?? '';
    await shell('ln -s "$1" "$2"', [disk, join(pool.root, name)]);
    for (let file = 0; file < (used * TERABYTE) / FILE_BYTES; file++) {
      await randomFile(join(disk, `film ${file}`), FILE_BYTES - file);
    }
    for (const [path, digest] of await digests(disk)) original.set(`${name}/${path}`, digest);
  }
  const survived: unknown[] = [];
  let printed = '';
  for (const [, commands = ''] of (await readSource('docs/guides/full-disks.md')).text.matchAll(
    /^```sh\n([^]*?)^```/gm,
  )) {
    const script = commands.replaceAll('/mnt/', `${pool.root}/`).replaceAll('/srv/media', pool.mountpoint);
    const command = `ostraka() { '${process.execPath}' '${mainProgram}' "$@"; }`;
    ({ stdout: printed } = await shell(`${command}\n${script}`, [], {
      env: { ...pool.env, NODE_OPTIONS: '' },
      limitMs: 600_000,
    }));
    t.comment(printed);
    survived.push((await pool.status()).disks_may_fail);
  }
  t.same(survived, [0, 0, 1]);
  t.match(printed, 'now survives the loss of any 1 disk.\n');
  await pool.unmount();
  for (const [at, [name]] of DISKS.entries()) {
    await pool.unmountDisk(at);
    await pool.mount();
    t.same(await digests(pool.mountpoint), original, `all files are intact without the disk ${name}`);
    await pool.unmount();
    await pool.mountDisk(at);
  }
});
