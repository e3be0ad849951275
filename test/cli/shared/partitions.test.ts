/** Tests which partitions a command covers, and that it ends with the worst of their exit codes. */
import t from 'tap';
import { OperatingError, type ErrnoName } from '../../../src/base/errors.js';
import type { Context } from '../../../src/cli/shared/context.js';
import { reachOf, runInPartitions } from '../../../src/cli/shared/partitions.js';

const nothing = (): undefined => undefined;
const output = { filtered: () => output, endProgress: nothing, result: nothing };

t.test('the exit code', async (t) => {
  for (const [codes, expected] of [
    [[7, 0], 7],
    [[7, 8], 7],
    [[8, 7], 7],
    [[8, 0], 8],
    [[0, 0], 0],
  ] as const) {
    await runInPartitions({ output } as unknown as Context, 'each', ['0', '1'], async (pool) => {
      process.exitCode = codes[Number(pool)];
    });
    const found = process.exitCode;
    process.exitCode = undefined;
    t.equal(found, expected, codes.join());
  }
});

t.test('a cluster that gives no answer does not pass for a single pool', async (t) => {
  const reachAfter = (code: ErrnoName, title: string): Promise<unknown> => {
    const client = { request: () => Promise.reject(new OperatingError(code, 'no scope')) };
    const context = { output, remote: () => client } as unknown as Context;
    return reachOf(context, title, 'own', 'big', 'name');
  };
  await t.rejects(reachAfter('ENOTCONN', 'snapshot create'), { code: 'ENOTCONN' });
  t.same(await reachAfter('EINVAL', 'snapshot create'), {}, 'a pool that is no cluster');
  t.same(await reachAfter('ENOENT', 'snapshot create'), {}, 'an older daemon');
  t.same(await reachAfter('ENOTCONN', 'status'), {}, 'status reports the failure itself');
});
