/**
 * Tests a real mount that loses accepted writes, because too many disks fail. An append through any descriptor must not
 * leave zeros in the middle of the file (I3, I4). The file has its old content, and can be written once it is reopened.
 */
import t from 'tap';
import { appendFile, open, readFile, rename, writeFile } from 'node:fs/promises';
import { pattern } from '../../engine/namespace/fixture.js';
import { TestPool, until } from '../../support/pool.js';

const OLD = pattern(100_000, 1);
const LOST_BYTES = 2_000_000;
const FAILED = /^(EIO|EROFS)$/;

const codeOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => 'none',
    (error: NodeJS.ErrnoException) => error.code ?? String(error),
  );

async function online(pool: TestPool, disks: number): Promise<boolean> {
  return (await pool.status()).disks.filter(({ state }) => state === 'online').length === disks;
}

t.test('appended to after a failed commit', async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  await pool.ostraka(['settings', pool.name, 'commit-interval=60s']);
  await writeFile(pool.at('f'), OLD);
  await pool.ostraka(['sync', pool.name]);
  const file = await open(pool.at('f'), 'a+');
  const other = await open(pool.at('f'), 'r+');
  // Also when the test fails: the mount cannot go while they are open.
  t.teardown(() => Promise.all([codeOf(file.close()), codeOf(other.close())]).then(() => undefined));
  const away = pool.disks.slice(0, 3);
  // A command would inherit the descriptors, and commit the file when it closes them.
  await file.write(pattern(LOST_BYTES, 2));
  for (const disk of away) await rename(disk, `${disk}.away`);
  await until('writes are refused', async () => FAILED.test(await codeOf(file.write('more'))), 60_000);
  t.match(await codeOf(file.sync()), FAILED, 'it is lost, and told');
  t.match(await codeOf(other.sync()), FAILED, 'to every descriptor');
  for (const disk of away) await rename(`${disk}.away`, disk);
  await until('all disks are back', () => online(pool, 6), 120_000);
  await until('it can be written', async () => (await codeOf(writeFile(pool.at('g'), 'g'))) === 'none', 120_000);

  t.match(await codeOf(file.write('behind')), FAILED, 'a program that keeps writing gets the error');
  t.match(await codeOf(other.write('behind', OLD.length + LOST_BYTES)), FAILED, 'through any descriptor');
  t.ok(OLD.equals(await readFile(pool.at('f'))), 'a reader gets the old content');
  await appendFile(pool.at('f'), 'again');
  await codeOf(file.close());
  await codeOf(other.close());

  t.match((await pool.ostraka(['sync', pool.name], { mayFail: true })).stderr, 'was lost');
  await pool.remount();
  t.ok((await readFile(pool.at('f'))).equals(Buffer.concat([OLD, Buffer.from('again')])), 'also after a mount');
  await pool.unmount();
});
