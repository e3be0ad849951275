/**
 * Makes a disk really hang by freezing its file system (fsfreeze), so that reads work and writes block. It also checks
 * the pool's state afterwards.
 */
import type { Test } from 'tap';
import { open } from 'node:fs/promises';
import { TestPool, until, type Teardown } from './pool.js';
import { run } from './run.js';
import { differences, digests, randomFile, sha256, smallTree } from './tree.js';

export const MiB = 1024 ** 2;
/** The disk to freeze. The first disk both holds data and votes. */
export const HUNG = 0;

/**
 * Freezes a disk's file system and returns a function that thaws it. The test's teardown also thaws it, before removing
 * the pool.
 */
export async function freeze(t: Teardown, pool: TestPool, i: number): Promise<() => Promise<void>> {
  const directory = pool.disks[i] ?? '';
  const thaw = async (): Promise<void> => void (await run('fsfreeze', ['-u', directory], { mayFail: true }));
  t.teardown(thaw);
  await run('fsfreeze', ['-f', directory]);
  return thaw;
}

export const stateOf = async (pool: TestPool, i: number): Promise<string | undefined> =>
  (await pool.status()).disks[i]?.state;

/** Writes a file and returns when it is durable. */
export async function writeDurably(pool: TestPool, name: string, want: Map<string, string>): Promise<void> {
  want.set(name, await randomFile(pool.at(name), 2 * MiB + 17));
  const file = await open(pool.at(name), 'r+');
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Writes many small files to make the log grow, and syncs every hundredth. */
export async function writeSmall(
  pool: TestPool,
  prefix: string,
  count: number,
  want: Map<string, string>,
): Promise<void> {
  for (let n = 0; n < count; n++) {
    const name = `${prefix}-${n}`;
    const file = await open(pool.at(name), 'w');
    try {
      await file.writeFile(Buffer.alloc(6000, n));
      if (n % 100 === 0) await file.sync();
    } finally {
      await file.close();
    }
    want.set(name, await sha256(pool.at(name)));
  }
}

export async function filled(pool: TestPool): Promise<Map<string, string>> {
  await pool.mount();
  await run('cp', ['-a', smallTree, pool.at('tree')]);
  await randomFile(pool.at('big'), 40 * MiB);
  await pool.ostraka(['sync', pool.name]);
  return digests(pool.mountpoint);
}

/**
 * Waits until all disks and voters are online and every blob is intact, then checks that the pool works without two
 * other disks.
 */
export async function wholeAgain(t: Test, pool: TestPool, want: Map<string, string>): Promise<void> {
  const well = async (): Promise<boolean> => {
    const { disks, voters, endangered_blobs } = await pool.status();
    return (
      disks.every(({ state }) => state === 'online') &&
      voters.every(({ state }) => state === 'online') &&
      endangered_blobs === 0
    );
  };
  await until('disks and voters are back, everything is healed', well, 180_000, 500);
  await pool.ostraka(['sync', pool.name]);
  const check = await pool.ostraka(['check', pool.name, '--data'], { limitMs: 300_000 });
  t.match(check.stdout, /has no faults/, 'a check of all data finds nothing wrong');
  await pool.unmount();
  for (const i of [1, 2]) await pool.unmountDisk(i);
  await pool.mount();
  await TestPool.dropCaches();
  t.same(differences(want, await digests(pool.mountpoint)), [], 'it serves what the two others held');
  await pool.unmount();
  for (const i of [1, 2]) await pool.mountDisk(i);
}
