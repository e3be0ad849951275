/**
 * Reads the stores of other partitions without their leaders. The members come from etcd, and the keys from the
 * cluster's master key.
 */
import { NO_DISK } from '../../../base/data/ids.js';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { PoolKeys } from '../../../base/crypto/pool-keys.js';
import type { Location } from '../../../base/data/location.js';
import { orElse } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import type { KeyValueStore } from '../../api/key-value.js';
import type { Membership } from '../../../data/disk/identity/membership.js';
import { connectWithPoolTimeout, storeTimeoutMs } from '../../../data/disk/s3/connect.js';
import type { OtherStores } from '../../../engine/namespace/api/loans.js';
import type { BlobSource } from '../../../data/storage/api/direct.js';
import { isEncryptedBlob, EncodedBlobLayout } from '../../../data/storage/codec/layout.js';
import { DirectStores, type DirectStoresOptions } from '../../../data/storage/direct/direct-stores.js';
import { partitionKeys } from './partition-keys.js';
import { readPartition } from './read-partition.js';

/** A partition's members are read again after this time. Until then, its leader reads the blobs on a new store. */
const MEMBERS_KEPT_MS = 30_000;

export interface LenderStoresOptions {
  readonly kv: KeyValueStore;
  /** The name of the cluster. */
  readonly name: string;
  /** The master key of partition 0, if the cluster is encrypted. */
  readonly masterKey?: Uint8Array | undefined;
  readonly connect?: DirectStoresOptions['connect'];
  readonly log: Log;
}

interface CachedPartition {
  readonly untilMs: number;
  readonly membership: Promise<Membership | undefined>;
  readonly keys: PoolKeys | undefined;
}

export class LenderStores implements OtherStores {
  readonly #known = new Map<number, CachedPartition>();
  #stores: DirectStores | undefined;

  constructor(private readonly options: LenderStoresOptions) {}

  async sourceOf(partition: number, location: Location): Promise<BlobSource | undefined> {
    const known = this.#lookUp(partition);
    const membership = await known.membership;
    const { keys } = known;
    if (membership === undefined || location.digests === undefined) return undefined;
    const hasKeys = keys !== undefined;
    if (isEncryptedBlob(location) !== hasKeys) return undefined;

    const stores: (string | undefined)[] = [];
    for (const { disk } of location.shards) {
      const member = membership.members.find(({ number }) => number === disk);
      // Either the location or the list of members is outdated.
      if (disk !== NO_DISK && member === undefined) return undefined;
      stores.push(member?.state === 'failed' ? undefined : member?.directory);
    }
    return {
      pool: membership.poolId,
      location,
      stores,
      timeoutMs: storeTimeoutMs(),
      key: keys?.derive('blob', new EncodedBlobLayout(location).salt),
    };
  }

  read(source: BlobSource, offset: number, out: Uint8Array): Promise<boolean> {
    const { connect = connectWithPoolTimeout, log } = this.options;
    this.#stores ??= new DirectStores({ connect, clock: systemClock, random: systemRandom, log });
    return this.#stores.read(source, offset, out);
  }

  close(): void {
    this.#stores?.close();
  }

  #lookUp(partition: number): CachedPartition {
    const { kv, name, masterKey } = this.options;
    const last = this.#known.get(partition);
    const nowMs = systemClock.monotonicMs();
    if (last !== undefined && nowMs < last.untilMs) return last;

    const membership = readPartition(kv, name, partition).then((stored) => stored.membership, orElse(last?.membership));
    const clusterKeys = masterKey === undefined ? undefined : new PoolKeys(masterKey);
    const known = { untilMs: nowMs + MEMBERS_KEPT_MS, membership, keys: partitionKeys(clusterKeys, partition) };
    this.#known.set(partition, known);
    return known;
  }
}
