/** Tests what the operator sees of a loan between two encrypted partitions on etcd. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { proveLoss } from '../../../../src/engine/durability/recover/lost-file.js';
import { hasHadLoans } from '../../../../src/engine/durability/recover/restore.js';
import { recordEndangered } from '../../../../src/engine/durability/survey/survey.js';
import { reportPool } from '../../../../src/admin/monitoring/status/pool-report.js';
import type { Pool } from '../../../../src/pool/pool.js';
import { ask } from '../../../admin/ask.js';
import { ROOT, writeFile } from '../../../engine/namespace/fixture.js';
import { connectLoans, inoOf, readFile, shareFile } from '../../../engine/partitioning/loans/rig.js';
import { lacksEtcd, TestEtcd } from '../../../support/cluster/etcd.js';
import { runJob, TestPartition } from '../../../support/cluster/partition.js';
import { LenderStores } from '../../../../src/cluster/node/partition/lender-stores.js';
import { refuse } from '../../../../src/base/errors.js';

const statusOf = (pool: Pool): ReturnType<typeof reportPool> =>
  reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false });

t.test('borrowed data is read, checked, reported as lost and given up', { skip: lacksEtcd() }, async (t) => {
  const etcd = await TestEtcd.start(t);
  const create = (): Promise<TestPartition> => TestPartition.create(t, etcd, { encrypted: true });
  const first = await create();
  const pools = [await first.lead('a'), await (await create()).lead('a')] as const;
  const [lender, borrower] = pools;
  const { kv, name, log, keys } = first;
  // The borrower cannot reach the store of the first data shard.
  const unreachable = new Set<string | undefined>();
  const connect: typeof first.stores.connect = async (address) =>
    unreachable.has(address) ? refuse('ENOTCONN', 'down') : first.stores.connect(address);
  const stores = new LenderStores({ kv, name, log, masterKey: keys?.exportMaster(), connect });
  t.teardown(() => stores.close());
  const calls: string[] = [];
  connectLoans(
    pools.map((pool) => ({
      namespace: pool.namespace,
      peers: { stores, proveLoss: (location) => proveLoss(pool, location) },
    })),
    (deliver, call) => {
      calls.push(call.name);
      return deliver();
    },
  );
  for (const { namespace } of pools) {
    await namespace.classes.define({ name: 'SMALL', k: 2, m: 1, compressionLevel: 3, group: '' });
    await namespace.classes.set(ROOT, 'SMALL');
  }
  const data = Buffer.alloc(900_000, 'compressible');
  const written = await writeFile(lender.namespace, ROOT, 'f', data);
  const { location } = must((await lender.namespace.placement(written, 0)).blobs[0], 'a blob');
  t.ok(location.bytes < data.length / 2);
  t.notOk(await hasHadLoans(lender.diskSet));
  await shareFile(pools, 0, 1, 'f');
  t.ok(await hasHadLoans(lender.diskSet));
  await lender.namespace.unlink(ROOT, 'f');
  const ino = await inoOf(borrower, 'f');
  unreachable.add(lender.diskSet.disk(location.shards[0]?.disk ?? 0)?.directory);
  calls.length = 0;
  t.ok(data.equals(await readFile(borrower, 'f')));
  t.same(calls, [], "the read does not need the lender's leader");
  t.match(await ask(borrower, { verb: 'where', ino, from: 0 }), {
    blobs: [{ lender: 0, class: 'SMALL', code: '2+1' }],
  });
  for (const pool of pools) t.match(await runJob(pool, 'check', { depth: 'frames', repair: false }), { total: 0 });

  await lender.storage.free(location);
  await recordEndangered(lender.index, new Map([[location.blob, [0, 1, 2]]]));
  t.match(await ask(borrower, { verb: 'lost-list', givenUp: false }), { files: [{ path: 'f' }] });
  t.equal((await statusOf(borrower)).health, 'failing');
  t.match((await statusOf(lender)).messages.join(), /Files of partition 1/);
  t.same(await ask(borrower, { verb: 'lost-give-up', files: [{ ino }] }), { bytes: data.length });
  await borrower.namespace.loans.settle();
  for (const pool of pools) t.not((await statusOf(pool)).health, 'failing');
});
