/** A store of a cluster is called empty only if the drain of every partition has found it so. */
import t from 'tap';
import type { DaemonClient } from '../../../../src/admin/operations.js';
import { awaitEmpty } from '../../../../src/cli/commands/maintenance/after-watch.js';
import type { CommandContext } from '../../../../src/cli/shared/context.js';
import { Output } from '../../../../src/cli/shared/output.js';

/** The store is disk 1 of partition 0, and disk 2 of partition 1. */
const storeOf = (partition: number): { number: number; role: string; path: string } => ({
  number: partition + 1,
  role: 'data',
  path: `s3://store/partition-${partition}?endpoint=http://127.0.0.1:1`,
});

function leader(partition: number, emptyDisks: number[]): DaemonClient {
  const status = { pool: ['c', 'c.1'][partition], cluster: { name: 'c', partitions: 2 }, disks: [storeOf(partition)] };
  const job = { kind: 'drain', state: 'done', result: { emptyDisks } };
  return {
    request: ({ verb }: { verb: string }) => Promise.resolve(verb === 'status' ? status : { job }),
  } as unknown as DaemonClient;
}

function drain(emptyInOther: number[]): Promise<void> {
  const sink = { write: () => true };
  const context = {
    output: new Output(sink, sink),
    remote: () => leader(1, emptyInOther),
  } as unknown as CommandContext;
  return awaitEmpty(context, leader(0, [1]), [storeOf(0)]);
}

void t.test('a drain that was called off in another partition does not pass', async (t) => {
  await t.resolves(drain([2]));
  for (const empty of [[], [1]]) await t.rejects(drain(empty), { code: 'ECANCELED', message: /pool "c.1".*disk 2/ });
});
