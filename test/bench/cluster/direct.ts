/**
 * Measures the leader's share of the processor time of large requests that another node receives. Each node counts with all its processes.
 * The stores, etcd and the client do not count.
 */
import { Command } from 'commander';
import { MiB } from '../../../src/base/limits.js';
import { CLUSTER, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { markdownTable } from '../reports/report.js';
import { BenchClient } from '../s3/client.js';
import { ProcessorMeter } from '../s3/usage.js';

const PARALLEL = 4;
const options = new Command('node dist/test/bench/cluster/direct.js')
  .option('--sizes <MIB...>', 'the sizes of the objects', ['8', '64', '256'])
  .option('--total <MIB>', 'the data for each figure', '1024')
  .option('--program <FILE>', 'the main module of another build')
  .parse()
  .opts<{ sizes: string[]; total: string; program?: string }>();

async function transfer(client: BenchClient, verb: 'put' | 'get', prefix: string, mib: number, totalMib: number): Promise<void> {
  const waiting = Array.from({ length: totalMib / mib }, (_, number) => ({ key: `${prefix}-${number}`, number, bytes: mib * MiB }));
  const work = async (): Promise<void> => {
    for (let sample = waiting.shift(); sample !== undefined; sample = waiting.shift()) await client[verb]('bench', sample);
  };
  await Promise.all(Array.from({ length: PARALLEL }, work));
}

const actions: (() => Promise<void> | void)[] = [];
try {
  const { nodes } = await loopbackCluster({ teardown: (action) => actions.unshift(action) }, 2, [], {}, options.program);
  const [leader, receiver] = nodes as [LoopbackNode, LoopbackNode];
  await leader.lead();
  const key = await leader.json<{ access_key: string; secret_key: string }>('key', 'create', CLUSTER, 'bench');
  const client = new BenchClient(Number(new URL(receiver.endpoint).port), { accessKeyId: key.access_key, secretAccessKey: key.secret_key });
  actions.unshift(() => client.close());
  await client.createBucket('bench');
  for (const verb of ['put', 'get'] as const) await transfer(client, verb, 'warm-up', 8, 256);
  const [totalMib, rows] = [Number(options.total), [] as string[][]];
  for (const size of options.sizes)
    for (const verb of ['put', 'get'] as const) {
      const [[, received], led] = await new ProcessorMeter(leader.folder).measure(() =>
        new ProcessorMeter(receiver.folder).measure(() => transfer(client, verb, size, Number(size), totalMib)),
      );
      const times = [led, received].map(({ all }) => (all / 1000 / totalMib).toFixed(2));
      rows.push([`${verb.toUpperCase()} ${size} MiB`, ...times, `${((100 * led.all) / (led.all + received.all)).toFixed(1)}%`]);
    }
  process.stdout.write(`${markdownTable([`2+1, ${PARALLEL} at a time`, 'leader, ms per MiB', 'receiver', "leader's share"], rows)}\n`);
} finally {
  for (const action of actions) await action();
}
