/** A `TestPool` whose disks are stores, and the life of such a pool, which tests run against each kind of store. */
import { randomBytes } from 'node:crypto';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Test } from 'tap';
import { DeleteObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { FaultyProxy } from '../../data/disk/s3/faulty-proxy.js';
import { BUCKET, type TestStore } from '../../data/disk/s3/test-store.js';
import { TestPool, until } from '../../support/pool.js';

export class StorePool {
  readonly files = new Map<string, Buffer>();

  private constructor(
    readonly pool: TestPool,
    readonly store: TestStore,
    /** One before each of the three stores that `init` is given, so that each can fail alone. */
    readonly proxies: readonly FaultyProxy[],
  ) {}

  /** @param directories how many local directories to provide */
  static async prepare(t: Test, store: TestStore, name: string, directories = 0): Promise<StorePool> {
    const pool = await TestPool.create(t, { name, raw: true, disks: directories });
    return new StorePool(pool, store, await Promise.all([0, 1, 2].map(() => FaultyProxy.start(t, store.endpoint))));
  }

  address(index: number): string {
    return this.store.address(`${this.pool.name}/${index}`, this.proxies[index]?.endpoint);
  }

  /** Runs a verb on the pool, and returns all that it printed. */
  async run(verb: string, ...args: readonly string[]): Promise<string> {
    const { stdout, stderr } = await this.pool.ostraka([...verb.split(' '), this.pool.name, ...args]);
    return stdout + stderr;
  }

  status(): Promise<StatusReport> {
    return this.pool.json(['status', this.pool.name]) as Promise<StatusReport>;
  }

  healthy(): Promise<void> {
    return until('the pool is healthy', async () => (await this.status()).health === 'good', 200_000);
  }

  async write(name: string, bytes: number): Promise<void> {
    const data = randomBytes(bytes);
    await writeFile(this.pool.at(name), data, { flush: true });
    this.files.set(name, data);
  }

  async damagedFiles(): Promise<string[]> {
    const damaged: string[] = [];
    for (const [name, data] of this.files) {
      if (!data.equals(await readFile(this.pool.at(name)))) damaged.push(name);
    }
    return damaged;
  }

  /** Returns the keys of the shard records in one store, or in all. */
  async records(index?: number): Promise<string[]> {
    const keys = [...(await this.store.objects(`${this.pool.name}/${index === undefined ? '' : `${index}/`}`)).keys()];
    return keys.filter((key) => /\/segments\/[^/]+\/\d*[1-9]\d*$/.test(key));
  }
}

/** Damages, replaces, drains, loses the machine of, and destroys a pool of three stores. */
export async function checkLife(t: Test, store: TestStore): Promise<void> {
  const rig = await StorePool.prepare(t, store, 'life');
  const { pool } = rig;
  const disks = [0, 1, 2].map((index) => rig.address(index));
  await rig.run('init', '--fewer-index-copies', '--disk', ...disks, '--zone', 'a', 'b', 'c');
  await pool.mount();
  await rig.write('large', 20_000_000);
  await rig.write('small', 200_000);

  const [missing = '', garbled = ''] = await rig.records(0);
  await store.withClient(async (client) => {
    await client.send(new DeleteObjectCommand({ Bucket: BUCKET, Key: missing }));
    await client.send(new PutObjectCommand({ Bucket: BUCKET, Key: garbled, Body: randomBytes(5000) }));
  });
  await pool.remount();
  t.same(await rig.damagedFiles(), [], 'damaged objects are not used');
  await pool.ostraka(['scrub', pool.name, '--watch'], { mayFail: true });
  await rig.healthy();

  const dead = rig.proxies[1] as FaultyProxy;
  dead.always = ({ response }) => void response.destroy();
  await rig.write('degraded', 3_000_000);
  await until('the store is offline', async () => (await rig.status()).disks[1]?.state === 'offline', 120_000);
  await rig.run('disk replace', rig.address(1).replace(/\?.*/, ''), rig.address(3), '--watch');
  await rig.run('disk add', rig.address(4), '--zone', 'd');
  await rig.run('disk drain', rig.address(2), '--watch');
  await rig.run('disk remove', rig.address(2));
  await rig.healthy();
  t.same(
    (await rig.status()).disks.map(({ zone, voter }) => [zone, voter]),
    [['a', false], [null, true], ['b', false], ['d', false]], // prettier-ignore
  );

  await rig.run('index backup');
  await pool.unmount();
  for (const folder of ['config', 'state']) await rm(join(pool.root, folder), { recursive: true });
  await pool.ostraka(['import', '--disk', ...[0, 3, 4].map((index) => rig.address(index))]);
  await rig.run('recover', '--from-index-backup', 'latest', '--yes');
  await pool.mount();
  t.same(await rig.damagedFiles(), [], 'the stores alone restore the pool');
  await rig.run('disk remove', '4');
  await rig.healthy();
  await rig.run('check');

  for (const name of rig.files.keys()) await rm(pool.at(name));
  await pool.unmount();
  await rig.run('destroy', '--confirm', pool.name);
  await rig.run('destroy', '--confirm', pool.name, '--disk', store.address('life/1'), store.address('life/2'));
  t.same([...(await store.objects('life/')).keys()], [], 'destroy leaves no object');
}
