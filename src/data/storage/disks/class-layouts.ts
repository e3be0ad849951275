/**
 * The code and the disks of each storage class, as the namespace last reported them. Class 0 has the pool's code unless
 * it is listed.
 */
import { NO_DISK, type DiskNumber } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import type { ClassLayout } from '../api/storage.js';

export class ClassLayouts {
  readonly #standard: ClassLayout;
  #layouts: ReadonlyMap<number, ClassLayout>;

  constructor({ k, m }: Pick<Location, 'k' | 'm'>) {
    this.#standard = { storageClass: 0, k, m, compressionLevel: 0, disks: undefined };
    this.#layouts = new Map([[0, this.#standard]]);
  }

  set(layouts: readonly ClassLayout[]): void {
    this.#layouts = new Map([this.#standard, ...layouts].map((layout) => [layout.storageClass, layout]));
  }

  all(): ClassLayout[] {
    return [...this.#layouts.values()];
  }

  /** A number without a definition stands for class 0. */
  get(storageClass = 0): ClassLayout {
    return this.#layouts.get(storageClass) ?? this.#layouts.get(0) ?? this.#standard;
  }

  /**
   * Returns the disks to which a blob's shards are confined, or undefined if any will do. A blob from before a change
   * of its class's code or group is not confined. It waits for conversion, and the group may have too few disks to
   * repair it meanwhile.
   */
  disksFor({ storageClass, k, m, shards }: Location): ReadonlySet<DiskNumber> | undefined {
    const { disks, ...code } = this.get(storageClass);
    if (disks === undefined || code.storageClass !== (storageClass ?? 0) || code.k !== k || code.m !== m) {
      return undefined;
    }
    return shards.every(({ disk }) => disk === NO_DISK || disks.has(disk)) ? disks : undefined;
  }
}
