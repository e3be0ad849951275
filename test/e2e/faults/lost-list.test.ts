/** Tests on a real mount that `lost list` names exactly the files that fail to read. */
import { randomBytes } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { open, readdir, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { KiB, MiB } from '../../../src/base/limits.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { TestPool, until } from '../../support/pool.js';

interface Listed {
  readonly path: string;
  readonly waits_for: readonly number[];
}

const SIZES = [9 * KiB, 70 * KiB, 300 * KiB, MiB];

async function failingPaths(pool: TestPool, contents: ReadonlyMap<string, Buffer>): Promise<string[]> {
  const failing: string[] = [];
  for (const [name, content] of contents) {
    // readFile takes a short read for the end, and would miss the error that follows.
    const read = await buffer(createReadStream(pool.at(name))).catch(() => undefined);
    if (read === undefined) failing.push(`/${name}`);
    else if (!read.equals(content)) throw new Error(`${name} has wrong content`);
  }
  return failing.sort();
}

async function listLost(pool: TestPool): Promise<Listed[]> {
  const { files } = (await pool.json(['lost', 'list', pool.name, '--all'])) as { files: Listed[] };
  return files;
}

const pathsIn = (files: readonly Listed[]): string[] => files.map(({ path }) => path).sort();
const readStatus = async (pool: TestPool): Promise<StatusReport> =>
  (await pool.json(['status', pool.name])) as StatusReport;

/** Overwrites the second half of each segment file. */
async function damageSegments(disk: string): Promise<void> {
  for (const name of await readdir(join(disk, 'segments'))) {
    const segment = await open(join(disk, 'segments', name), 'r+');
    const written = (await segment.readFile()).findLastIndex((byte) => byte !== 0);
    const half = Math.floor(written / 2);
    await segment.write(randomBytes(half), 0, half, half).finally(() => segment.close());
  }
}

await t.test('the list follows the disks, and tells waiting files from lost ones', async (t) => {
  const pool = await TestPool.create(t, { disks: 5, initArguments: ['--code', '2+1'] });
  await pool.mount();
  const contents = new Map<string, Buffer>();
  for (let file = 0; file < 80; file++) {
    contents.set(`file-${file}`, randomBytes(must(SIZES[file % SIZES.length], 'there are sizes')));
  }
  for (const [name, content] of contents) await writeFile(pool.at(name), content);
  const { disks } = await readStatus(pool);
  const numbers = disks.filter(({ voter }) => !voter).map(({ number }) => number);
  const directories = numbers.map((number) => must(pool.disks[number - 1], 'the pool has the disk'));
  await pool.unmount();

  for (const directory of directories) await rename(directory, `${directory}.away`);
  await pool.mount();
  const waiting = await listLost(pool);
  t.ok(waiting.length > 0 && waiting.length < contents.size, `${waiting.length} files are listed before any read`);
  t.same(pathsIn(waiting), await failingPaths(pool, contents));
  t.same(new Set(waiting.map(({ waits_for }) => waits_for.join())), new Set([numbers.join()]));
  const codes = (await readStatus(pool)).problems.map(({ code }) => code);
  t.same([codes.includes('blobs-unreadable'), codes.includes('blobs-lost')], [true, false]);

  for (const directory of directories) await rename(`${directory}.away`, directory);
  await until('the list is empty', async () => (await listLost(pool)).length === 0, 120_000);
  t.same(await failingPaths(pool, contents), []);
  await pool.unmount();

  for (const directory of directories) await damageSegments(directory);
  await pool.mount();
  await pool.ostraka(['scrub', pool.name, '--watch'], { mayFail: true });
  const lost = await listLost(pool);
  t.ok(lost.length > 0, `${lost.length} files are lost`);
  t.same(pathsIn(lost), await failingPaths(pool, contents));
  t.same(
    lost.flatMap(({ waits_for }) => waits_for),
    [],
  );
});
