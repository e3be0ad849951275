/**
 * Cuts the power under load (`TestPool.cutPower`), and after each cut damages two of five voters, one of them below its
 * synced mark (I4, I7). Every synced file must be intact. A file that was not synced may be missing or a prefix of
 * itself. The damaged voters must be found and repaired, which the test proves by then removing two of the others. Half
 * of the cuts hit a `MixedPool` while it converts the files.
 */
import t, { type Test } from 'tap';
import { open, readdir, readFile, rm, stat, unlink } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { must, assert } from '../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../src/base/async/clock.js';
import { openNativeDirectory } from '../../../src/data/disk/device/native-disk.js';
import { readSuperblock } from '../../../src/data/disk/identity/superblock-file.js';
import { readVoter } from '../../../src/metadata/quorum/files/voter-reader.js';
import { logName } from '../../../src/metadata/quorum/format/voter-format.js';
import { TestPool, exists, sleep, until } from '../../support/pool.js';
import { MixedPool } from './mixed-pool.js';

const MiB = 1024 ** 2;
const CUTS = Number(process.env.OSTRAKA_CUTS ?? 6);

/** Content of a file by its name: what is found can be judged without a record of it. */
function contentOf(name: string): Buffer {
  let seed = 7;
  for (const char of name) seed = (seed * 31 + char.charCodeAt(0)) >>> 0;
  const random = seededRandom(seed);
  const bytes = random.below(5) === 0 ? random.below(3 * MiB) : random.below(40_000);
  const piece = Buffer.from(random.bytes(1009));
  const out = Buffer.alloc(bytes);
  for (let at = 0; at < bytes; at += piece.length) piece.copy(out, at);
  return out;
}

class Load {
  /** fsync returned. */
  readonly durable = new Set<string>();
  /** Removed, and that was made durable. */
  readonly gone = new Set<string>();
  /** May be there, or not. */
  readonly doubt = new Set<string>();
  /** Closed without fsync. */
  readonly closed = new Set<string>();
  readonly #directory: string;
  readonly #round: number;

  constructor(directory: string, round: number) {
    this.#directory = directory;
    this.#round = round;
  }

  /** Works until the mount dies. */
  async run(lane: number, random: Random): Promise<string> {
    try {
      for (let i = 0; ; i++) await this.#one(`r${this.#round}-${lane}-${i}`, random);
    } catch (error) {
      return (error as NodeJS.ErrnoException).code ?? String(error);
    }
  }

  async #one(name: string, random: Random): Promise<void> {
    this.doubt.add(name);
    const sync = random.below(3) > 0;
    const file = await open(join(this.#directory, name), 'wx');
    try {
      await file.writeFile(contentOf(name));
      if (sync) {
        await file.sync();
        this.durable.add(name);
        this.doubt.delete(name);
      }
    } finally {
      await file.close();
    }
    if (!sync) this.closed.add(name);
    if (random.below(4) > 0) return;
    const [old] = this.durable;
    if (old === undefined) return;
    this.durable.delete(old);
    this.doubt.add(old);
    await unlink(join(this.#directory, old));
    const folder = await open(this.#directory);
    try {
      await folder.sync();
      this.gone.add(old);
      this.doubt.delete(old);
    } finally {
      await folder.close();
    }
  }

  /** What is wrong with what is there now. */
  async verify(): Promise<string[]> {
    const wrong: string[] = [];
    const names = new Set((await readdir(this.#directory)).filter((name) => name.startsWith(`r${this.#round}-`)));
    for (const name of this.durable) {
      if (!names.has(name)) wrong.push(`${name} was synced and is gone`);
    }
    for (const name of this.gone) {
      if (names.has(name)) wrong.push(`${name} was removed durably and is back`);
    }
    for (const name of names) {
      const want = contentOf(name);
      const got = await readFile(join(this.#directory, name));
      const may = this.durable.has(name) ? want : want.subarray(0, got.length);
      if (!got.equals(may)) wrong.push(`${name}: ${got.length} bytes, should be ${want.length}`);
      if (!this.durable.has(name) && !this.doubt.has(name) && !this.gone.has(name)) wrong.push(`${name} is nobody's`);
    }
    return wrong;
  }
}

/** Folders `quorum` of the disks that vote. */
async function voterFolders(pool: TestPool): Promise<string[]> {
  const folders = pool.disks.map((disk) => join(disk, 'quorum'));
  const there = await Promise.all(folders.map(exists));
  return folders.filter((_, i) => there[i]);
}

/**
 * Damages a log entry that the voter has marked as synced. The voter's folder may also hold spare and trimmed log
 * files, in which damage is harmless, and a second copy of an entry that was written again. The entry is therefore
 * found through the mark, and damaged in every file.
 */
async function rotBelowMark(folder: string): Promise<void> {
  const directory = await openNativeDirectory(dirname(folder));
  try {
    const { diskNumber, membership } = await readSuperblock(directory);
    const { broken, mark, table } = await readVoter(directory, { poolId: membership.poolId, voter: diskNumber });
    assert(broken === undefined && mark !== undefined, `a power cut does not break a voter: ${broken}`);
    // A log without synced entries still needs the header of its first file.
    let place = { file: mark.first, offset: 0, bytes: 64 };
    if (mark.point.position > table.base.position) {
      place = table.place(Math.ceil((table.base.position + mark.point.position) / 2));
    }
    const needed = (await readFile(join(folder, logName(place.file)))).subarray(
      place.offset,
      place.offset + place.bytes,
    );
    for (const name of (await readdir(folder)).filter((found) => found.startsWith('log-'))) {
      const at = (await readFile(join(folder, name))).indexOf(needed);
      if (at < 0) continue;
      const file = await open(join(folder, name), 'r+');
      await file.write(Buffer.from([needed.readUInt8(20) ^ 0xff]), 0, 1, at + 20);
      await file.sync();
      await file.close();
    }
  } finally {
    await directory.close();
  }
}

/** Overwrites every 1,000th byte of everything. */
async function rotAll(folder: string): Promise<void> {
  for (const entry of await readdir(folder, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const path = join(entry.parentPath, entry.name);
    const file = await open(path, 'r+');
    for (let at = 5; at < (await stat(path)).size; at += 1000) await file.write(Buffer.from([0xa5]), 0, 1, at);
    await file.close();
  }
}

const allFollow = (pool: TestPool): Promise<void> =>
  until(
    'all voters are online',
    async () => (await pool.status()).voters.every((voter) => voter.state === 'online'),
    60_000,
  );

async function cutPower(t: Test, cuts: number, isMixed: boolean): Promise<void> {
  const pool = await TestPool.create(t, { loopBytes: 400 * MiB, encrypt: isMixed });
  const random = seededRandom(33);
  const loads: Load[] = [];
  await pool.mount();
  const mixed = isMixed ? await MixedPool.around(pool) : undefined;
  const directory = mixed?.work ?? pool.mountpoint;
  for (let round = 0; round < cuts; round++) {
    const load = new Load(directory, round);
    loads.push(load);
    const lanes = [0, 1, 2].map((lane) => load.run(lane, seededRandom(round * 10 + lane)));
    await sleep(1500 + random.below(2500));
    await mixed?.convert();
    await pool.cutPower();
    for (const code of await Promise.all(lanes)) {
      t.match(code, /^(ENOTCONN|ECONNABORTED|EIO)$/, `round ${round}: a writer ended with the mount`);
    }
    t.ok(
      load.durable.size > 0,
      `round ${round}: ${load.durable.size} files were synced, ${load.closed.size} only closed, ${load.doubt.size} in doubt`,
    );

    const folders = await voterFolders(pool);
    const first = round % folders.length;
    const second = (first + 1 + random.below(folders.length - 1)) % folders.length;
    await rotBelowMark(must(folders[first], 'five voters'));
    await rotAll(must(folders[second], 'five voters'));
    await pool.mount();
    for (const [i, before] of loads.entries()) t.same(await before.verify(), [], `round ${round}: files of round ${i}`);
    const broken = (await pool.daemonLog()).filter((line) => /voter \d+ is broken and will be repaired/.test(line));
    t.ok(broken.length >= 2, `round ${round}: both damaged voters were found: ${broken.length}`);
    await allFollow(pool);
    t.equal((await pool.status()).endangered_blobs, 0);

    // The repaired voters must be fully usable, so the pool must work without two that were never damaged.
    await pool.unmount();
    const others = folders.filter((_, i) => i !== first && i !== second);
    for (const folder of others.slice(0, 2)) await rm(folder, { recursive: true });
    await rm(join(pool.root, 'state'), { recursive: true });
    await pool.mount();
    t.same(await load.verify(), [], `round ${round}: without two of the others`);
    if (mixed !== undefined) t.same(await mixed.verify(), [], `round ${round}: the other files and the snapshot`);
    await allFollow(pool);
    // What was verified is the beginning of the next round: nothing is in doubt any more.
    for (const name of [...load.doubt]) {
      if (await exists(join(directory, name))) await unlink(join(directory, name));
    }
    await pool.ostraka(['sync', pool.name]);
    for (const name of load.doubt) load.gone.add(name);
    load.doubt.clear();
  }
  if (mixed !== undefined) {
    await mixed.converted();
    t.same(await mixed.check(), [], 'the conversion has finished cleanly');
  }
  await pool.unmount();
}

const mixedCuts = Math.floor(CUTS / 2);
const plainCuts = Math.ceil(CUTS / 2);
t.test(`${plainCuts} power cuts, two of five voters rotted after each`, (t) => cutPower(t, plainCuts, false));
t.test(`${mixedCuts} more on an encrypted, compressed pool, during a conversion`, { skip: mixedCuts === 0 }, (t) =>
  cutPower(t, mixedCuts, true),
);
