/**
 * A leader's entries in the bucket map. An entry is written before its bucket is created, and removed after the
 * deletion is durable, so every bucket has one. An entry without a bucket only decides where the name will be created,
 * until the next leader removes it.
 */
import { Buffer } from 'node:buffer';
import { Mutex } from '../../base/async/mutex.js';
import type { Log } from '../../base/log.js';
import { Misdirected } from '../../frontend/s3/api/partition.js';
import { ObjectError, type Buckets } from '../../engine/namespace/api/object-store.js';
import type { BucketNames } from '../../engine/objects/bucket-store.js';
import type { StoredValue } from '../api/key-value.js';
import type { PartitionLeadership } from '../api/leadership.js';
import { hasLayout, parsePrimaryPartition, type BucketMap } from './bucket-map.js';
import { ignoreInCleanup, ignoreUntilRetry } from '../../base/expected-errors.js';

export interface BucketClaimsOptions {
  readonly map: BucketMap;
  readonly leadership: PartitionLeadership;
  readonly buckets: Pick<Buckets, 'get' | 'all'>;
  /** Resolves when all that was committed is durable. */
  readonly durable: () => Promise<void>;
  readonly log: Log;
}

export class BucketClaims implements BucketNames {
  readonly #changing = new Mutex();

  constructor(private readonly options: BucketClaimsOptions) {}

  /** @throws Misdirected */
  claim<T>(name: string, create: () => Promise<T>): Promise<T> {
    return this.#changing.enqueue(async () => {
      if (this.options.buckets.get(name) === undefined) await this.#claim(name);
      try {
        return await create();
      } catch (error) {
        await this.#release(name).catch(ignoreInCleanup);
        throw error;
      }
    });
  }

  async release(name: string): Promise<void> {
    await this.#changing.enqueue(() => this.#release(name)).catch(ignoreUntilRetry);
  }

  /** Makes the map agree with the partition's buckets, after a crash or the loss of etcd. */
  reconcile(): Promise<void> {
    const { map, leadership, buckets, durable, log } = this.options;
    return this.#changing.enqueue(async () => {
      await durable();
      const entries = new Map((await map.readAll()).entries.map((entry) => [entry.key, entry]));
      for (const { name } of buckets.all()) {
        const key = map.keyOf(name) ?? '';
        const entry = entries.get(key);
        entries.delete(key);
        if (entry !== undefined && (hasLayout(entry) || parsePrimaryPartition(entry) === leadership.partition)) {
          continue;
        }
        await this.#claim(name).catch((error: unknown) => {
          if (!(error instanceof Misdirected)) throw error;
          log('error', `a bucket is hidden by one of the same name in partition ${error.partition}`, { bucket: name });
        });
      }
      for (const entry of entries.values()) await this.#remove(entry);
    });
  }

  /** An existing entry is written again, so that a removal which is still on its way to etcd fails. */
  async #claim(name: string): Promise<void> {
    const { map, leadership } = this.options;
    const key = map.keyOf(name);
    if (key === undefined) return;
    const put = { put: key, value: Buffer.from(String(leadership.partition)) };
    for (let entry: StoredValue | undefined; ;) {
      if ((await leadership.transact([put], [{ key, modRevision: entry?.modRevision ?? 0 }])).succeeded) return;
      entry = await map.entryOf(name);
      if (entry !== undefined && parsePrimaryPartition(entry) !== leadership.partition) {
        throw new Misdirected(name, parsePrimaryPartition(entry));
      }
      if (entry !== undefined && hasLayout(entry)) throw new ObjectError('BucketExists', `the bucket "${name}" exists`);
    }
  }

  async #release(name: string): Promise<void> {
    const { map, buckets, durable } = this.options;
    if (buckets.get(name) !== undefined) return;
    await durable();
    const entry = await map.entryOf(name);
    if (entry !== undefined) await this.#remove(entry);
  }

  async #remove(entry: StoredValue): Promise<void> {
    const { leadership } = this.options;
    const { key, modRevision } = entry;
    if (parsePrimaryPartition(entry) === leadership.partition && !hasLayout(entry)) {
      await leadership.transact([{ delete: key }], [{ key, modRevision }]);
    }
  }
}
