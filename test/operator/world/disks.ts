/** Damages and pulls the disks of the pool. It never does more than the pool has promised to survive. */
import { mkdir, open, readdir, readFile, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { ignoreCodes } from '../../../src/base/expected-errors.js';
import { RECORD_MAGIC } from '../../../src/data/storage/format/record.js';
import { RECORD_HEADER_BYTES } from '../../../src/data/storage/limits.js';
import { claim, eventually } from '../claims.js';
import type { Dice } from '../dice.js';
import type { Machine } from './machine.js';

/** Every class of the pool has this parity. */
export const PARITY = 2;
/** Where the header of a record has the number of its blob. */
const BLOB_FIELD = 56;

export async function filesBelow(directory: string): Promise<string[]> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true }).catch(ignoreCodes('ENOENT'));
  const files = (entries ?? []).filter((entry) => entry.isFile());
  return files.map(({ parentPath, name }) => join(parentPath, name)).sort();
}

export async function overwrite(path: string, offset: number, bytes: Buffer): Promise<void> {
  const file = await open(path, 'r+');
  await file.write(bytes, 0, bytes.length, offset).finally(() => file.close());
}

async function damageRecords(disk: string, isChosen: (blob: number) => boolean): Promise<void> {
  const damageSegment = async (path: string): Promise<void> => {
    const segment = await readFile(path);
    for (let at = segment.indexOf(RECORD_MAGIC); at >= 0; at = segment.indexOf(RECORD_MAGIC, at + 1)) {
      const blob = Number(segment.readBigUInt64LE(at + BLOB_FIELD));
      if (isChosen(blob)) await overwrite(path, at + RECORD_HEADER_BYTES, Buffer.from('rotten bytes'));
    }
  };
  // The daemon may delete a segment meanwhile.
  for (const path of await filesBelow(join(disk, 'segments'))) await damageSegment(path).catch(ignoreCodes('ENOENT'));
}

export class Disks {
  /** The one disk that may have damage of which the pool does not know. */
  rotten: string | undefined;

  constructor(private readonly world: Machine) {}

  /** Returns the data disks that are in use. */
  async present() {
    const { disks } = await this.world.call('status', {});
    return disks.filter(({ role, present }) => role === 'data' && present);
  }

  async newDirectory(): Promise<string> {
    const directory = this.world.scratch('disk');
    await mkdir(directory);
    return directory;
  }

  async rot(dice: Dice): Promise<string> {
    const { path } = dice.pick(await this.present());
    this.rotten ??= path;
    await damageRecords(this.rotten, () => true);
    return this.rotten;
  }

  /** Takes a disk away from the running pool for good. */
  async kill(path: string): Promise<void> {
    await rm(path, { recursive: true, maxRetries: 10 });
    await eventually('the pool misses the disk', async () => {
      const present = await this.present();
      return present.every((disk) => disk.path !== path);
    });
  }

  /** Damages all shards of a file, and lets a scrub find that. */
  async lose(path: string): Promise<void> {
    await this.world.call('sync', {});
    const { blobs } = await this.world.call('where', { path });
    const isOfFile = (number: number): boolean => blobs.some(({ blob }) => blob === number);
    for (const disk of await this.present()) await damageRecords(disk.path, isOfFile);
    const { state } = await this.world.tryJob('scrub');
    claim('the end of a scrub that meets lost data', state, 'failed');
  }

  /** Chooses disks to do without. The rotten one is the first, because no status can allow for its damage. */
  async #choose(dice: Dice, count: number): Promise<string[]> {
    const paths = dice.shuffled(await this.present()).map(({ path }) => path);
    paths.sort((a, b) => Number(b === this.rotten) - Number(a === this.rotten));
    return paths.slice(0, count);
  }

  async takeOffline(dice: Dice): Promise<string[]> {
    await this.awaitRedundancy();
    const paths = await this.#choose(dice, dice.between(1, PARITY));
    for (const disk of paths) await this.world.call('offline', { disk });
    return paths;
  }

  async bringOnline(paths: readonly string[]): Promise<void> {
    for (const disk of paths) await this.world.call('online', { disk });
    if (paths.length > 0) await this.awaitRedundancy();
  }

  /** The pool must get there without a command (I19). */
  async awaitRedundancy(): Promise<void> {
    await eventually('full redundancy returns', async () => {
      const { disks_may_fail: mayFail, problems } = await this.world.call('status', {});
      if (mayFail !== PARITY) throw new Error(`${mayFail} disks may fail: ${JSON.stringify(problems)}`);
      return true;
    });
  }

  /** Pulls as many disks as the status allows. */
  async pullAllowed(dice: Dice, wiped?: string): Promise<void> {
    const ask = () => this.world.call('status', {});
    await eventually('the pool knows what it survives', async () => (await ask()).survival?.known === true);
    const { disks_may_fail: mayFail } = await ask();
    await this.pull(dice, mayFail ?? 0, wiped);
  }

  /**
   * Kills the daemon, pulls disks, and reads all files with a new daemon.
   * @param wiped a disk that the pool has said it does not need; it is emptied for good
   */
  async pull(dice: Dice, count: number, wiped?: string): Promise<void> {
    const { world } = this;
    const pulled = await this.#choose(dice, count);
    world.log(`  pulling ${pulled.length} disks`);
    await world.crash();
    if (wiped !== undefined) await rm(wiped, { recursive: true, force: true });
    if (wiped === this.rotten) this.rotten = undefined;
    for (const path of pulled) await rename(path, `${path}.pulled`);
    await world.start();
    await world.verifyFiles();
    for (const path of pulled) await rename(`${path}.pulled`, path);
    await eventually('the pulled disks return', async () => {
      const present = await this.present();
      return pulled.every((path) => present.some((disk) => disk.path === path));
    });
  }
}
