/**
 * Tests the restore of a cluster's backup as one tree. Every partition has a version of every key, as if moves had left
 * them behind, so the content shows whose point has supplied a key.
 */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { seededRandom } from '../../../src/base/async/clock.js';
import { type BucketLayout, findKeyRange, reassigned, wholeLayout } from '../../../src/base/data/bucket-layout.js';
import { BackupReader } from '../../../src/copies/backup/restore/browse/backup-reader.js';
import { RepositoryDestination } from '../../../src/copies/backup/destinations/repository-destination.js';
import { partAddress } from '../../../src/copies/backup/transfer/part-address.js';
import { restoreCluster, type BackupRestoreOptions } from '../../../src/copies/backup/restore/restore.js';
import type { ReceiveResult } from '../../../src/copies/backup/common/results.js';
import { parseKeep } from '../../../src/copies/backup/common/retention.js';
import { parseSshAddress } from '../../../src/copies/backup/ssh/address.js';
import { SshDestination } from '../../../src/copies/backup/destinations/ssh-destination.js';
import { toBytes } from '../../../src/engine/objects/keys.js';
import { checkRows } from '../../engine/namespace/check.js';
import type { Test } from '../../engine/namespace/fixture.js';
import { BucketRig, contentOfReader, owner } from '../../engine/objects/fixture.js';
import { extracted, newWork, pathsIn, scratch } from './restore/browse/support.js';
import { definerOf, type Machine, World, STORE } from './machines.js';
import { TestBackup } from './repository/support.js';

const ADDRESS = 'ssh://vault/tank/copy';
const KEYS = [
  'a',
  'a.txt',
  'a/',
  'a/b',
  'a/b/c',
  'a/z',
  'd/',
  'd/e/f',
  'd/e/g',
  'd/h',
  'k1',
  'k2',
  'm//n',
  'ü/x',
  `z${'y'.repeat(300)}`,
];
const BOUNDARIES = ['a.', 'a/', 'a/b', 'a/b/', 'a/c', 'd/e/', 'd/e/g', 'k2', 'm/', 'z'];

const layoutOf = (...starts: [string, number][]): BucketLayout =>
  starts.reduce(
    (layout, [start, partition]) => ({ ...layout, ranges: reassigned(layout, { start, end: '\u0100' }, partition) }),
    wholeLayout('box', 0),
  );

class Cluster {
  readonly rigs: BucketRig[] = [];
  readonly machines: Machine[] = [];

  private constructor(
    readonly world: World,
    readonly vault: Machine,
  ) {}

  static async create(t: Test, keysOf: (partition: number) => readonly string[] = () => KEYS): Promise<Cluster> {
    const world = new World(t);
    const cluster = new Cluster(world, await world.start('vault'));
    for (const partition of [0, 1, 2]) {
      const machine = await world.start(`p${partition}`);
      const view = {
        id: async () => 'first',
        partition,
        partitions: () => 3,
        otherBuckets: async () => ['box'],
        mapRevision: async () => 0,
        ask: (other: number) => must(cluster.machines[other], 'it exists').reports(),
      };
      Object.assign(machine.backupContext, { cluster: view });
      const { objects } = machine.pool.namespace;
      const bucket = await objects.buckets.create({
        name: 'box',
        owner: '',
        creator: owner,
        versioning: { state: 'enabled' },
      });
      const rig = new BucketRig(machine.pool, objects, bucket);
      for (const round of ['old', 'new']) {
        for (const key of keysOf(partition)) {
          await rig.put(key, key.endsWith('/') ? '' : `${round} ${partition}`, {
            metadata: new Map([['x-amz-meta-of', String(partition)]]),
          });
        }
      }
      await machine.define({}, partAddress(ADDRESS, partition));
      cluster.rigs.push(rig);
      cluster.machines.push(machine);
    }
    return cluster;
  }

  async copy(layout: BucketLayout, partitions = [0, 1, 2]): Promise<void> {
    for (const partition of partitions) {
      const machine = must(this.machines[partition], 'it exists');
      machine.pool.namespace.metadataStore.splitBuckets.setLayout(
        this.rigs[partition]?.bucket.directory ?? 0,
        layout,
        partition,
      );
      await machine.copy();
    }
  }

  /** Copies the newest state of each partition to a repository, and returns a reader of those. */
  async reader(): Promise<BackupReader> {
    const stores: TestBackup[] = [];
    for (const machine of this.machines) {
      this.world.store = await TestBackup.create();
      stores.push(this.world.store);
      await machine.perform(undefined, (work) => machine.remove('b', false, work));
      await machine.define({}, STORE);
      await machine.copy();
    }
    const connect = async (address: string) => {
      const store = stores[Number(address.at(-1))] ?? (await TestBackup.create());
      return new RepositoryDestination(await store.open(), newWork());
    };
    return new BackupReader(connect, STORE, 0);
  }

  restore(machine: Machine, more: Partial<BackupRestoreOptions> = {}): Promise<ReceiveResult> {
    const options = { into: [], path: [], accounts: false, exact: false, definer: definerOf(machine), ...more };
    return machine.perform(undefined, (work) => {
      const open = async (partition: number) =>
        new SshDestination(parseSshAddress(partAddress(ADDRESS, partition)), this.vault.connect(), {
          ...work,
          random: machine.backupContext.random,
        });
      return restoreCluster(machine.backupContext, open, 0, options, work);
    });
  }
}

/** Describes the versions of each key, the newest first. */
async function versionsIn({ pool }: Machine): Promise<Record<string, string[]>> {
  const { objects } = pool.namespace;
  const bucket = must(objects.buckets.get('box'), 'it is restored');
  const found = {} as Record<string, string[]>;
  for (const { key } of (await objects.list(bucket, { prefix: '', delimiter: '', after: '', limit: 1000 })).objects) {
    for (const { version } of await objects.versions.of(bucket, key, 10)) {
      const reader = must(await objects.open(bucket, key, version), 'it is listed');
      (found[key] ??= []).push(
        `${String(await contentOfReader(reader))} of ${reader.info.metadata.get('x-amz-meta-of')}`,
      );
      await reader.close();
    }
  }
  return found;
}

const expected = (ownerOf: (key: string) => number): Record<string, string[]> =>
  Object.fromEntries(
    KEYS.map((key) => [
      key,
      ['new', 'old'].map((round) => `${key.endsWith('/') ? '' : `${round} ${ownerOf(key)}`} of ${ownerOf(key)}`),
    ]),
  );
const ownerIn =
  (layout: BucketLayout) =>
  (key: string): number =>
    findKeyRange(layout, toBytes(key)).partition;

for (let seed = 1; seed <= 8; seed++) {
  void t.test(`each key comes from its owner (seed ${seed})`, async (t) => {
    const random = seededRandom(seed);
    const layout = layoutOf(
      ['', random.below(3)],
      ...BOUNDARIES.flatMap((start): [string, number][] => (random.below(2) === 0 ? [[start, random.below(3)]] : [])),
    );
    const cluster = await Cluster.create(t, (partition) =>
      KEYS.filter((key) => seed % 2 === 0 || ownerIn(layout)(key) === partition),
    );
    await cluster.copy(layout);
    const fresh = await cluster.world.start('fresh');
    t.equal((await cluster.restore(fresh)).incomplete, undefined);
    t.same(await versionsIn(fresh), expected(ownerIn(layout)));
    await checkRows(fresh.pool.index);
  });
}

void t.test('keys that moved between two points', async (t) => {
  const before = layoutOf(['k', 1]);
  const after = layoutOf(['m', 1]);
  await t.test('come from the newer one if both have them', async (t) => {
    const cluster = await Cluster.create(t);
    await cluster.copy(before, [1, 2]);
    await cluster.copy(after, [0]);
    const fresh = await cluster.world.start('fresh');
    await cluster.restore(fresh);
    t.same(await versionsIn(fresh), expected(ownerIn(after)));
  });
  await t.test('come from an earlier point if neither has them', async (t) => {
    const cluster = await Cluster.create(t);
    await cluster.copy(before, [1, 2, 0]);
    await cluster.copy(after, [1]);
    const fresh = await cluster.world.start('fresh');
    t.match((await cluster.restore(fresh)).notes, [/"box" moved during the backup, so the keys from "k" up to "m"/]);
    t.same(await versionsIn(fresh), expected(ownerIn(before)));
  });
  await t.test('are named if no point has them', async (t) => {
    const cluster = await Cluster.create(t);
    await cluster.copy(before, [0]);
    await cluster.copy(after, [1]);
    const { incomplete } = await cluster.restore(await cluster.world.start('fresh'));
    t.same(incomplete?.paths, [
      '(partition 2, which has no point in time)',
      '(the keys from "k" up to "m" of the bucket "box")',
    ]);
  });
});

void t.test('other files, a part of the tree, and an interrupted restore', async (t) => {
  const cluster = await Cluster.create(t);
  const layout = layoutOf(['d/e/g', 1], ['k2', 2]);
  for (const machine of cluster.machines.slice(0, 2)) await machine.write('same', 3_000_000);
  await cluster.copy(layout);
  const fresh = await cluster.world.start('fresh');
  const names = async (...path: string[]): Promise<string[]> =>
    Object.keys(await fresh.tree(...path)).filter((name) => !name.includes('box'));
  await cluster.vault.write('unrelated');
  cluster.vault.faults = { breaksAfterSentBytes: 2_500_000 };
  await t.rejects(cluster.restore(fresh), { code: 'ECONNRESET', hint: /Repeat the command/ });
  cluster.vault.faults = {};
  await cluster.restore(fresh);
  t.same(await versionsIn(fresh), expected(ownerIn(layout)));
  const one = await fresh.tree('partition-1');
  const other = await must(cluster.machines[1], 'it exists').tree();
  t.same(one['/same'] ?? one.same, must(other['/same'] ?? other.same, 'it was written'));
  t.notMatch((await names()).join(), /partition-2/);

  await cluster.restore(fresh, { path: ['box', 'd'], into: ['d'] });
  t.match((await names('d')).sort().join(), /e\/f.*e\/g.*h/);
  await cluster.restore(fresh, { path: ['box', 'k2'], into: ['k'] });
  t.match((await names('k')).join(), /k2/);
  await t.rejects(cluster.restore(fresh, { path: ['box', 'none'], into: ['none'] }), { code: 'ENOENT' });
  await checkRows(fresh.pool.index);
});

void t.test("a restore leaves out the points of another cluster, and charges a bucket's owner", async (t) => {
  const cluster = await Cluster.create(t);
  const [first, , last] = cluster.machines as [Machine, Machine, Machine];
  const { objects, ownerQuotas } = first.pool.namespace;
  await objects.buckets.setOwner(must(objects.buckets.get('box'), 'it exists'), 'ann');
  await ownerQuotas.set('user:ann', { bytesMax: 1e6 });
  await cluster.copy(layoutOf(['k', 2]), [2]);
  const other = { id: async () => 'second', partitions: () => 2 };
  for (const { backupContext } of cluster.machines) {
    if (backupContext !== last.backupContext) Object.assign(backupContext.cluster as object, other);
  }
  await cluster.copy(layoutOf(['k', 1]), [0, 1]);
  await cluster.copy(layoutOf(['k', 2]), [2]);
  const fresh = await cluster.world.start('fresh');
  await cluster.restore(fresh);
  t.same(await versionsIn(fresh), expected(ownerIn(layoutOf(['k', 1]))));
  await fresh.pool.namespace.ownerQuotas.settled();
  t.ok((fresh.pool.namespace.metadataStore.ownerQuotas.rows.get('user:ann')?.usedBytes ?? 0) > 0);
  await checkRows(fresh.pool.index);
});

t.test('the joined tree is listed and extracted without a pool', async (t) => {
  const cluster = await Cluster.create(t);
  await cluster.machines[1]?.write('loose');
  await cluster.copy(layoutOf(['a/b/', 1], ['d/e/g', 2], ['k2', 0]));
  const connect = async (address: string) =>
    new SshDestination(parseSshAddress(address), cluster.vault.connect(), newWork());
  for (const reader of [new BackupReader(connect, ADDRESS), await cluster.reader()]) {
    const to = await scratch(t);
    t.match(await extracted(reader, to), { problem_count: 0 });
    t.equal(await readFile(join(to, 'box/d/e/f'), 'utf8'), 'new 1');
    t.equal(await readFile(join(to, 'box/d/e/g'), 'utf8'), 'new 2');
    const point = await reader.open({});
    for (const path of [[], ['box'], ['box', 'd'], ['box', 'd', 'e'], ['partition-1']]) {
      const names = await readdir(join(to, ...path), 'latin1');
      t.same(await pathsIn(point, path, 1), names.map((name) => join('/', ...path, name)).sort());
    }
    t.same(await pathsIn(point, ['box', 'k1']), ['/box/k1']);
    await reader.close();
  }
});

t.test('keys that have moved keep their point until the other partitions have a copy', async (t) => {
  const cluster = await Cluster.create(t, () => ['a', 'z']);
  for (const [partition, machine] of cluster.machines.entries()) {
    await machine.define({ whole: ADDRESS, keep: parseKeep('last=1') }, partAddress(ADDRESS, partition));
  }
  const first = must(cluster.machines[0], 'it exists');
  await cluster.copy(layoutOf());
  t.has(await first.copy(), { expired_points: 1 });
  const split = layoutOf(['m', 1]);
  await cluster.copy(split, [0, 2]);
  t.match(await first.copy(), { expired_points: 0, notes: [/Keys may have moved/] });
  await cluster.copy(split, [1]);
  t.has(await first.copy(), { expired_points: 3 });
});
