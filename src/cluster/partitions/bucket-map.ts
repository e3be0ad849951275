/** The map in etcd that assigns each bucket to its partitions, and the copy of it that a router follows. */
import { Buffer } from 'node:buffer';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { createCipher, type MessageCipher } from '../../base/crypto/message-cipher.js';
import { PoolKeys } from '../../base/crypto/pool-keys.js';
import { isSplit, layoutSchema, findKeyPartition, type BucketLayout } from '../../base/data/bucket-layout.js';
import { asOperatingError, isErrno } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { toBytes } from '../../engine/objects/keys.js';
import type { ClusterView } from '../api/cluster-view.js';
import { textPrefixEnd, type KeyValueStore, type StoredValue } from '../api/key-value.js';
import { BUCKETS_PREFIX } from '../api/keys.js';
import { decodeRegistryRecord, encodeRegistryRecord } from '../registry/records.js';
import { listPartitions } from '../registry/registry.js';

/** The entries of the bucket map that one request to etcd reads. Each has about 100 bytes. */
const MAP_PAGE_ENTRIES = 2000;
/** The pause before a router reads the map again after its watch has failed. */
const MAP_RETRY_MS = 1000;

export interface BucketMapOptions {
  readonly kv: KeyValueStore;
  /** The master key of partition 0, if the cluster is encrypted. */
  readonly masterKey?: Uint8Array | undefined;
}

/**
 * What a router asks. The answers may be out of date, since a leader redirects a request for a bucket of another
 * partition.
 */
export interface BucketLocator {
  /** Without a key, it returns the bucket's primary partition. */
  partitionOf(bucket: string, key?: string): number | undefined;
  /**
   * Returns the partition for a request that names no known bucket: the one with the fewest buckets for a new one, or
   * else any.
   */
  choose(view: Pick<ClusterView, 'leaderOf' | 'partitions'>, creates: boolean): number;
}

/** Returns the primary partition. */
export const parsePrimaryPartition = ({ value }: StoredValue): number =>
  Number.parseInt(value.toString('latin1', 0, 8), 10);
/** Returns true if an entry of the bucket map has a layout. The layout of a split bucket follows on a second line. */
export const hasLayout = ({ value }: StoredValue): boolean => value.includes('\n');

/** Reads the map. */
export class BucketMap {
  readonly #keys: PoolKeys | undefined;
  readonly #cipher: MessageCipher | undefined;

  constructor(readonly options: BucketMapOptions) {
    this.#keys = options.masterKey && new PoolKeys(options.masterKey);
    this.#cipher = createCipher('bucket-layout', { keys: this.#keys, random: systemRandom });
  }

  /** Returns undefined unless the bucket is split. @throws OperatingError EBADMSG */
  layoutIn(entry: StoredValue): BucketLayout | undefined {
    if (!hasLayout(entry)) return undefined;
    const stored = Buffer.from(entry.value.subarray(entry.value.indexOf('\n') + 1));
    const value =
      this.#cipher === undefined ? stored : (this.#cipher.unseal(stored, Buffer.from(entry.key)) ?? Buffer.alloc(0));
    return decodeRegistryRecord(layoutSchema, { ...entry, value });
  }

  /** A layout names keys, so an encrypted cluster seals it (I13). */
  encode(layout: BucketLayout): Buffer {
    if (!isSplit(layout)) return Buffer.from(String(layout.primary));
    const plain = encodeRegistryRecord(layout);
    const record = this.#cipher?.seal(plain, Buffer.from(this.keyOf(layout.name) ?? '')) ?? plain;
    return Buffer.concat([Buffer.from(`${layout.primary}\n`), record]);
  }

  /** Sorts partitions by how many buckets and ranges they have, the emptiest first. */
  async byLoad(partitions: readonly number[]): Promise<number[]> {
    const counts = new Map<number, number>();
    for (const entry of (await this.readAll()).entries) {
      for (const { partition } of this.layoutIn(entry)?.ranges ?? [{ partition: parsePrimaryPartition(entry) }]) {
        counts.set(partition, (counts.get(partition) ?? 0) + 1);
      }
    }
    return [...partitions].sort((a, b) => (counts.get(a) ?? 0) - (counts.get(b) ?? 0));
  }

  /**
   * Returns the key of a bucket's entry, which in an encrypted cluster does not reveal the name (I13), or undefined if
   * it can have none.
   */
  keyOf(bucket: string): string | undefined {
    if (!/^[a-z0-9.-]{3,63}$/.test(bucket)) return undefined;
    return BUCKETS_PREFIX + (this.#keys?.derive('bucket-map', Buffer.from(bucket)).toString('hex') ?? bucket);
  }

  async entryOf(bucket: string): Promise<StoredValue | undefined> {
    const key = this.keyOf(bucket);
    return key === undefined ? undefined : (await this.options.kv.transact([], [{ get: key }])).values[0]?.[0];
  }

  /** Returns the bucket's partition as etcd has it now. */
  async lookUp(bucket: string): Promise<number | undefined> {
    const entry = await this.entryOf(bucket);
    return entry && parsePrimaryPartition(entry);
  }

  /** Returns all entries, and a revision that is not later than any of the reads. */
  async readAll(): Promise<{ entries: StoredValue[]; revision: number }> {
    const entries: StoredValue[] = [];
    let revision: number | undefined;
    for (let start = BUCKETS_PREFIX; ;) {
      const outcome = await this.options.kv.transact(
        [],
        [{ get: start, end: textPrefixEnd(BUCKETS_PREFIX), limit: MAP_PAGE_ENTRIES }],
      );
      const page = outcome.values[0] ?? [];
      revision ??= outcome.revision;
      entries.push(...page);
      if (page.length < MAP_PAGE_ENTRIES) return { entries, revision };
      start = `${page.at(-1)?.key}\0`;
    }
  }
}

/** A copy of the bucket map that follows the changes in etcd. */
export class WatchedBuckets extends BucketMap implements BucketLocator {
  readonly #closed = new AbortController();
  readonly #partitions = new Map<string, number>();
  readonly #layouts = new Map<string, BucketLayout>();
  readonly #counts = new Map<number, number>();
  #revision = 0;

  partitionOf(bucket: string, key = ''): number | undefined {
    const entry = this.keyOf(bucket) ?? '';
    const layout = this.#layouts.get(entry);
    return layout === undefined ? this.#partitions.get(entry) : findKeyPartition(layout, toBytes(key));
  }

  choose(view: Pick<ClusterView, 'leaderOf' | 'partitions'>, creates: boolean): number {
    const led = listPartitions(view).filter((partition) => view.leaderOf(partition) !== undefined);
    const fewest = Math.min(...led.map((partition) => this.#count(partition)));
    const candidates = creates ? led.filter((partition) => this.#count(partition) === fewest) : led;
    // Buckets that are created at the same time see the same counts.
    return candidates[systemRandom.below(candidates.length)] ?? 0;
  }

  close(): void {
    this.#closed.abort();
  }

  async load(): Promise<void> {
    const { entries, revision } = await this.readAll();
    this.#partitions.clear();
    this.#layouts.clear();
    this.#counts.clear();
    for (const entry of entries) this.#set(entry.key, entry);
    this.#revision = revision;
  }

  /** Follows the map until `close`. It never rejects. */
  async follow(log: Log): Promise<void> {
    const { signal } = this.#closed;
    for (let failures = 0; !signal.aborted;) {
      try {
        if (failures > 0) await this.load();
        for await (const changes of this.options.kv.watch(
          BUCKETS_PREFIX,
          textPrefixEnd(BUCKETS_PREFIX),
          this.#revision + 1,
          signal,
        )) {
          failures = 0;
          for (const change of changes) this.#set(change.key, change.deleted ? undefined : change);
        }
        // A watch ends only when it is aborted, or its client is closed.
        return;
      } catch (thrown) {
        const { message } = asOperatingError(thrown);
        failures++;
        if (failures === 1 && !isErrno(thrown, 'ESTALE')) {
          log('warn', `the map of the buckets cannot be followed: ${message}`);
        }
        await new Promise<void>((resolve) => systemClock.after(MAP_RETRY_MS, resolve));
      }
    }
  }

  #set(key: string, entry: StoredValue | undefined): void {
    const partition = entry && parsePrimaryPartition(entry);
    const layout = entry && this.layoutIn(entry);
    if (layout === undefined) this.#layouts.delete(key);
    else this.#layouts.set(key, layout);
    const before = this.#partitions.get(key);
    if (before !== undefined) this.#counts.set(before, this.#count(before) - 1);
    if (partition === undefined) {
      this.#partitions.delete(key);
    } else {
      this.#partitions.set(key, partition);
      this.#counts.set(partition, this.#count(partition) + 1);
    }
  }

  #count(partition: number): number {
    return this.#counts.get(partition) ?? 0;
  }
}

/** Loads the bucket map, and keeps the copy current. @throws OperatingError as `KeyValueStore` */
export async function watchBuckets(options: BucketMapOptions & { readonly log: Log }): Promise<WatchedBuckets> {
  const buckets = new WatchedBuckets(options);
  await buckets.load();
  void buckets.follow(options.log);
  return buckets;
}
