/**
 * Reads and completes the record of the versions that a migration has copied. `ImportedVersions` adds the row of each
 * new copy.
 */
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import {
  decodeOrigin,
  encodeOrigin,
  originKey,
  originRange,
  recordedKey,
  type OriginRow,
} from '../../../metadata/index/schema/origin-rows.js';
import type { Activity } from '../../namespace/api/activity.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import type { ObjectChanges } from '../object-changes.js';

export class Origins {
  constructor(
    private readonly index: Pick<IndexStore, 'get' | 'scan'>,
    private readonly changes: ObjectChanges,
    private readonly activity: Pick<Activity, 'during'>,
  ) {}

  /** Must precede the first row. */
  enable(): Promise<void> {
    return this.changes.first('origins', async () => undefined);
  }

  async of({ directory }: Bucket, key: string): Promise<OriginRow[]> {
    const found: OriginRow[] = [];
    for await (const rows of pages(this.index, originRange(directory, key, CHANGE_STEP_ROWS))) {
      found.push(...rows.map(decodeOrigin));
    }
    return found;
  }

  add(bucket: Bucket, key: string, rows: readonly OriginRow[]): Promise<void> {
    return this.#write(
      bucket,
      rows.map((row) => [originKey(bucket.directory, key, row.origin), encodeOrigin(row)]),
    );
  }

  forget(bucket: Bucket, key: string, rows: readonly OriginRow[]): Promise<void> {
    return this.#write(
      bucket,
      rows.map((row) => [originKey(bucket.directory, key, row.origin)]),
    );
  }

  /** Returns the start of the last run that has recorded every key, or 0. */
  async recordedMs({ directory }: Bucket): Promise<number> {
    const key = recordedKey(directory);
    const value = await this.index.get(key);
    return value === undefined ? 0 : decodeOrigin({ key, value }).modifiedMs;
  }

  setRecorded(bucket: Bucket, startMs: number): Promise<void> {
    return this.#write(bucket, [[recordedKey(bucket.directory), encodeOrigin({ version: 0, modifiedMs: startMs })]]);
  }

  async #write(bucket: Bucket, rows: readonly (readonly [key: Buffer, value?: Buffer])[]): Promise<void> {
    for (let at = 0; at < rows.length; at += CHANGE_STEP_ROWS) {
      await this.activity.during(() =>
        this.changes.commit(async (change) => {
          this.changes.checkBucket(bucket);
          for (const [key, value] of rows.slice(at, at + CHANGE_STEP_ROWS)) {
            if (value === undefined) change.delete(key);
            else change.put(key, value);
          }
        }),
      );
    }
  }
}
