/** Tests what the operator sees of a loan between two encrypted partitions on etcd. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { proveLoss } from '../../../src/durability/recover/lost-file.js';
import { hasHadLoans } from '../../../src/durability/recover/restore.js';
import { recordEndangered } from '../../../src/durability/survey/survey.js';
import { reportPool } from '../../../src/monitoring/status/pool-report.js';
import type { Pool } from '../../../src/pool/pool.js';
import { ask } from '../../admin/ask.js';
import { ROOT, writeFile } from '../../namespace/fixture.js';
import { connectLoans, inoOf, readFile, shareFile } from '../../namespace/loans/rig.js';
import { lacksEtcd, TestEtcd } from '../../support/cluster/etcd.js';
import { runJob, TestPartition } from '../../support/cluster/partition.js';

const statusOf = (pool: Pool): ReturnType<typeof reportPool> => reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false });

t.test('borrowed data is read, checked, reported as lost and given up', { skip: lacksEtcd() }, async (t) => {
  const etcd = await TestEtcd.start(t);
  const open = async (): Promise<Pool> => (await TestPartition.create(t, etcd, { encrypted: true })).lead('a');
  const pools = [await open(), await open()] as const;
  const [lender, borrower] = pools;
  connectLoans(pools.map((pool) => ({ namespace: pool.namespace, peers: { proveLoss: (location) => proveLoss(pool, location) } })));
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
  t.ok(data.equals(await readFile(borrower, 'f')));
  t.match(await ask(borrower, { verb: 'where', ino, from: 0 }), { blobs: [{ lender: 0, class: 'SMALL', code: '2+1' }] });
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
