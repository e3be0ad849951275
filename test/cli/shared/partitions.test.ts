/** Tests which partitions a command covers, and that it ends with the worst of their exit codes. */
import t from 'tap';
import { emptyPartitionCoverage } from '../../../src/admin/api/fan-out.js';
import { OperatingError, type ErrnoName } from '../../../src/base/errors.js';
import { SUBCODES } from '../../../src/base/subcodes.js';
import { exitCodeOfPartitions } from '../../../src/cli/shared/each-partition.js';
import { resolveReach } from '../../../src/cli/shared/partitions.js';

t.test('the exit code', async (t) => {
  for (const [codes, expected] of [
    [[7, 0], 7],
    [[7, 8], 7],
    [[8, 7], 7],
    [[8, 0], 8],
    [[0, 0], 0],
  ] as const) {
    const covered = new Map(codes.map((exitCode, partition) => [partition, { exitCode }]));
    t.equal(exitCodeOfPartitions({ ...emptyPartitionCoverage<never>(), covered }, false), expected, codes.join());
  }
});

t.test('a cluster that gives no answer does not pass for a single pool', async (t) => {
  const reachAfter = (code: ErrnoName, title: string, subcode?: string): Promise<unknown> => {
    const client = { request: () => Promise.reject(new OperatingError(code, 'no answer', { subcode })) };
    const context = { remote: () => client, title, pool: 'big' } as unknown as Parameters<typeof resolveReach>[0];
    return resolveReach(context, 'whole', true);
  };
  await t.rejects(reachAfter('ENOTCONN', 'snapshot create'), { code: 'ENOTCONN' });
  t.same(await reachAfter('EINVAL', 'snapshot create'), {}, 'a pool that is no cluster');
  await t.rejects(reachAfter('EPROTO', 'snapshot create'), { code: 'EPROTO' }, 'a node that is too old');
  await t.rejects(reachAfter('ENOTCONN', 'status'), { code: 'ENOTCONN' });
  await t.rejects(
    reachAfter('EPROTO', 'snapshot create', SUBCODES.foreignAnswer),
    { code: 'EPROTO' },
    "a proxy's page",
  );
});
