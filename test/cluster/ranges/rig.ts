/** Adds a bucket and short forms of moves to the routing rig, whose moves take four files at a time. */
import { setTimeout } from 'node:timers/promises';
import { must } from '../../../src/base/assert.js';
import type { BucketRanges } from '../../../src/cluster/ranges/bucket-ranges.js';
import type { VersioningChange } from '../../../src/engine/namespace/api/object-store.js';
import { USER } from '../../frontend/s3/server-rig.js';
import { checkRows } from '../../engine/namespace/check.js';
import type { Pool, Test } from '../../engine/namespace/fixture.js';
import { settleLoans } from '../../engine/partitioning/loans/rig.js';
import { BucketRig, owner } from '../../engine/objects/fixture.js';
import type { TestEtcd } from '../../support/cluster/etcd.js';
import { RoutingRig, type RoutingRigOptions } from '../../support/cluster/routing-rig.js';

export const Bucket = 'photos';

export class RangeRig {
  private constructor(readonly cluster: RoutingRig) {}

  /** The bucket begins in partition 0 of three. */
  static async open(
    t: Test,
    etcd: TestEtcd,
    options: RoutingRigOptions & { versioning?: VersioningChange } = {},
  ): Promise<RangeRig> {
    const cluster = await RoutingRig.open(t, etcd, { partitions: 3, ...options });
    await cluster
      .partition(0)
      .store.buckets.create({ name: Bucket, owner: USER.name, creator: owner, versioning: options.versioning });
    return new RangeRig(cluster);
  }

  get s3() {
    return this.cluster.node(0).s3;
  }

  pool(partition: number): Pool {
    return this.cluster.partition(partition).pool;
  }

  ranges(partition: number): BucketRanges {
    return must(this.cluster.partition(partition).front, 'a leader').ranges;
  }

  /** The partition's own keys, or all keys as its requests see them. */
  at(partition: number, keys: 'own' | 'all' = 'own'): BucketRig {
    const { pool, store } = this.cluster.partition(partition);
    return new BucketRig(
      pool,
      keys === 'own' ? store : this.ranges(partition).store,
      must(store.buckets.get(Bucket), 'a copy of the bucket'),
    );
  }

  async primary(): Promise<BucketRanges> {
    return this.ranges((await this.ranges(0).status(Bucket)).layout.primary);
  }

  /** Waits for the end of the move, and returns the ranges as "start:partition". */
  async moved(): Promise<string[]> {
    for (let polls = 0; polls < 5000; polls++, await setTimeout(20)) {
      const { layout, failure } = await (await this.primary()).status(Bucket);
      if (layout.move === undefined) return layout.ranges.map(({ start, partition }) => `${start}:${partition}`);
      if (failure !== undefined && failure.code !== 'EAGAIN') throw failure;
    }
    throw new Error('the move did not end');
  }

  async move(to: number, key?: string): Promise<string[]> {
    await (await this.primary()).move(Bucket, to, key);
    return this.moved();
  }

  async split(key: string | undefined, to: number): Promise<string[]> {
    await (await this.primary()).split(Bucket, key, [to]);
    return this.moved();
  }

  /** Frees all that can be freed, checks every index, and returns the number of blobs that each partition stores. */
  async checked(): Promise<number[]> {
    const pools = this.cluster.partitions.map(({ pool }) => pool);
    await settleLoans(pools);
    return Promise.all(pools.map(async ({ index }) => (await checkRows(index)).blobs.size));
  }
}
