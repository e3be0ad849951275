/** `ostraka demo-cluster`, which `npm run demo:cluster` runs: three nodes, three members of etcd and three stores on this machine. */
import { once } from 'node:events';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { homedir } from 'node:os';
import { isAbsolute, join, resolve } from 'node:path';
import type { Command } from 'commander';
import type { NewKeyReport, KeyReport } from '../../admin/accounts/reports.js';
import type { LoginReport } from '../../admin/api/host.js';
import { systemClock } from '../../base/async/clock.js';
import { allSettled, asOperatingError, ignoreFailure, isErrno, OperatingError } from '../../base/errors.js';
import { shellWord } from '../../base/printable.js';
import { findRegistry } from '../../cluster/registry/registry.js';
import { exists } from '../../config/folders.js';
import { DEFAULT_REGION, parseListen } from '../../config/s3-settings.js';
import type { Context } from '../shared/context.js';
import type { Output } from '../shared/output.js';
import { DEMO_CLUSTER, DemoHost, PORT_SPAN } from './demo-host.js';
import { withEtcd } from './etcd-options.js';

const USUAL_PORT = '9500';
const PORT_MAX = 65_535;
const ETCD_START_MS = 60_000;
const POLL_MS = 200;
/** The bucket and the user that the demo creates. */
const DEMO = 'demo';

type Hosts = readonly [DemoHost, DemoHost, DemoHost];

interface Started {
  readonly key: NewKeyReport;
  readonly link: string;
}

export function addClusterDemo(program: Command, { output }: Context): void {
  program
    .command('demo-cluster', { hidden: true })
    .description('run a cluster of three nodes on this machine until Ctrl-C; the first run creates it')
    .argument('[DIRECTORY]', 'where it keeps its data (default: ~/.local/share/ostraka/cluster)')
    .option('--port <PORT>', `at the first run: the first of the ${PORT_SPAN} ports that it may use`, USUAL_PORT)
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka demo-cluster /tmp/cluster\n')
    .action(async (given: string | undefined, options: { port: string }) => {
      const root = given === undefined ? join(userFolder('XDG_DATA_HOME', '.local/share'), 'ostraka', 'cluster') : resolve(given);
      const hosts = await prepare(root, parseListen(options.port).port);
      const interrupted = new AbortController();
      for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => interrupted.abort());
      try {
        print(output, hosts, await start(output, hosts, interrupted.signal));
        while (!interrupted.signal.aborted) await systemClock.sleep(POLL_MS);
      } catch (error) {
        if (!interrupted.signal.aborted) throw error;
      } finally {
        output.note('Stopping the cluster…');
        for (const role of ['node', 'store'] as const) await Promise.all(hosts.map((host) => host.stop(role)));
        await Promise.all(hosts.map((host) => host.stopEtcd()));
      }
      output.line(`The cluster has stopped. Its data is in ${root}.`);
    });
}

function userFolder(variable: string, usual: string): string {
  const value = process.env[variable];
  return value !== undefined && isAbsolute(value) ? value : join(homedir(), usual);
}

/** The cluster records the addresses of its stores, so later runs keep the ports of the first. */
async function prepare(root: string, wantedPort: number): Promise<Hosts> {
  const file = join(root, 'port');
  const port = Number((await readFile(file, 'utf8').catch(ignoreFailure)) ?? wantedPort);
  if (!(port > 0 && port + PORT_SPAN <= PORT_MAX)) throw new OperatingError('EINVAL', `--port must be from 1 to ${PORT_MAX - PORT_SPAN}`);
  const hosts = [new DemoHost(root, 1, port), new DemoHost(root, 2, port), new DemoHost(root, 3, port)] as const;
  for (const each of hosts.flatMap(({ ports }) => ports)) await checkFree(each, await exists(file));
  try {
    await mkdir(root, { recursive: true, mode: 0o700 });
    await writeFile(file, `${port}\n`);
    for (const host of hosts) await host.writeCommands();
  } catch (error) {
    throw asOperatingError(error, { path: root });
  }
  return hosts;
}

async function checkFree(port: number, hasRun: boolean): Promise<void> {
  const server = createServer();
  try {
    await once(server.listen(port, '127.0.0.1'), 'listening');
    await once(server.close(), 'close');
  } catch (error) {
    throw new OperatingError(asOperatingError(error).code, `port ${port} cannot be used`, {
      hint: hasRun ? 'The demo may be running already. Stop the program that uses the port.' : 'Choose other ports with --port.',
    });
  }
}

/** Waits for all hosts, also if one fails, so that nothing starts after the demo has begun to stop. */
async function onAll(hosts: Hosts, step: (host: DemoHost) => Promise<unknown>): Promise<void> {
  for (const outcome of await allSettled(hosts.map(step))) if (outcome.status === 'rejected') throw outcome.reason;
}

async function start(output: Output, hosts: Hosts, interrupted: AbortSignal): Promise<Started> {
  const [first] = hosts;
  const announce = (text: string): void => {
    if (interrupted.aborted) throw new OperatingError('ECANCELED', 'the demo was interrupted');
    output.note(text);
  };
  const endpoints = hosts.map((host) => `http://${host.address('etcd')}`);
  const etcd = ['--etcd', endpoints.join(',')];
  // native/setup.sh unpacks Debian's package there.
  const unpacked = join(userFolder('XDG_CACHE_HOME', '.cache'), 'ostraka/etcd/usr/bin/etcd');
  const program = (await exists(unpacked)) ? unpacked : 'etcd';
  announce('Starting etcd and the stores…');
  await onAll(hosts, (host) => host.startEtcd(program, hosts));
  await onAll(hosts, (host) => host.startStore());
  if (!(await hasCluster(endpoints))) {
    announce('Creating the cluster…');
    const disks = hosts.flatMap((host) => ['--disk', host.storeAddress, '--zone', host.name]);
    await first.run('node', 'cluster', 'init', DEMO_CLUSTER, ...etcd, ...disks, '--partitions', String(hosts.length));
  }
  announce('Starting the nodes…');
  await onAll(hosts, (host) => {
    const addresses = ['--advertise', host.address('peers'), '--listen', host.address('s3')];
    return host.run('node', 'cluster', 'join', DEMO_CLUSTER, ...etcd, ...addresses, '--node', host.name, '--zone', host.name);
  });
  announce('Waiting for the leaders…');
  await awaitLeaders(endpoints, interrupted);
  // The secret of an earlier key cannot be shown again.
  for (const { user, access_key: id } of await first.run<KeyReport[]>('node', 'key', 'list', DEMO_CLUSTER))
    if (user === DEMO) await first.run('node', 'key', 'delete', DEMO_CLUSTER, id);
  const key = await first.run<NewKeyReport>('node', 'key', 'create', DEMO_CLUSTER, DEMO, '--admin');
  await first.ensureBucket('node', DEMO);
  await onAll(hosts, (host) => host.run('node', 'console', 'enable', DEMO_CLUSTER, '--listen', host.address('console')));
  return { key, link: (await first.run<LoginReport>('node', 'console', 'login', DEMO_CLUSTER)).url };
}

function hasCluster(endpoints: string[]): Promise<boolean> {
  return withEtcd({ name: DEMO_CLUSTER, etcd: { endpoints } }, async (kv) => {
    for (const endMs = systemClock.monotonicMs() + ETCD_START_MS; ; await systemClock.sleep(POLL_MS))
      try {
        return (await findRegistry(kv)) !== undefined;
      } catch (error) {
        if (!isErrno(error, 'ENOTCONN') || systemClock.monotonicMs() > endMs) throw error;
      }
  });
}

/** Waits until every partition is served, or for as long as a start may take. The next command reports a partition that is not. */
function awaitLeaders(endpoints: string[], interrupted: AbortSignal): Promise<void> {
  return withEtcd({ name: DEMO_CLUSTER, etcd: { endpoints } }, async (kv) => {
    for (const endMs = systemClock.monotonicMs() + ETCD_START_MS; systemClock.monotonicMs() < endMs; await systemClock.sleep(POLL_MS)) {
      const registry = await findRegistry(kv);
      const served = [...(registry?.leaders.values() ?? [])].filter(({ pid }) => pid !== null);
      if (interrupted.aborted || served.length === registry?.config.partitions) return;
    }
  });
}

function print(output: Output, hosts: Hosts, { key, link }: Started): void {
  const [first, second, third] = hosts;
  const command = (text: string): void => output.line(`    ${output.colours.cyan(text)}`);
  const endpoints = hosts.map((host) => `http://${host.address('s3')}`);
  output.line();
  output.paragraph(output.colours.bold(`Cluster "${DEMO_CLUSTER}" serves S3 at ${endpoints.join(', ')}.`));
  output.paragraph('This demo does not protect your data: its three hosts share this machine, and any local user can reach its etcd.');
  output.line();
  output.line('Open the console with this link, which works once:');
  command(link);
  output.line();
  output.line('Try this in another terminal:');
  command(`export AWS_ACCESS_KEY_ID=${key.access_key} AWS_SECRET_ACCESS_KEY=${key.secret_key} AWS_REGION=${DEFAULT_REGION}`);
  command(`aws s3 cp /etc/os-release s3://${DEMO}/ --endpoint-url http://${first.address('s3')}`);
  output.line('  Then take a host away (any one may fail), and read through another:');
  command(`${shellWord(first.command('node'))} stop ${DEMO_CLUSTER}`);
  command(`${shellWord(first.command('store'))} stop store`);
  command(`aws s3 cp s3://${DEMO}/os-release - --endpoint-url http://${third.address('s3')}`);
  command(`${shellWord(second.command('node'))} cluster status ${DEMO_CLUSTER}`);
  output.line();
  output.line('Ctrl-C stops the cluster. Your objects will still be there at the next start.');
  const commands = hosts.map((host) => host.command('node'));
  output.result({
    name: DEMO_CLUSTER,
    endpoints,
    commands,
    bucket: DEMO,
    access_key: key.access_key,
    secret_key: key.secret_key,
    console: link,
  });
}
