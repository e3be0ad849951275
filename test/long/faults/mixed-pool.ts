/**
 * Sets up a mounted pool that is encrypted and compressed, and has three storage classes and a snapshot. Its own files
 * lie in all classes, and some exist only in the snapshot. A test works in `work`, whose class changes back and forth
 * so that a conversion is under way.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, open, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../../src/base/assert.js';
import { KiB, MiB } from '../../../src/base/limits.js';
import { ControlClient } from '../../../src/admin/socket/control-client.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { TestPool, until, type PoolOptions, type Teardown } from '../../support/pool.js';
import { describeTree, differences } from '../../support/tree.js';
import type { ControlRequest } from '../../../src/admin/operations.js';

/** Like STANDARD in a pool of six disks, each class survives the loss of two. */
const CLASSES = [
  { name: 'ARCHIVE', code: '3+2', compression: 6 },
  { name: 'RAW', code: '2+2', compression: 0 },
];
const SNAPSHOT = 'first';
/** The directories with the pool's own files, and their classes. */
const OWN = { standard: 'STANDARD', archive: 'ARCHIVE', raw: 'RAW', 'work/own': 'STANDARD' };

/** Returns random content, of which two thirds compress to about half. */
export function partlyCompressible(bytes: number): Buffer {
  const content = randomBytes(bytes);
  const runBytes = 100_000;
  for (let at = 0; at < bytes; at += runBytes) {
    if ((at / runBytes) % 3 !== 2) content.write(content.toString('hex', at, at + runBytes / 2), at, 'latin1');
  }
  return content;
}

export class MixedPool {
  /** The directory whose data `convert` converts. */
  readonly work: string;
  /** The descriptions of the pool's own trees, by their paths. */
  readonly #trees = new Map<string, Map<string, string>>();
  #changes = 0;

  private constructor(readonly pool: TestPool) {
    this.work = pool.at('work');
  }

  static async create(t: Teardown, options: PoolOptions = {}): Promise<MixedPool> {
    const pool = await TestPool.create(t, { ...options, encrypt: true });
    await pool.mount();
    return MixedPool.around(pool);
  }

  /** Sets up an encrypted pool that is mounted already. */
  static async around(pool: TestPool): Promise<MixedPool> {
    const mixed = new MixedPool(pool);
    await pool.ostraka(['settings', pool.name, 'compression=zstd:1']);
    for (const definition of CLASSES) await mixed.#ask({ verb: 'class-define', ...definition });
    for (const [path, name] of Object.entries(OWN)) await mixed.#fill(pool.at(path), name);
    await pool.ostraka(['snapshot', 'create', pool.name, SNAPSHOT]);
    for (const path of Object.keys(OWN)) {
      mixed.#trees.set(pool.at('.ostraka/snapshots', SNAPSHOT, path), await describeTree(pool.at(path)));
      for (const name of ['deleted', 'small0']) await rm(pool.at(path, name));
      const file = await open(pool.at(path, 'large'), 'r+');
      await file.write(partlyCompressible(300 * KiB), 0, 300 * KiB, MiB + 1);
      await file.sync();
      await file.close();
      mixed.#trees.set(pool.at(path), await describeTree(pool.at(path)));
    }
    return mixed;
  }

  async #fill(directory: string, name: string): Promise<void> {
    await mkdir(directory, { recursive: true });
    await this.#setClass(directory, name);
    await writeFile(join(directory, 'large'), partlyCompressible(directory.startsWith(this.work) ? 9 * MiB : 2 * MiB));
    await writeFile(join(directory, 'deleted'), partlyCompressible(500 * KiB));
    await writeFile(join(directory, 'random'), randomBytes(200 * KiB));
    for (let i = 0; i < 8; i++) await writeFile(join(directory, `small${i}`), partlyCompressible(100 + 5000 * i));
  }

  /** A request takes milliseconds, and a command would take longer than many conversions. */
  async #ask(request: ControlRequest): Promise<unknown> {
    const { root, name } = this.pool;
    const client = must(await ControlClient.connect(join(root, 'run', `${name}.sock`)), 'the daemon runs');
    return client.request(request).finally(() => client.close());
  }

  async #setClass(path: string, name: string): Promise<void> {
    await this.#ask({ verb: 'class-set', ino: (await stat(path)).ino, name });
  }

  async status(): Promise<StatusReport> {
    return (await this.#ask({ verb: 'status' })) as StatusReport;
  }

  /**
   * Resolves at a moment when the conversion job is running and has data left. If no data awaits it, `work` gets
   * another class first.
   * @param others paths that get that class too
   */
  async convert(...others: readonly string[]): Promise<void> {
    const isUnderWay = async (): Promise<boolean> => {
      const { awaiting_conversion: awaiting, jobs } = await this.status();
      const { files, complete } = must(awaiting ?? undefined, 'the pool is open');
      if (files > 0) return jobs.some(({ kind, state }) => kind === 'convert' && state === 'running');
      if (!complete) return false;
      const name = CLASSES[this.#changes++ % (CLASSES.length + 1)]?.name ?? 'STANDARD';
      for (const path of [this.work, ...others]) await this.#setClass(path, name);
      return false;
    };
    await until('a conversion is under way', isUnderWay, 120_000, 10);
  }

  /** Waits until all data matches its class. */
  async converted(): Promise<void> {
    const isDone = async (): Promise<boolean> => {
      const { awaiting_conversion: awaiting, jobs } = await this.status();
      if (awaiting?.files === 0 && awaiting.complete) return true;
      throw new Error(JSON.stringify([awaiting, jobs.find(({ kind }) => kind === 'convert')]));
    };
    await until('the conversion ends', isDone, 300_000);
  }

  /** Compares the pool's own files and its snapshot with what was written, and returns the differences. */
  async verify(): Promise<string[]> {
    const wrong: string[] = [];
    for (const [path, want] of this.#trees) {
      wrong.push(...differences(want, await describeTree(path)).map((line) => `${path}/${line}`));
    }
    return wrong;
  }

  /** Runs `ostraka check --data`, and returns its output if it fails. */
  async check(): Promise<string[]> {
    const { code, stdout, stderr } = await this.pool.ostraka(['check', this.pool.name, '--data'], {
      mayFail: true,
      limitMs: 600_000,
    });
    return code === 0 ? [] : [stdout, stderr];
  }

  /** Deletes the snapshot and the pool's own files, and `work` with all that is in it. */
  async remove(): Promise<void> {
    await this.pool.ostraka(['snapshot', 'delete', this.pool.name, SNAPSHOT]);
    for (const path of [...Object.keys(OWN), 'work']) await rm(this.pool.at(path), { recursive: true });
    this.#trees.clear();
  }
}
