/**
 * Compares the processor time of large PUTs and GETs with that of a distributed MinIO. Both run with their defaults on
 * the same three hosts with three disks each, one after the other. All processes of the hosts count, and the client
 * does not.
 */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { Command } from 'commander';
import { MiB } from '../../../src/base/limits.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { sleep, until } from '../../support/pool.js';
import type { Credentials } from '../../support/s3-pool.js';
import { lacksS3Program, s3Program } from '../../support/s3-programs.js';
import { markdownTable } from '../reports/markdown.js';
import { median } from '../reports/report.js';
import { BenchClient } from '../s3/client.js';
import { ProcessorMeter } from '../s3/usage.js';

const HOSTS = ['h1', 'h2', 'h3'];
const PORT = 9000;
const OBJECT_MIB = 64;
const PARALLEL = 4;
const IDLE_MS = 5000;
const START_MS = 120_000;

const options = new Command('node dist/test/bench/cluster/minio.js')
  .option('--total <MIB>', 'the data for each measurement', '1024')
  .option('--rounds <N>', 'how often each figure is measured, after a first round that does not count', '3')
  .parse()
  .opts<{ total: string; rounds: string }>();

async function startMinio(machines: Machines): Promise<Credentials> {
  const keys = { accessKeyId: 'benchmark', secretAccessKey: 'dummy-password' };
  const quiet = 'MINIO_UPDATE=off MINIO_BROWSER=off MINIO_CALLHOME_ENABLE=off MINIO_CI_CD=1';
  const root = `MINIO_ROOT_USER=${keys.accessKeyId} MINIO_ROOT_PASSWORD=${keys.secretAccessKey}`;
  for (const host of HOSTS) {
    machines.start(host, `${quiet} ${root} ${s3Program('minio')} server 'http://h{1...3}:${PORT}/mnt/disk{1...3}'`);
  }
  return keys;
}

async function startOstraka(machines: Machines): Promise<Credentials> {
  const own = (host: string): string => `--advertise ${host} --listen :${PORT} --disk /mnt/{a,b,c}`;
  await machines.run('h1', `ostraka cluster create big ${own('h1')} --hosts 3`);
  for (const host of HOSTS.slice(1)) {
    await machines.run(
      host,
      `ssh h1 ostraka cluster invite big | ostraka cluster join big --invite-file - ${own(host)}`,
    );
  }
  const key = await machines.json<{ access_key: string; secret_key: string }>('h1', 'ostraka key create big bench');
  return { accessKeyId: key.access_key, secretAccessKey: key.secret_key };
}

/** Returns the milliseconds for one MiB of a PUT and of a GET, and those of an idle second. */
async function measure(machines: Machines, keys: Credentials): Promise<number[]> {
  const clients = HOSTS.map((host) => new BenchClient(PORT, keys, machines.place(host).address));
  const meter = new ProcessorMeter(machines.root);
  const totalMib = Number(options.total);
  await until('the bucket exists', () => (clients[0] as BenchClient).createBucket('bench').then(() => true), START_MS);
  for (const client of clients) {
    await until(
      'the host serves',
      () => client.put('bench', { key: 'first', number: 0, bytes: MiB }).then(() => true),
      START_MS,
    );
  }
  const transfer = async (verb: 'put' | 'get', round: number): Promise<void> => {
    const waiting = Array.from({ length: totalMib / OBJECT_MIB }, (_, number) => ({
      key: `${round}-${number}`,
      number,
      bytes: OBJECT_MIB * MiB,
    }));
    const work = async (): Promise<void> => {
      for (let sample = waiting.shift(); sample !== undefined; sample = waiting.shift()) {
        await clients[sample.number % clients.length]?.[verb]('bench', sample);
      }
    };
    await Promise.all(Array.from({ length: PARALLEL }, work));
  };
  const costs = { put: new Array<number>(), get: new Array<number>() };
  for (let round = 0; round <= Number(options.rounds); round++) {
    for (const verb of ['put', 'get'] as const) {
      const [, { all }] = await meter.measure(() => transfer(verb, round));
      if (round > 0) costs[verb].push(all / 1000 / totalMib);
    }
  }
  const idleSinceMs = performance.now();
  const [, idle] = await meter.measure(() => sleep(IDLE_MS));
  for (const client of clients) client.close();
  return [median(costs.put) ?? 0, median(costs.get) ?? 0, idle.all / (performance.now() - idleSinceMs)];
}

const lacking = lacksOwnNetwork || lacksEtcd() || lacksS3Program('minio');
if (lacking !== false) throw new Error(lacking);
const actions: (() => Promise<void> | void)[] = [];
try {
  const machines = await Machines.create({ teardown: (action) => actions.unshift(action) }, HOSTS.length);
  const minio = await measure(machines, await startMinio(machines));
  for (const host of HOSTS) await machines.destroy(host);
  const ostraka = await measure(machines, await startOstraka(machines));
  const rows = ['PUT, ms per MiB', 'GET, ms per MiB', 'idle, ms per second'].map((name, at) => {
    const ours = ostraka[at] ?? 0;
    const theirs = minio[at] ?? 0;
    return [name, ours.toFixed(1), theirs.toFixed(1), (ours / theirs).toFixed(2)];
  });
  process.stdout.write(
    `${markdownTable([`${OBJECT_MIB} MiB, ${PARALLEL} at a time`, 'Ostraka', 'MinIO', 'ratio'], rows)}\n`,
  );
} finally {
  for (const action of actions) await action();
}
