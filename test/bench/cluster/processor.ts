/**
 * `npm run bench -- processor` compares the processor time of a cluster with that of an earlier release and of a
 * distributed MinIO. They run on the same hosts, one after the other. All processes of the hosts count, and the client
 * does not.
 */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { Command, Option } from 'commander';
import { must } from '../../../src/base/assert.js';
import { MiB } from '../../../src/base/limits.js';
import { releasedProgram } from '../../long/operations/release.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { sleep, type Teardown } from '../../support/pool.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { markdownTable } from '../reports/markdown.js';
import { peakMemory, processesOf, timeByKind } from '../s3/usage.js';
import { measureFailover } from './host-failover.js';
import { awaitServing, LOADS, runLoad } from './processor-loads.js';
import { HOSTS, kindOf, type Started, startMinio, startOstraka } from './three-hosts.js';

const SUBJECTS = ['ostraka', 'release', 'minio', 'minio-tls'];
const IDLE = 'idle, ms a second';
/** Syncs and followers lag behind a load, and their work belongs to it. */
const AFTERMATH_MS = 1500;

const options = new Command('npm run bench -- processor')
  .addOption(new Option('--subjects <NAME...>', 'what to measure').choices(SUBJECTS).default(SUBJECTS))
  .option('--release <COMMIT>', 'the earlier release', 'bf91a231')
  .option('--rounds <N>', 'how often each load runs, after a first round that does not count', '3')
  .option('--settle <SECONDS>', 'the pause between the last load and the measurement of the idle cluster', '150')
  .option('--idle <SECONDS>', 'the length of that measurement', '60')
  .option('--failover', 'also measure how long writes pause when a host fails')
  .parse()
  .opts<{ subjects: string[]; release: string; rounds: string; settle: string; idle: string; failover?: true }>();

/** Milliseconds for each kind of process. */
type Cost = ReadonlyMap<string, number>;

interface Result {
  readonly subject: string;
  readonly costs: ReadonlyMap<string, Cost>;
  readonly processes: number;
  readonly memoryBytes: number;
}

const totalOf = (cost?: Cost): number => [...(cost?.values() ?? [])].reduce((sum, ms) => sum + ms, 0);

function medianOf(costs: Cost[]): Cost {
  // Of two in the middle, this takes the lower, since the first rounds still include warming up.
  costs.sort((a, b) => totalOf(a) - totalOf(b));
  return must(costs[Math.floor((costs.length - 1) / 2)], 'there is a round');
}

async function start(t: Teardown, machines: Machines, subject: string): Promise<Started> {
  if (subject === 'ostraka') return startOstraka(machines);
  if (subject !== 'release') return startMinio(machines, subject === 'minio' ? 'http' : 'https');
  const { skip, program } = await releasedProgram(t, options.release);
  if (skip !== false) throw new Error(skip);
  return startOstraka(machines, program);
}

async function measure({ root }: Machines, subject: string, { clients }: Started): Promise<Result> {
  const costOf = async (units: number, act: () => Promise<unknown>): Promise<Cost> => {
    const times = await timeByKind(root, kindOf, act);
    return new Map([...times].map(([kind, ms]) => [kind, ms / units]));
  };
  const samples = LOADS.map((load) => ({ load, rounds: new Array<Cost>() }));
  await awaitServing(clients);
  for (let round = 0; round <= Number(options.rounds); round++) {
    for (const { load, rounds } of samples) {
      const cost = await costOf(load.units, () => runLoad(clients, load, round).then(() => sleep(AFTERMATH_MS)));
      process.stderr.write(`${subject}, round ${round}, ${load.name}: ${totalOf(cost).toFixed(1)}\n`);
      if (round > 0) rounds.push(cost);
    }
  }

  await sleep(1000 * Number(options.settle));
  const idle = await costOf(Number(options.idle), () => sleep(1000 * Number(options.idle)));
  const costs = new Map([[IDLE, idle], ...samples.map(({ load, rounds }) => [load.name, medianOf(rounds)] as const)]);
  const [processes, memoryBytes] = await peakMemory(root, () => processesOf(root));
  return { subject, costs, processes: processes.length, memoryBytes };
}

function kindsTable({ subject, costs }: Result): string {
  const columns = [...costs.values()];
  const kinds = new Set(columns.flatMap((cost) => [...cost.keys()]));
  const rows = [...kinds].sort().map((kind) => [kind, ...columns.map((cost) => (cost.get(kind) ?? 0).toFixed(2))]);
  return markdownTable([subject, ...costs.keys()], rows);
}

/** The ratio in brackets is the first subject's figure divided by that one. */
function totalsTable(results: readonly Result[]): string {
  const row = (name: string, digits: number, figureOf: (result: Result) => number): string[] => {
    const [first = 0, ...others] = results.map(figureOf);
    const cells = others.map((figure) => `${figure.toFixed(digits)} (${(first / figure).toFixed(2)})`);
    return [name, first.toFixed(digits), ...cells];
  };
  const names = [IDLE, ...LOADS.map(({ name }) => name)];
  const rows = names.map((name) => row(name, 1, ({ costs }) => totalOf(costs.get(name))));
  rows.push(row('idle processes', 0, ({ processes }) => processes));
  rows.push(row('idle memory, MiB', 0, ({ memoryBytes }) => memoryBytes / MiB));
  return markdownTable(['all processes', ...results.map(({ subject }) => subject)], rows);
}

const lacking = lacksOwnNetwork || lacksEtcd() || lacksS3Program('minio');
if (lacking !== false) throw new Error(lacking);
const actions: (() => Promise<void> | void)[] = [];
try {
  const t: Teardown = { teardown: (action) => actions.unshift(action) };
  const machines = await Machines.create(t, HOSTS.length);
  const results: Result[] = [];
  for (const subject of options.subjects) {
    const started = await start(t, machines, subject);
    const result = await measure(machines, subject, started);
    results.push(result);
    if (started.command !== undefined) process.stdout.write(`${kindsTable(result)}\n\n`);
    if (started.command !== undefined && options.failover) {
      const rows = [...(await measureFailover(machines, started))].map(([fault, seconds]) => [
        fault,
        seconds.toFixed(1),
      ]);
      process.stdout.write(`${markdownTable([`a host of ${subject} is`, 'seconds until writes resume'], rows)}\n\n`);
    }
    for (const client of started.clients) client.close();
    for (const host of HOSTS) await machines.destroy(host);
  }
  process.stdout.write(`${totalsTable(results)}\n`);
} finally {
  for (const action of actions) await action();
}
