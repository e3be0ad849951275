/** Puts the disks of a `TestPool` on models of rotating disks, each with an ext4. */
import { readFile } from 'node:fs/promises';
import { basename } from 'node:path';
import type { Teardown, TestPool } from '../../support/pool.js';
import { LoopDisks } from './loop-disks.js';
import { countsIn, createImageFolder, type DiskCounts } from './rotating.js';

const DISK_BYTES = 8 * 1024 ** 3;

export class RotatingDisks {
  #disks: LoopDisks | undefined;
  #images = '';

  /** Create it before the pool, so that the disks are removed after it. */
  constructor(t: Teardown) {
    t.teardown(() => this.#disks?.detach());
  }

  /** This is for `PoolOptions.prepare`. */
  readonly attach = async ({ root, disks, loops }: TestPool): Promise<void> => {
    this.#images = await createImageFolder();
    this.#disks = new LoopDisks({ root, images: this.#images, diskBytes: DISK_BYTES, folders: false, rotating: true });
    // The pool unmounts a disk that has an entry here.
    loops.push(...disks.map(() => ''));
    await this.#disks.attachExt4(disks.length);
  };

  /** Returns what all disks have read and written. Unlike `counts`, it asks only the kernel, and disturbs nothing. */
  async movedBytes(): Promise<number> {
    let sectors = 0;
    for (const device of this.#disks?.present() ?? []) {
      const fields = (await readFile(`/sys/block/${basename(device)}/stat`, 'utf8')).trim().split(/\s+/);
      sectors += Number(fields[2]) + Number(fields[6]);
    }
    return 512 * sectors;
  }

  counts(): Promise<DiskCounts[]> {
    return countsIn(this.#images);
  }
}
