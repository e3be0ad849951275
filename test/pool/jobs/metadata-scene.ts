/** Provides an in-process pool whose metadata files tests can damage. */
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { REPLICA_CHECK_BYTES_MAX } from '../../../src/metadata/index/limits.js';
import type { PoolCheckResult } from '../../../src/pool/jobs/check-job.js';
import type { Pool } from '../../../src/pool/pool.js';
import type { FullScrubResult } from '../../../src/engine/durability/metadata/full-scrub.js';
import type { MetadataReport } from '../../../src/engine/durability/metadata/report.js';
import type { JobStatus } from '../../../src/engine/durability/jobs/progress.js';
import { until } from '../../support/pool.js';
import { caller, PoolRig } from '../pool-rig.js';

export const MARKED = 'a value that only this row has';
export const LIMIT_MS = 120_000;

export class Scene {
  pool!: Pool;
  ino = 0;

  constructor(readonly rig: PoolRig) {}

  /** A pool whose replicas are too large to be verified at the start. */
  static async create(test: Test, disks = 6): Promise<Scene> {
    const scene = new Scene(await PoolRig.create(test, disks));
    scene.pool = await scene.rig.open();
    const { namespace } = scene.pool;
    scene.ino = (await namespace.mkdir(1, 'marked', 0o755, caller)).ino;
    await namespace.setxattr(
      scene.ino,
      'user.marked',
      Buffer.from(`${'.'.repeat(500)}${MARKED}${'.'.repeat(3000)}`),
      0,
    );
    await scene.fill('filler', 25);
    await scene.rig.close(scene.pool);
    test.ok(scene.replicas.every((path) => statSync(path).size > REPLICA_CHECK_BYTES_MAX));
    return scene;
  }

  async fill(name: string, values: number): Promise<void> {
    const { namespace } = this.pool;
    for (let at = 0; at < values; at++) {
      const { ino } = await namespace.mkdir(1, `${name}${at}`, 0o755, caller);
      await namespace.setxattr(ino, 'user.filler', Buffer.alloc(60_000, at), 0);
    }
  }

  async open(readOnly = false): Promise<void> {
    this.pool = await this.rig.open(readOnly);
  }

  /** Opens the pool after the loss of the working replica, and reads the marked row. */
  async reboot(): Promise<boolean> {
    await this.rig.close(this.pool);
    rmSync(join(this.rig.folders.state, 'working'), { recursive: true });
    await this.open();
    return this.pool.log.writable && (await this.readsMarked());
  }

  async readsMarked(): Promise<boolean> {
    return (await this.pool.namespace.getxattr(this.ino, 'user.marked'))?.includes(MARKED) === true;
  }

  get voters(): string[] {
    return this.pool.diskSet.membership.members.filter(({ voter }) => voter).map(({ directory }) => directory);
  }

  get replicas(): string[] {
    return this.voters.map((directory) => join(directory, 'quorum/replica/replica.sqlite'));
  }

  get working(): string {
    const folder = join(this.rig.folders.state, 'working');
    const names = readdirSync(folder, { recursive: true, encoding: 'utf8' });
    return join(
      folder,
      must(
        names.find((name) => name.endsWith('.sqlite')),
        'there is one',
      ),
    );
  }

  async run(kind: string, options = {}): Promise<JobStatus> {
    const { jobs } = this.pool;
    await jobs.start(kind, options);
    await until(`${kind} ends`, () => Promise.resolve(!jobs.isActive(kind)), LIMIT_MS, 20);
    return jobs.status(kind);
  }

  async scrub(): Promise<MetadataReport & { state: string }> {
    const { state, result } = await this.run('scrub');
    return { state, ...must((result as FullScrubResult).metadata, 'it is reported') };
  }

  async check(repair = false): Promise<PoolCheckResult> {
    return (await this.run('check', { repair })).result as PoolCheckResult;
  }
}

export const intact = (path: string): boolean => readFileSync(path).includes(MARKED);

export function filesIn(folder: string, prefix: string): string[] {
  const names = readdirSync(folder).filter((name) => name.startsWith(prefix));
  return names.sort().map((name) => join(folder, name));
}

export const voterFile = (voter: string | undefined, prefix: string, at = -1): string =>
  must(filesIn(join(voter ?? '', 'quorum'), prefix).at(at), `there is a ${prefix} file`);
