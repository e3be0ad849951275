/** A pool and copies of its disks, for tests of diverging histories. Each is opened in this process. */
import { createHash } from 'node:crypto';
import { mkdir, mkdtemp, readdir, readFile, rename, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createPool } from '../../src/pool/offline/create-pool.js';
import { nativeEnvironment } from '../../src/pool/environment.js';
import type { Folders } from '../../src/pool/config/folders.js';
import { importPool } from '../../src/admin/offline/import-pool.js';
import type { Pool } from '../../src/pool/pool.js';
import { readDefinition } from '../../src/pool/config/pool-definition.js';
import { PoolRecovery } from '../../src/pool/offline/recover-pool.js';
import { openPool } from '../../src/pool/open-pool.js';
import { openQuorumLog } from '../../src/metadata/quorum/open.js';
import type { OpenQuorumLog } from '../../src/metadata/quorum/api/quorum-log.js';
import { forgetJournals } from '../support/janitor.js';
import type { Teardown } from '../support/pool.js';
import { run } from '../support/run.js';
import { writeFile } from './pool-rig.js';

const quiet = (): void => undefined;

/** Leads as format version 1 did: the disks get no lineage and no features. */
const withoutLineage: OpenQuorumLog = (options) => openQuorumLog({ ...options, lineage: undefined });

export class CopiedPool {
  /** Opens it as format version 1 did. */
  legacy = false;

  private constructor(
    readonly root: string,
    readonly name: string,
  ) {}

  /** Creates a 4+2 pool. Disks 1 to 5 vote. */
  static async create(t: Teardown): Promise<CopiedPool> {
    const pool = new CopiedPool(await mkdtemp(join(tmpdir(), 'ostraka-copy-')), 'original');
    t.teardown(async () => {
      await forgetJournals(pool.folders.config);
      await rm(pool.root, { recursive: true, force: true });
    });
    for (const disk of pool.disks) await mkdir(disk, { recursive: true });
    await createPool({
      folders: pool.folders,
      name: pool.name,
      disks: pool.disks,
      code: undefined,
      witnesses: [],
      zones: [],
    });
    return pool;
  }

  get folders(): Folders {
    return { config: join(this.root, 'config'), state: join(this.root, 'state'), run: join(this.root, 'run') };
  }

  get disks(): string[] {
    return [1, 2, 3, 4, 5, 6].map((number) => this.disk(number));
  }

  disk(number: number): string {
    return join(this.root, this.name, `disk${number}`);
  }

  /** Copies all disks, and imports them under another name. */
  async copy(name = 'copy'): Promise<CopiedPool> {
    const copy = new CopiedPool(this.root, name);
    copy.legacy = this.legacy;
    await run('cp', ['-a', '--sparse=always', join(this.root, this.name), join(this.root, name)]);
    await importPool({ folders: this.folders, directories: copy.disks, name });
    return copy;
  }

  /** Opens the pool for as long as `use` takes. */
  async use<T>(use: (pool: Pool) => Promise<T>): Promise<T> {
    const definition = await readDefinition(this.folders, this.name);
    const native = nativeEnvironment(this.folders, definition, quiet);
    const environment = this.legacy ? { ...native, layers: { openQuorumLog: withoutLineage } } : native;
    const pool = await openPool({
      environment,
      definition,
      readOnly: false,
      log: quiet,
      progress: quiet,
      onInvalidate: quiet,
    });
    try {
      return await use(pool);
    } finally {
      await pool.close();
    }
  }

  /** Opens the pool once for each name, and writes a file of that name. */
  async write(...names: string[]): Promise<void> {
    for (const name of names) await this.use((pool) => writeFile(pool, name, contentOf(name)));
  }

  async recover(): Promise<void> {
    const definition = await readDefinition(this.folders, this.name);
    const recovery = new PoolRecovery({
      folders: this.folders,
      definition,
      source: { kind: 'survivor' },
      log: quiet,
      progress: quiet,
    });
    await recovery.plan();
    await recovery.carryOut();
  }

  async takeAway(...numbers: number[]): Promise<void> {
    for (const number of numbers) await rename(this.disk(number), `${this.disk(number)}.away`);
  }

  async bringBack(...numbers: number[]): Promise<void> {
    for (const number of numbers) {
      await rm(this.disk(number), { recursive: true, force: true });
      await rename(`${this.disk(number)}.away`, this.disk(number));
    }
  }

  /** Takes these disks away, and puts copies of the other pool's in their places. */
  async swapIn(other: CopiedPool, ...numbers: number[]): Promise<void> {
    await this.takeAway(...numbers);
    for (const number of numbers) {
      await run('cp', ['-a', '--sparse=always', other.disk(number), `${this.disk(number)}.new`]);
      await rename(`${this.disk(number)}.new`, this.disk(number));
    }
  }
}

/** Large enough for a blob of its own. */
export function contentOf(name: string): Buffer {
  return Buffer.alloc(300_000, `${name} `);
}

/** The names, modification times and contents of everything in a directory. */
export async function fingerprint(directory: string): Promise<string[]> {
  const lines: string[] = [];
  for (const name of (await readdir(directory, { recursive: true })).sort()) {
    const path = join(directory, name);
    const found = await stat(path);
    const content = found.isFile() && found.size < 2 ** 24 ? await readFile(path) : '';
    lines.push(`${name} ${found.mtimeMs} ${createHash('sha1').update(content).digest('hex')}`);
  }
  return lines;
}
