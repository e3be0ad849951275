/**
 * `npm run bench -- cluster` measures how soon writes resume after the loss of the leader, and compares large PUTs and
 * GETs with a pool on one machine. All hosts share this machine's processors with each other and with the client.
 */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { Command, Option } from 'commander';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { History } from '../../support/cluster/rig/load.js';
import { PORTS, Rig, type Host } from '../../support/cluster/rig/rig.js';
import type { StoreKind } from '../../data/disk/s3/test-store.js';
import { sleep, type Teardown } from '../../support/pool.js';
import { kill, run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { markdownTable } from '../reports/markdown.js';
import { median } from '../reports/report.js';
import { BenchClient } from '../s3/client.js';
import { measureCosts } from './costs.js';

const OBJECT_MIB = 64;
const OBJECTS = 8;
const PARALLEL = 4;
/** While there is no leader, a new PUT begins this often. */
const PROBE_MS = 100;
const PROBES_MAX = 600;

const options = new Command('npm run bench -- cluster')
  .addOption(new Option('--only <PART>', 'what to measure').choices(['rates', 'failover', 'costs']))
  .addOption(new Option('--stores <KIND>', 'the kind of the stores').choices(['ostraka', 'minio']).default('ostraka'))
  .addOption(new Option('--rounds <N>', 'how often each figure is measured').choices([...'123456789']).default('3'))
  .parse()
  .opts<{ only?: string; stores: StoreKind; rounds: string }>();
const rounds = Array.from({ length: Number(options.rounds) }, (_, round) => round);

const print = (head: readonly string[], rows: readonly (readonly string[])[]): boolean =>
  process.stdout.write(`\n${markdownTable(head, rows)}\n`);

/** Returns MiB per second. */
async function rateOf(client: BenchClient, verb: 'put' | 'get', round: number): Promise<number> {
  const waiting = Array.from({ length: OBJECTS }, (_, index) => ({
    key: `large-${index}`,
    number: round * OBJECTS + index,
    bytes: OBJECT_MIB * 2 ** 20,
  }));
  const startMs = performance.now();
  await Promise.all(
    Array.from({ length: PARALLEL }, async () => {
      for (let sample = waiting.shift(); sample !== undefined; sample = waiting.shift()) {
        await client[verb]('bucket0', sample);
      }
    }),
  );
  return (OBJECTS * OBJECT_MIB * 1000) / (performance.now() - startMs);
}

async function compareRates(t: Teardown, rig: Rig): Promise<void> {
  const single = await S3Pool.create(t, { disks: 3, mounted: false });
  const { host } = await rig.leader();
  const through = ({ address }: Host): BenchClient => new BenchClient(PORTS.s3, rig.credentials, address);
  const alone = new BenchClient(Number(new URL(single.endpoint).port), single.credentials);
  await alone.createBucket('bucket0');
  const subjects = [
    { name: 'one machine, 2+1', client: alone },
    { name: 'cluster, through the leader', client: through(host) },
    { name: 'cluster, through another node', client: through(rig.others(host)[0] as Host) },
  ].map((subject) => ({ ...subject, put: [] as number[], get: [] as number[] }));
  for (const round of rounds) {
    for (const subject of subjects) {
      for (const verb of ['put', 'get'] as const) subject[verb].push(await rateOf(subject.client, verb, round));
      subject.client.close();
    }
  }
  const cells = (rates: number[], base: number[] = []): string[] => [
    (median(rates) ?? 0).toFixed(0),
    ((median(rates) ?? 0) / (median(base) ?? 0)).toFixed(2),
  ];
  print(
    [`${OBJECT_MIB} MiB objects, ${PARALLEL} at a time`, 'PUT MiB/s', 'ratio', 'GET MiB/s', 'ratio'],
    subjects.map(({ name, put, get }) => [name, ...cells(put, subjects[0]?.put), ...cells(get, subjects[0]?.get)]),
  );
}

/** Returns the seconds from now until another node acknowledges a PUT that needs the stores. */
async function secondsUntilWrite(rig: Rig, lost: Host): Promise<number> {
  const history = new History();
  const clients = rig.clients(rig.others(lost));
  const startMs = performance.now();
  const ends: number[] = [];
  const probes: Promise<unknown>[] = [];
  for (let probe = 0; ends.length === 0 && probe < PROBES_MAX; probe++) {
    const written = history.write(
      clients[probe % clients.length] ?? rig.client(lost),
      `bucket0/probe-${probe}`,
      history.newValue(150_000),
    );
    probes.push(written.then((answer) => answer && ends.push(performance.now())));
    await sleep(PROBE_MS);
  }
  await Promise.all(probes);
  return ((ends[0] ?? Infinity) - startMs) / 1000;
}

async function measureFailover(rig: Rig): Promise<void> {
  type Leader = Awaited<ReturnType<Rig['leader']>>;
  const signal =
    (name: NodeJS.Signals) =>
    async ({ node, daemons }: Leader) => {
      // prettier-ignore
      for (const pid of [node, ...daemons]) kill(pid, name);
    };
  const faults: [string, (leader: Leader) => Promise<void>, (leader: Leader) => Promise<void>][] = [
    ['its processes are killed', ({ host }) => rig.killNode(host), ({ host }) => rig.startNode(host)],
    ['its processes are stopped', signal('SIGSTOP'), signal('SIGCONT')],
    ['its host is cut off', ({ host }) => rig.network.cutOff(host), ({ host }) => rig.network.reconnect(host)],
  ];
  const rows: string[][] = [];
  for (const [name, cause, repair] of faults) {
    const seconds: number[] = [];
    while (seconds.length < rounds.length) {
      await rig.healthy();
      const leader = await rig.leader();
      await cause(leader);
      seconds.push(await secondsUntilWrite(rig, leader.host));
      await repair(leader);
    }
    rows.push([name, (median(seconds) ?? 0).toFixed(1), Math.max(...seconds).toFixed(1)]);
  }
  print(['Seconds until writes resume', 'median', 'longest'], rows);
}

const lacking = lacksOwnNetwork || lacksEtcd();
if (lacking !== false) throw new Error(lacking);
const actions: (() => Promise<void> | void)[] = [];
try {
  const t: Teardown = { teardown: (action) => actions.unshift(action) };
  if (options.only === 'costs') {
    // The network namespace of this process is new.
    await run('ip', ['link', 'set', 'lo', 'up']);
    print(...(await measureCosts(t)));
  } else {
    const rig = await Rig.start(t, { stores: options.stores });
    if (options.only !== 'rates') await measureFailover(rig);
    await rig.healthy();
    if (options.only !== 'failover') await compareRates(t, rig);
  }
} finally {
  for (const action of actions) await action();
}
