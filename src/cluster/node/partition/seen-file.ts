/**
 * Keeps the latest point of a partition's log that this node has seen in etcd, in a file beside its replica (I14). The
 * file is overwritten in place and never synced. It thus survives a crash and a reboot, and after a power cut holds an
 * earlier point or none.
 */
import { constants } from 'node:fs';
import { mkdir, open, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { resultWithin } from '../../../base/async/clock.js';
import { ConditionVariable } from '../../../base/async/waiting.js';
import { asOperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import { compareStored, pointSchema, type StoredLogPoint } from '../../log/layout.js';
import type { SeenLogPoint } from '../../log/rollback-check.js';
import { decodeRegistryRecord } from '../../registry/records.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** Every content has this size and lies within one sector, so a write replaces it entirely. */
const FILE_BYTES = 128;
/** The file stays open this long for the next point, because opening it costs more than the write. */
const OPEN_MS = 50;

export class SeenFile implements SeenLogPoint {
  #point: StoredLogPoint | undefined;
  #written: StoredLogPoint | undefined;
  #writing: Promise<void> | undefined;
  #failed = false;
  readonly #raised = new ConditionVariable();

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
    if (this.#point === this.#written) return;
    this.#raised.notify();
    this.#writing ??= this.#write().finally(() => (this.#writing = undefined));
  }

  async saved(): Promise<void> {
    this.#raised.notify();
    await this.#writing;
  }

  async #writeWhileRaised(): Promise<void> {
    await using file = await open(this.path, constants.O_WRONLY | constants.O_CREAT, 0o600);
    while (this.#point !== this.#written) {
      const point = this.#point;
      await file.write(JSON.stringify(point).padEnd(FILE_BYTES), 0);
      this.#written = point;
      if (this.#point === point) await resultWithin(OPEN_MS, this.#raised.wait());
    }
  }

  async #write(): Promise<void> {
    try {
      if (this.#written === undefined) await mkdir(dirname(this.path), { recursive: true, mode: 0o700 });
      while (this.#point !== this.#written) await this.#writeWhileRaised();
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
