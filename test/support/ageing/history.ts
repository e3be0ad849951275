/**
 * Ages a pool. Workloads write in turn, and delete just enough to keep the model's data at a given share of the
 * capacity. Every write therefore fits (I18), and any error ends the history. Snapshots come and go. A seed determines
 * everything that is written.
 */
import { must } from '../../../src/base/assert.js';
import { type Random, seededRandom } from '../../../src/base/async/clock.js';
import type { Drive } from './drive.js';
import { contentOf, Model, type Piece } from './model.js';
import { type Scene, type Workload, type WorkloadName, WORKLOADS } from './workloads.js';

/** One step writes this share of the capacity. */
const STEP_SHARE = 1 / 200;
/**
 * A snapshot is taken in one of this many steps. The oldest is deleted once they keep this share of the capacity, or
 * are too many.
 */
const SNAPSHOT_STEPS = 30;
const SNAPSHOT_SHARE_MAX = 0.03;
const SNAPSHOTS_MAX = 3;

export interface HistoryOptions {
  readonly seed: number;
  readonly capacityBytes: number;
  /** The share of the capacity that the data may take. */
  readonly fill: number;
  /** The share of the data that each workload gets at first. */
  readonly shares: Partial<Record<WorkloadName, number>>;
  readonly takesSnapshots: boolean;
  /** By default it is STEP_SHARE of the capacity. */
  readonly stepBytes?: number;
}

export class AgeingHistory implements Scene {
  readonly model: Model;
  readonly random: Random;
  readonly stepBytes: number;
  /** The caller lowers it when a disk dies. */
  capacityBytes: number;
  readonly #workloads: { readonly workload: Workload; readonly share: number }[];
  #snapshots = 0;

  constructor(
    readonly drive: Drive,
    private readonly options: HistoryOptions,
  ) {
    this.random = seededRandom(options.seed);
    this.model = new Model(this.random);
    this.capacityBytes = options.capacityBytes;
    this.stepBytes = options.stepBytes ?? Math.floor(options.capacityBytes * STEP_SHARE);
    const shares = Object.entries(options.shares) as [WorkloadName, number][];
    this.#workloads = shares.map(([name, share]) => ({ workload: new WORKLOADS[name](this), share }));
  }

  get fill(): number {
    return this.model.usedBytes / this.capacityBytes;
  }

  /** Fills the pool. @param pause is called after each step */
  async begin(pause?: () => Promise<void>): Promise<void> {
    const bytes = this.capacityBytes * this.options.fill;
    for (const { workload, share } of this.#workloads) await workload.begin(bytes * share);
    while (this.model.usedBytes < this.capacityBytes * this.options.fill - 4 * this.stepBytes) {
      await pause?.();
      await this.#pick(this.#workloads).workload.step();
    }
  }

  #pick<T>(some: readonly T[]): T {
    return must(some[this.random.below(some.length)], 'there are some');
  }

  async step(): Promise<void> {
    const { model, drive, random } = this;
    await this.#pick(this.#workloads).workload.step();
    if (!this.options.takesSnapshots || random.below(SNAPSHOT_STEPS) > 0) return;
    if (model.snapshots.size === SNAPSHOTS_MAX) await this.#deleteSnapshot();
    const name = `snapshot-${this.#snapshots++}`;
    await drive.createSnapshot(name);
    model.createSnapshot(name);
  }

  async makeRoom(bytes: number): Promise<void> {
    const { model } = this;
    while (model.usedBytes + bytes > this.capacityBytes * this.options.fill) {
      const shrinkable = this.#workloads.filter(({ workload }) => workload.bytes > 0 && workload.canShrink !== false);
      const [largest] = shrinkable.sort((a, b) => b.workload.bytes / b.share - a.workload.bytes / a.share);
      const keepsTooMuch = model.snapshotBytes > this.capacityBytes * SNAPSHOT_SHARE_MAX;
      if (largest === undefined || keepsTooMuch) await this.#deleteSnapshot();
      else await largest.workload.shrink();
    }
  }

  /** The oldest snapshot is read a last time, when the repacker has had most time to move its data. */
  async #deleteSnapshot(): Promise<void> {
    const [name, { files }] = must([...this.model.snapshots][0], 'the pool has data that can be deleted');
    const sample = Array.from({ length: 4 }, () => this.#pick([...files]));
    for (const [path, pieces] of sample) expectContent(`${path} in ${name}`, await this.drive.read(path, name), pieces);
    await this.drive.deleteSnapshot(name);
    this.model.deleteSnapshot(name);
  }

  /** Reads every file, version and snapshot. @throws if one differs from the model */
  async verify(): Promise<void> {
    const { model, drive } = this;
    for (const [path, pieces] of model.files) expectContent(path, await drive.read(path), pieces);
    for (const [name, pieces] of model.versions) {
      const [key = '', version = ''] = name.split('/');
      expectContent(name, await drive.get(key, version), pieces);
    }
    for (const [name, { files }] of model.snapshots) {
      for (const [path, pieces] of files) expectContent(`${path} in ${name}`, await drive.read(path, name), pieces);
    }
  }
}

function expectContent(what: string, found: Buffer, pieces: readonly Piece[]): void {
  if (!found.equals(contentOf(pieces))) throw new Error(`${what} differs from the model`);
}
