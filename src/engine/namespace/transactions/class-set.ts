/**
 * The committed storage classes and groups of disks, in memory. Each change is passed on to the storage layer, which
 * places the blobs.
 */
import { NO_DISK, type DiskNumber } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import type { ClassRow } from '../../../metadata/index/schema/class-rows.js';
import { loadTable } from '../../../metadata/index/schema/table-rows.js';
import type { Storage } from '../../../data/storage/api/storage.js';
import { STANDARD_CLASS, type ClassNames } from '../api/object-store.js';

export class ClassSet implements ClassNames {
  /** Is called when a commit has put an inode into the queue of conversions. */
  onQueued: (ino: number) => void = () => undefined;
  /** Is called when the names or numbers of the classes may have changed. */
  onChange: (() => void) | undefined;
  /** The classes that are being removed, which no request may select any more. */
  readonly #leaving = new Set<number>();
  readonly #rows = new Map<number, ClassRow>();
  readonly #groups = new Map<DiskNumber, string>();
  readonly #standard: ClassRow;

  constructor(private readonly storage: Pick<Storage, 'k' | 'm' | 'setClasses'>) {
    this.#standard = {
      number: 0,
      name: STANDARD_CLASS,
      k: storage.k,
      m: storage.m,
      compressionLevel: 0,
      group: '',
      firstBlob: 0,
    };
  }

  /** Reads the rows, and returns a description of the damage if one cannot be read. */
  async load(index: Pick<IndexStore, 'scan'>): Promise<string | undefined> {
    const ofClass = await loadTable(index, 'storageClass', (row) => this.#rows.set(row.number, row));
    const damage = (await loadTable(index, 'diskGroup', ({ disk, group }) => this.#groups.set(disk, group))) ?? ofClass;
    this.#publish();
    return damage && `a row of the storage classes cannot be read: ${damage.message}`;
  }

  /** True if a class was defined, or STANDARD was redefined. */
  get areUsed(): boolean {
    return this.#rows.size > 0;
  }

  /** Without a row, STANDARD has the code that the membership had when the pool was opened. */
  get hasStandardRow(): boolean {
    return this.#rows.has(0);
  }

  /** Returns all classes in the order of their numbers, with STANDARD first. */
  all(): ClassRow[] {
    return [
      this.get(0),
      ...[...this.#rows.values()].filter(({ number }) => number > 0).sort((a, b) => a.number - b.number),
    ];
  }

  /** A number without a definition stands for STANDARD. */
  get(number = 0): ClassRow {
    return this.#rows.get(number) ?? this.#rows.get(0) ?? this.#standard;
  }

  names(): string[] {
    return this.all().map(({ name }) => name);
  }

  nameOf(number?: number): string {
    return this.get(number).name;
  }

  numberOf(name: string): number | undefined {
    return this.all().find((row) => row.name === name && !this.#leaving.has(row.number))?.number;
  }

  isLeaving(number: number): boolean {
    return this.#leaving.has(number);
  }

  setLeaving(number: number, isLeaving: boolean): void {
    if (isLeaving) this.#leaving.add(number);
    else this.#leaving.delete(number);
    this.onChange?.();
  }

  /** Returns the group of a disk, or an empty string. */
  groupOf(disk: DiskNumber): string {
    return this.#groups.get(disk) ?? '';
  }

  /** Records a committed row; undefined removes it. */
  set(number: number, row: ClassRow | undefined): void {
    if (row === undefined) this.#rows.delete(number);
    else this.#rows.set(number, row);
    this.#publish();
    this.onChange?.();
  }

  /** Records the committed group of a disk. */
  setGroup(disk: DiskNumber, group: string): void {
    if (group === '') this.#groups.delete(disk);
    else this.#groups.set(disk, group);
    this.#publish();
  }

  /** Returns true if a blob is stored as the class demands now. */
  matches({ blob, storageClass = 0, k, m, shards, loan }: Location, number: number | undefined): boolean {
    const wanted = this.get(number ?? storageClass);
    // The lender's class of that name may have less parity. A blob whose code is unknown has a k of 0.
    if (loan !== undefined) {
      return (
        storageClass === wanted.number && (k === 0 || m >= wanted.m) && loan.layout === this.layoutOf(storageClass)
      );
    }
    if (storageClass !== wanted.number || k !== wanted.k || m !== wanted.m || blob < wanted.firstBlob) return false;
    return (
      wanted.group === '' || shards.every(({ disk }) => disk === NO_DISK || this.#groups.get(disk) === wanted.group)
    );
  }

  /** Returns a text that changes whenever a new definition outdates the blobs of a class. */
  layoutOf(number: number): string {
    const { k, m, compressionLevel, firstBlob, group } = this.get(number);
    return [k, m, compressionLevel, firstBlob, group].join(' ');
  }

  #publish(): void {
    const disksOf = (group: string): Set<DiskNumber> =>
      new Set([...this.#groups].flatMap(([disk, own]) => (own === group ? disk : [])));
    this.storage.setClasses(
      [...this.#rows.values()].map(({ number, k, m, compressionLevel, group }) => ({
        storageClass: number,
        k,
        m,
        compressionLevel,
        disks: group === '' ? undefined : disksOf(group),
      })),
    );
  }
}
