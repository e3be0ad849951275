/** Keeps the error counts of the disks in the index, so that they outlast the daemon until the operator clears them. */
import * as v from 'valibot';
import { Mutex } from '../../base/async/mutex.js';
import type { DiskNumber } from '../../base/data/ids.js';
import { integer } from '../../base/data/schemas.js';
import { asOperatingError } from '../../base/errors.js';
import type { Supervisor } from '../../base/tasks/supervisor.js';
import type { SetMember } from '../../data/disk/disk-set.js';
import type { ServiceDependencies } from '../../engine/durability/jobs/dependencies.js';
import { diskErrorsKey, encodeSetting, jsonSetting } from '../../metadata/index/schema/pool-rows.js';

/**
 * How often the error counts of the disks are recorded, if they have changed. A crash forgets the errors of at most
 * this time.
 */
const DISK_ERRORS_SAVE_MS = 10_000;

/** Pairs of a disk's number and its count. Disks without errors are left out. */
const rowSchema = v.array(v.tuple([integer(1), integer(1)]));

type DiskErrorsOptions = Pick<ServiceDependencies, 'index' | 'diskSet' | 'log'>;

export class DiskErrors {
  readonly #options: DiskErrorsOptions;
  readonly #saving = new Mutex();
  /** What is added to the count of the disk set, which began with this daemon. It is negative after a clearing. */
  #offsets: ReadonlyMap<DiskNumber, number>;
  #saved: string;

  private constructor(options: DiskErrorsOptions, counts: readonly [DiskNumber, number][]) {
    this.#options = options;
    this.#offsets = new Map(counts);
    this.#saved = JSON.stringify(counts);
  }

  /** A damaged row restarts the counts. */
  static async open(options: DiskErrorsOptions): Promise<DiskErrors> {
    return new DiskErrors(options, (await jsonSetting(options.index, diskErrorsKey(), rowSchema)) ?? []);
  }

  /** Only a writable pool calls this and `close`. */
  start(tasks: Supervisor): void {
    const step = (): Promise<void> => this.#saving.enqueue(() => this.#save(this.#offsets));
    tasks
      .add({
        name: 'disk-errors',
        what: 'recording the errors of disks',
        effect: 'writes',
        everyMs: DISK_ERRORS_SAVE_MS,
        step,
      })
      .start();
  }

  /** Records the last errors. A failure is only logged. */
  async close(): Promise<void> {
    const { index, log } = this.#options;
    if (!index.writable) return;
    await this.#saving
      .enqueue(() => this.#save(this.#offsets))
      .catch((thrown: unknown) =>
        log('warn', `the errors of the disks could not be recorded: ${asOperatingError(thrown).message}`),
      );
  }

  countOf(disk: Pick<SetMember, 'member' | 'errors'>): number {
    return countWith(this.#offsets, disk);
  }

  /** Resolves when the cleared counts are durable. @throws OperatingError */
  async clear(disks: readonly SetMember[]): Promise<void> {
    await this.#saving.enqueue(async () => {
      const offsets = new Map(this.#offsets);
      for (const { member, errors } of disks) offsets.set(member.number, -errors);
      await this.#save(offsets);
      this.#offsets = offsets;
    });
    await this.#options.index.durable();
  }

  async #save(offsets: ReadonlyMap<DiskNumber, number>): Promise<void> {
    const { index, diskSet } = this.#options;
    const counts = diskSet.members().map((each) => [each.member.number, countWith(offsets, each)] as const);
    const text = JSON.stringify(counts.filter(([, count]) => count > 0));
    if (text === this.#saved) return;
    await index.transact((tx) =>
      text === '[]' ? tx.delete(diskErrorsKey()) : tx.put(diskErrorsKey(), encodeSetting(text)),
    );
    this.#saved = text;
  }
}

function countWith(
  offsets: ReadonlyMap<DiskNumber, number>,
  { member, errors }: Pick<SetMember, 'member' | 'errors'>,
): number {
  return Math.max(0, errors + (offsets.get(member.number) ?? 0));
}
