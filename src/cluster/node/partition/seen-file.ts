/**
 * Keeps the latest point of a partition's log that this node has seen in etcd, in a file beside its replica (I14). The
 * file is overwritten in place and never synced. It thus survives a crash and a reboot, and after a power cut holds an
 * earlier point or none.
 */
import { Buffer } from 'node:buffer';
import { constants } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { asOperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import { compareStored, pointSchema, type StoredLogPoint } from '../../log/layout.js';
import type { SeenLogPoint } from '../../log/rollback-check.js';
import { decodeRegistryRecord } from '../../registry/records.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** Every content has this size and lies within one sector, so a write replaces it entirely. */
const FILE_BYTES = 128;

export class SeenFile implements SeenLogPoint {
  #point: StoredLogPoint | undefined;
  #written: StoredLogPoint | undefined;
  #writing: Promise<void> | undefined;
  #failed = false;

  private constructor(
    private readonly path: string,
    point: StoredLogPoint | undefined,
    private readonly log: Log,
  ) {
    this.#point = point;
    this.#written = point;
  }

  static async open(folder: string, log: Log): Promise<SeenFile> {
    const path = join(folder, 'seen');
    const point = await readFile(path)
      .then((value) => decodeRegistryRecord(pointSchema, { key: path, value, createRevision: 0, modRevision: 0 }))
      .catch(ignoreAsUnknown);
    return new SeenFile(path, point, log);
  }

  get point(): StoredLogPoint | undefined {
    return this.#point;
  }

  raise(point: StoredLogPoint): void {
    if (this.#point === undefined || compareStored(point, this.#point) > 0) this.#point = point;
    if (this.#point !== this.#written) this.#writing ??= this.#write().finally(() => (this.#writing = undefined));
  }

  async saved(): Promise<void> {
    await this.#writing;
  }

  async #write(): Promise<void> {
    try {
      if (this.#written === undefined) await mkdir(dirname(this.path), { recursive: true, mode: 0o700 });
      while (this.#point !== this.#written) {
        const point = this.#point;
        const content = Buffer.from(JSON.stringify(point).padEnd(FILE_BYTES));
        await writeFile(this.path, content, { flag: constants.O_WRONLY | constants.O_CREAT, mode: 0o600 });
        this.#written = point;
      }
      this.#failed = false;
    } catch (thrown) {
      const { message } = asOperatingError(thrown);
      if (!this.#failed) {
        this.log('warn', `this node cannot record how far the log has reached: ${message}`, { path: this.path });
      }
      this.#failed = true;
    }
  }
}
