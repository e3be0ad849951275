/** Tests what scrub and check report to the operator about damaged index replicas. */
import { readdirSync, readFileSync } from 'node:fs';
import { mkdir, readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { rot } from '../../metadata/index/rot.js';
import { TestPool, until } from '../../support/pool.js';

const NAMES = 300;
const PREFIX = 'rottenname';

/** A mounted pool whose replicas hold the names, and were verified after the start. */
async function filled(test: Test): Promise<TestPool> {
  const pool = await TestPool.create(test);
  await pool.mount();
  for (let at = 0; at < NAMES; at++) await mkdir(pool.at(`${PREFIX}${at}`));
  await pool.remount();
  const pid = await pool.pid();
  const verified = (line: string): boolean =>
    line.includes(`"pid":${pid},`) && line.includes('the replicas of the index were verified');
  await until('the replicas are verified', async () => (await pool.daemonLog()).some(verified), 60_000);
  return pool;
}

t.test('all five replicas are damaged', async (test) => {
  const pool = await filled(test);
  const replicas = pool.disks.slice(0, 5).map((disk) => join(disk, 'quorum/replica/replica.sqlite'));
  for (const path of replicas) rot(path, PREFIX);
  const check = await pool.ostraka(['check', pool.name], { mayFail: true });
  test.equal(check.code, 7);
  test.match(check.stdout, /error metadata: the index replica on disk 5 is damaged/);
  test.not((await pool.status()).health, 'good');
  const scrub = await pool.ostraka(['scrub', pool.name, '--watch'], { limitMs: 120_000 });
  test.match(
    scrub.stdout,
    /Metadata verified: 5 index replicas, 1 working replica, 5 logs, 6 superblocks, 6 lineage records/,
  );
  test.match(scrub.stdout, /The index replica on disk 1 was damaged and is repaired/);
  test.match(await pool.json(['scrub', pool.name, '--status']), {
    health: 'good',
    history: [{ result: { metadata: { repaired: 5, damaged: 0 } } }],
  });
  await pool.unmount();
  for (const path of replicas) test.ok(readFileSync(path).includes(`${PREFIX}17`));
  await rm(join(pool.root, 'state', 'working'), { recursive: true });
  await pool.mount();
  test.equal((await readdir(pool.mountpoint)).filter((name) => name.startsWith(PREFIX)).length, NAMES);
});

t.test('a damaged working replica is replaced under the mount, and the scrub continues', async (test) => {
  const pool = await filled(test);
  const folder = join(pool.root, 'state', 'working');
  const pid = await pool.pid();
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    if (name.endsWith('.sqlite')) rot(join(folder, name), PREFIX);
  }
  const scrub = await pool.ostraka(['scrub', pool.name, '--watch'], { limitMs: 120_000 });
  test.match(scrub.stdout, /The working replica was damaged and is repaired/);
  test.not(await pool.pid(), pid);
  await TestPool.dropCaches();
  test.equal((await readdir(pool.mountpoint)).filter((name) => name.startsWith(PREFIX)).length, NAMES);
});
