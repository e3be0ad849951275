/**
 * Defines and removes storage classes, groups disks, and gives files and directories a class. Each change is durable
 * when its promise resolves. The caller checks that the disks can hold a class, and runs the conversion as a job.
 */
import type { DiskNumber } from '../../../base/data/ids.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import type { Supervisor } from '../../../base/tasks/supervisor.js';
import type { Task } from '../../../base/tasks/task.js';
import {
  classKey,
  diskGroupKey,
  encodeClass,
  encodeDiskGroup,
  withClass,
  type ClassRow,
} from '../../../metadata/index/schema/class-rows.js';
import { tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { isDirectory, isRegular } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { STANDARD_CLASS } from '../../namespace/api/object-store.js';
import { CLASSES_MAX } from '../../namespace/limits.js';
import type { ObjectChanges } from '../../objects/object-changes.js';
import type { ClassSet } from '../../namespace/transactions/class-set.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { countAwaiting, useOfClass, type Awaiting } from './class-uses.js';
import { addWalks, WalkStep } from './class-walks.js';
import { Converter, type ConverterOptions } from './converter.js';

export interface PoolClassesOptions extends ConverterOptions {
  readonly changes: Pick<ObjectChanges, 'first'>;
  readonly tasks: Supervisor;
  readonly stopped: () => boolean;
}

export type ClassDefinition = Omit<ClassRow, 'number' | 'firstBlob'>;

export class PoolClasses {
  /** The committed definitions. */
  readonly defined: ClassSet;
  readonly converter: Converter;
  /** Is called when there may be new work for the conversion. */
  onWork: () => void = () => undefined;
  /** The inodes and extents that the walks have looked at since the pool was opened. */
  visited = 0;
  readonly #options: PoolClassesOptions;
  readonly #walking: Task;

  constructor(options: PoolClassesOptions) {
    this.#options = options;
    this.#walking = options.tasks.add({
      name: 'class-change',
      what: 'applying a change of class',
      effect: 'writes',
      step: () => this.#walk(),
    });
    this.defined = options.metadataStore.classes;
    this.converter = new Converter(options);
    this.defined.onQueued = (ino) => {
      this.converter.queued(ino);
      this.onWork();
    };
  }

  /** @throws OperatingError ENOENT */
  named(name: string): ClassRow {
    const number = this.defined.numberOf(name);
    if (number !== undefined) return this.defined.get(number);
    throw new OperatingError('ENOENT', `there is no storage class "${name}"`, {
      hint: `The pool has ${this.defined.names().join(', ')}.`,
    });
  }

  /**
   * Defines or redefines a class. Existing data that no longer matches it is queued for conversion.
   * @param recompress makes all existing blobs of the class outdated, even if its compression level is the same
   * @throws OperatingError ENOSPC if the pool has too many classes; EBUSY; EROFS
   */
  async define(definition: ClassDefinition, recompress = false): Promise<ClassRow> {
    const { storage, space } = this.#options;
    const row = await this.#change(async (change) => {
      const all = this.defined.all();
      const old = all.find(({ name }) => name === definition.name);
      if (old === undefined && all.length >= CLASSES_MAX) {
        refuse('ENOSPC', `a pool has at most ${CLASSES_MAX} storage classes`);
      }
      if (old !== undefined && this.defined.isLeaving(old.number)) {
        refuse('EBUSY', `the class ${old.name} is being removed`);
      }
      const gap = all.findIndex((each, at) => each.number !== at);
      const number = old?.number ?? (gap < 0 ? all.length : gap);
      const keepsBlobs = old?.compressionLevel === definition.compressionLevel && !recompress;
      const made = { ...definition, number, firstBlob: keepsBlobs ? old.firstBlob : storage.nextBlob };
      change.put(classKey(number), encodeClass(made));
      if (old !== undefined && !encodeClass(old).equals(encodeClass(made))) await addWalks(change, ['extents']);
      change.onCommit(() => this.defined.set(number, made));
      return made;
    });
    await space.refresh();
    return row;
  }

  /** Gives STANDARD a row with its present definition, unless it has one. */
  async recordStandard(): Promise<void> {
    if (this.defined.hasStandardRow) return this.#options.metadataStore.index.durable();
    await this.#change(async (change) => {
      const row = this.defined.get();
      change.put(classKey(0), encodeClass(row));
      change.onCommit(() => this.defined.set(0, row));
    });
  }

  /**
   * Removes a class that nothing uses. The search reads all inodes and blobs.
   * @throws OperatingError ENOENT, EINVAL, EBUSY, EROFS
   */
  async remove(name: string): Promise<void> {
    const { metadataStore, clock } = this.#options;
    const { number } = this.named(name);
    if (number === 0) refuse('EINVAL', `the class ${STANDARD_CLASS} cannot be removed`);
    this.defined.setLeaving(number, true);
    try {
      const use = await useOfClass(metadataStore, clock, number);
      if (use !== undefined) {
        throw new OperatingError('EBUSY', `the class ${name} is in use: ${use}`, {
          hint: 'Give the data another class with "ostraka class set", and wait for "ostraka class convert".',
        });
      }
      await this.#change(async (change) => {
        change.delete(classKey(number));
        change.onCommit(() => this.defined.set(number, undefined));
      });
    } finally {
      this.defined.setLeaving(number, false);
    }
  }

  /**
   * Puts disks into a group, or with an empty name into none. Blobs that are then outside the group of their class are
   * converted.
   */
  async setGroup(disks: readonly DiskNumber[], group: string): Promise<void> {
    const { defined } = this;
    if (disks.every((disk) => defined.groupOf(disk) === group)) return;
    await this.#change(async (change) => {
      const left = new Set(disks.map((disk) => defined.groupOf(disk)).filter((old) => old !== '' && old !== group));
      for (const disk of disks) {
        if (group === '') change.delete(diskGroupKey(disk));
        else change.put(diskGroupKey(disk), encodeDiskGroup(group));
        change.onCommit(() => defined.setGroup(disk, group));
      }
      if (defined.all().some((row) => left.has(row.group))) await addWalks(change, ['extents']);
    });
    await this.#options.space.refresh();
  }

  /**
   * Gives a file or a directory a class. Everything below a directory follows in the background, including older
   * versions and the files that only snapshots have.
   * @throws OperatingError ENOENT, ESTALE, EINVAL, ENOSPC, EROFS
   */
  async set(ino: Ino, name: string): Promise<void> {
    // Without classes, everything is in STANDARD, and the pool must not gain the feature.
    if (this.named(name).number === 0 && !this.defined.areUsed) return;
    await this.#change(async (change) => {
      const { number } = this.named(name);
      const row = (await change.inode(ino)) ?? refuse('ESTALE', 'the file does not exist any more');
      if (!isDirectory(row.mode) && !isRegular(row.mode)) {
        refuse('EINVAL', 'only regular files and directories have a storage class');
      }
      change.skipVersioning();
      change.putInode(withClass(row, number));
      // A file needs its walk too, because an earlier one may still reach it.
      await addWalks(change, isDirectory(row.mode) ? ['tree', 'versions', 'deleted'] : ['tree'], ino, number);
    });
  }

  /** Starts a search of all extents for data that does not match its class. */
  async search(): Promise<void> {
    if (this.defined.areUsed) await this.#change((change) => addWalks(change, ['extents']));
  }

  async #change<T>(body: (change: MetadataTransaction) => Promise<T>): Promise<T> {
    const result = await this.#options.changes.first('classes', body);
    this.resume();
    return result;
  }

  /** Continues the walks in the background. */
  resume(): void {
    this.#walking.run();
  }

  /** Resolves when all changes of class have reached their inodes. */
  walk(): Promise<void> {
    this.resume();
    return this.#walking.settled();
  }

  async #walk(): Promise<void> {
    const { metadataStore, clock, stopped } = this.#options;
    await clock.yield();
    while (!stopped() && (await this.hasWalks())) {
      await metadataStore.change(async (change) => {
        const step = new WalkStep(metadataStore, change);
        await step.run();
        change.onCommit(() => (this.visited += step.visited));
      });
      await clock.yield();
    }
  }

  get isWalking(): boolean {
    return this.#walking.isRunning;
  }

  /** Returns true if a conversion would have something to do. */
  async hasWork(): Promise<boolean> {
    // The walks come first, because they fill the queue.
    return (await this.hasWalks()) || (await this.awaiting(1)).files > 0;
  }

  async hasWalks(): Promise<boolean> {
    return (await this.#options.metadataStore.index.scan(tableRange(TABLES.classWalk, 1))).length > 0;
  }

  /** Adds up the queue of conversions, or as much of it as has `filesMax` files. */
  awaiting(filesMax = Infinity): Promise<Awaiting> {
    const { metadataStore, clock, stopped } = this.#options;
    return countAwaiting(metadataStore, clock, (files) => files >= filesMax || stopped());
  }
}
