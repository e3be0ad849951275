/**
 * Measures the leader's share of the processor time of large requests that another node receives. Each node counts with
 * all its processes. The stores, etcd and the client do not count. An idle node has a cost too, which weighs the more
 * the slower the run is. The leader merges its checkpoint once for each minute of writing, so a figure from a shorter
 * time may lack that cost.
 */
import { Command } from 'commander';
import { MiB } from '../../../src/base/limits.js';
import { CLUSTER, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { sleep } from '../../support/pool.js';
import { markdownTable } from '../reports/markdown.js';
import { BenchClient } from '../s3/client.js';
import { ProcessorMeter } from '../s3/usage.js';

const PARALLEL = 4;
const IDLE_MS = 10_000;
const share = (part: number, rest: number): string => `${((100 * part) / (part + rest)).toFixed(1)}%`;
const options = new Command('npm run bench -- direct')
  .option('--sizes <MIB...>', 'the sizes of the objects', ['8', '64', '256'])
  .option('--total <MIB>', 'the data for each figure', '4096')
  .option('--program <FILE>', 'the main module of another build')
  .parse()
  .opts<{ sizes: string[]; total: string; program?: string }>();

async function transfer(
  client: BenchClient,
  verb: 'put' | 'get',
  prefix: string,
  mib: number,
  totalMib: number,
): Promise<void> {
  const waiting = Array.from({ length: totalMib / mib }, (_, number) => ({
    key: `${prefix}-${number}`,
    number,
    bytes: mib * MiB,
  }));
  const work = async (): Promise<void> => {
    for (let sample = waiting.shift(); sample !== undefined; sample = waiting.shift()) {
      await client[verb]('bench', sample);
    }
  };
  await Promise.all(Array.from({ length: PARALLEL }, work));
}

const actions: (() => Promise<void> | void)[] = [];
try {
  const { nodes } = await loopbackCluster(
    { teardown: (action) => actions.unshift(action) },
    2,
    [],
    {},
    options.program,
  );
  const [leader, receiver] = nodes as [LoopbackNode, LoopbackNode];
  await leader.lead();
  const key = await leader.json<{ access_key: string; secret_key: string }>('key', 'create', CLUSTER, 'bench');
  const client = new BenchClient(Number(new URL(receiver.endpoint).port), {
    accessKeyId: key.access_key,
    secretAccessKey: key.secret_key,
  });
  actions.unshift(() => client.close());
  await client.createBucket('bench');
  for (const verb of ['put', 'get'] as const) await transfer(client, verb, 'warm-up', 8, Number(options.total) / 8);
  const totalMib = Number(options.total);
  const rows: string[][] = [];
  const measure = async (act: () => Promise<void>): Promise<{ led: number; received: number; ms: number }> => {
    const startMs = performance.now();
    const [[, received], led] = await new ProcessorMeter(leader.folder).measure(() =>
      new ProcessorMeter(receiver.folder).measure(act),
    );
    return { led: led.all / 1000, received: received.all / 1000, ms: performance.now() - startMs };
  };
  const idle = await measure(() => sleep(IDLE_MS));
  for (const size of options.sizes) {
    for (const verb of ['put', 'get'] as const) {
      const { led, received, ms } = await measure(() => transfer(client, verb, size, Number(size), totalMib));
      const net = share(led - (idle.led * ms) / idle.ms, received - (idle.received * ms) / idle.ms);
      const times = [led, received].map((each) => (each / totalMib).toFixed(2));
      rows.push([
        `${verb.toUpperCase()} ${size} MiB`,
        ((1000 * totalMib) / ms).toFixed(0),
        ...times,
        share(led, received),
        net,
      ]);
      process.stderr.write(`${rows.at(-1)?.join(' ')}\n`);
    }
  }
  const head = [
    `2+1, ${PARALLEL} at a time`,
    'MiB/s',
    'leader, ms per MiB',
    'receiver',
    "leader's share",
    'without idle cost',
  ];
  process.stdout.write(`${markdownTable(head, rows)}\n`);
} finally {
  for (const action of actions) await action();
}
