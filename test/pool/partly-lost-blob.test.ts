/** Tests that intact data stays readable, and that jobs end, when a blob has lost more than its code can rebuild. */
import t from 'tap';
import { open, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../src/base/assert.js';
import type { Pool } from '../../src/pool/pool.js';
import { pattern } from '../engine/namespace/fixture.js';
import { until } from '../support/pool.js';
import { caller, PoolRig, writeFile } from './pool-rig.js';

/** Flips the first byte of where `needle` lies in a disk's segments. */
async function damage(directory: string, needle: Buffer): Promise<void> {
  for (const entry of await readdir(join(directory, 'segments'), { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const file = await open(join(entry.parentPath, entry.name), 'r+');
    try {
      const at = (await file.readFile()).indexOf(needle);
      if (at < 0) continue;
      await file.write(Buffer.from([must(needle[0], 'a byte') ^ 1]), 0, 1, at);
      return;
    } finally {
      await file.close();
    }
  }
  throw new Error('it is on no disk');
}

/** False: it cannot be read. */
async function isRead(pool: Pool, ino: number, handle: number, at: number, content: Buffer): Promise<boolean> {
  try {
    const read = await pool.namespace.read(ino, handle, at, content.length);
    const same = Buffer.concat(read.pieces).equals(content);
    read.release();
    if (!same) throw new Error(`other bytes at ${at}`);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EIO') throw error;
    return false;
  }
}

t.test('small files', async (t) => {
  const rig = await PoolRig.create(t, 1);
  let pool = await rig.open();
  const contents = Array.from({ length: 200 }, (_, seed) => pattern(8192, seed));
  const inos: number[] = [];
  for (const [name, content] of contents.entries()) inos.push(await writeFile(pool, `f${name}`, content));
  await pool.namespace.packer.packAll();
  await pool.namespace.syncAll();
  await rig.close(pool);
  await damage(must(rig.disks(1)[0], 'a disk'), must(contents[100], 'a file').subarray(4000, 4064));
  pool = await rig.open();
  const lost: number[] = [];
  for (const [name, content] of contents.entries()) {
    const ino = must(inos[name], 'it was written');
    const handle = await pool.namespace.open(ino, 0, caller);
    if (!(await isRead(pool, ino, handle, 0, content))) lost.push(name);
    await pool.namespace.release(ino, handle);
  }
  t.ok(lost.includes(100));
  t.ok(lost.length <= 3, `lost with what shares a frame with it: ${lost.join(', ')}`);
  await rig.close(pool);
});

t.test('a large file, read page by page where it fails, as the kernel does', async (t) => {
  const rig = await PoolRig.create(t, 1);
  let pool = await rig.open();
  const content = pattern(16 << 20, 7);
  const ino = await writeFile(pool, 'big', content);
  await pool.namespace.syncAll();
  await rig.close(pool);
  await damage(must(rig.disks(1)[0], 'a disk'), content.subarray(2_000_000, 2_000_064));
  pool = await rig.open();
  const handle = await pool.namespace.open(ino, 0, caller);
  const lost: number[] = [];
  const step = 128 << 10;
  for (let at = 0; at < content.length; at += step) {
    if (!(await isRead(pool, ino, handle, at, content.subarray(at, at + step)))) {
      for (let page = at; page < at + step; page += 4096) {
        if (!(await isRead(pool, ino, handle, page, content.subarray(page, page + 4096)))) lost.push(page);
      }
    }
  }
  t.ok(lost.length > 0 && lost.length <= 4, `one frame: ${lost.join(', ')}`);
  await pool.namespace.release(ino, handle);
  await rig.close(pool);
});

t.test('a scrub ends although heal keeps missing the same segment files', async (t) => {
  const rig = await PoolRig.create(t);
  const first = await rig.open();
  await writeFile(first, 'lost', pattern(300_000, 1));
  await rig.close(first);
  for (const segments of rig.disks(3).map((disk) => join(disk, 'segments'))) {
    for (const name of await readdir(segments)) await rm(join(segments, name));
  }
  const { jobs } = await rig.open();
  await jobs.start('scrub');
  await until('the scrub ends', async () => !jobs.isActive('scrub'), 60_000);
  t.match(jobs.status('scrub'), { state: 'failed', message: /could not be repaired/ });
});
