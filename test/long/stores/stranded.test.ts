/** A partition frees stranded records (I10) without reading the headers of its old segments. */
import { randomBytes } from 'node:crypto';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { lastSearch } from '../../../src/metadata/index/schema/pool-rows.js';
import type { Pool } from '../../../src/pool/pool.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { getObject, putObject, runJob, TestPartition, until } from '../../support/cluster/partition.js';

t.test(
  'new leaders free what a failover or an outage has stranded, and scrub the rest',
  { skip: lacksEtcd() },
  async (t) => {
    const partition = await TestPartition.create(t, await TestEtcd.start(t));
    const store = partition.store(1);
    const other = partition.store(2);
    const content = randomBytes(300_000);
    const records = (of = store): string[] => of.keys('segments/').filter((key) => !/\/0+$/.test(key));
    const lead = async (before?: Pool): Promise<Pool> => {
      await before?.close();
      const next = await partition.lead('a');
      await until('the search has ended', async () => (await lastSearch(next.index))?.epoch === next.log.epoch);
      return next;
    };
    let pool = await lead();
    const remove = async (key: string): Promise<void> => {
      const { objects } = pool.namespace;
      const before = records(other).length;
      await objects.delete(must(objects.buckets.get('photos'), 'it exists'), key);
      await until('the object is freed', () => records(other).length < before);
    };
    /** Brings back the record of a deleted object, as a late write does. */
    const strand = async (key: string): Promise<void> => {
      const before = records().map((name) => [name, must(store.objects.get(name), 'it is listed')] as const);
      await remove(key);
      await until('the record is gone', () => records().length < before.length);
      for (const [name, record] of before) store.objects.set(name, record);
    };
    for (const key of ['kept', 'missed', 'late']) await putObject(pool, key, content);
    pool = await lead(await lead(pool));
    await putObject(pool, 'recent', content);
    await strand('recent');
    store.calls.length = 0;
    pool = await lead(pool);
    t.equal(records().length, 3);
    t.same(
      store.calls.filter(({ kind, key }) => kind === 'read' && key.startsWith('segments/1-')),
      [],
      'the first epoch is not read',
    );

    store.fault = () => 'ENOTCONN';
    await until('the store is offline', () => pool.diskSet.disk(1) === undefined);
    await remove('missed');
    await until('the segment is recorded', async () => (await lastSearch(pool.index))?.segments.length === 1);
    await pool.close();
    store.fault = () => undefined;
    pool = await lead();
    t.equal(records().length, 2);

    await strand('late');
    await runJob(pool, 'scrub');
    await until('the late record is freed', () => records().length === 1);
    t.ok((await getObject(pool, 'kept'))?.equals(content));
  },
);
