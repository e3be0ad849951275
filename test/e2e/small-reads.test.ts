/**
 * Tests that opening a small file puts the right content into the kernel's cache, even if the file changes at that
 * moment.
 */
import t from 'tap';
import { randomBytes } from 'node:crypto';
import { appendFile, readFile, stat, truncate, writeFile } from 'node:fs/promises';
import type { FrontEndReport } from '../../src/admin/monitoring/api/front-end-report.js';
import { TestPool } from '../support/pool.js';
import { longOnly } from '../support/tier.js';

const FILES = 600;
const pool = await TestPool.create(t, { disks: 3 });
await pool.mount();

/** Files of which the kernel knows nothing: rows and pieces of packs, ending in a page or with one. */
async function coldFiles(prefix: string): Promise<{ path: string; content: Buffer }[]> {
  const sizes = [1, 300, 4096, 5000, 8192, 20_001];
  const files = Array.from({ length: FILES }, (_, n) => ({
    path: pool.at(`${prefix}${n}`),
    content: randomBytes(sizes[n % sizes.length] ?? 0),
  }));
  for (const { path, content } of files) await writeFile(path, content);
  await pool.remount();
  return files;
}

async function wrongOf(files: readonly { path: string; content: Buffer }[]): Promise<string[]> {
  const wrong: string[] = [];
  for (const { path, content } of files) {
    if (!(await readFile(path)).equals(content) || (await stat(path)).size !== content.length) wrong.push(path);
  }
  return wrong;
}

t.test('read one after the other, few of them need a READ', async (t) => {
  t.same(await wrongOf(await coldFiles('read')), []);
  const { operations } = ((await pool.json(['status', pool.name])) as { front_end: FrontEndReport }).front_end;
  const count = (name: string): number => operations.find(({ operation }) => operation === name)?.count ?? 0;
  t.equal(count('OPEN'), FILES);
  t.ok(count('READ') < FILES / 5, `${count('READ')} READ`);
  t.ok(count('GETATTR') < FILES / 5, `${count('GETATTR')} GETATTR`);
});

t.test('opened while others read, cut, extend and overwrite them', { skip: longOnly }, async (t) => {
  const files = await coldFiles('race');
  const more = randomBytes(700);
  const changes: readonly ((path: string, old: Buffer) => Promise<Buffer>)[] = [
    (path, old) => truncate(path, old.length >> 1).then(() => old.subarray(0, old.length >> 1)),
    (path, old) => truncate(path, old.length + 9).then(() => Buffer.concat([old, Buffer.alloc(9)])),
    (path, old) => appendFile(path, more).then(() => Buffer.concat([old, more])),
    (path) => writeFile(path, more).then(() => more),
    (path, old) => writeFile(path, more, { flag: 'r+' }).then(() => Buffer.concat([more, old.subarray(more.length)])),
    (path, old) => readFile(path).then(() => old),
    (path, old) => stat(path).then(() => old),
  ];
  for (const [n, file] of files.entries()) {
    const change = async (): Promise<void> => {
      file.content = (await changes[n % changes.length]?.(file.path, file.content)) ?? file.content;
    };
    const read = (): Promise<unknown> => readFile(file.path);
    await Promise.all((Math.floor(n / 42) % 2 === 0 ? [read, change] : [change, read]).map((begin) => begin()));
  }
  t.same(await wrongOf(files), [], 'as the kernel has them');
  await pool.remount();
  t.same(await wrongOf(files), [], 'as the pool has them');
});
