/** `ostraka demo-cluster`, which `npm run demo:cluster` runs: three nodes, three members of etcd and three stores on this machine. */
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { appendFile, mkdir, open, writeFile, readFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import type { NewKeyReport, KeyReport } from '../../../admin/accounts/reports.js';
import type { LoginReport } from '../../../admin/api/host.js';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, crashOnBug, ignoreFailure, OperatingError, allSettled, isErrno, refuse } from '../../../base/errors.js';
import { exists } from '../../../base/owned-files.js';
import { shellWord } from '../../../base/printable.js';
import { findRegistry } from '../../../cluster/registry/registry.js';
import { DEFAULT_REGION, parseListen } from '../../../config/s3-settings.js';
import { command } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { ownCommand, userFolder } from '../mounting/system.js';
import { withEtcd } from './etcd-options.js';

const DEMO_CLUSTER = 'demo';
const STORE = 'store';
const STORE_BUCKET = 'shards';
/** A host's port for a service is the demo's first port plus this offset plus the host's number. */
const PORT_OFFSETS = { s3: 0, console: 10, peers: 20, store: 30, etcd: 40, etcdPeers: 50 } as const;
const PORT_SPAN = 60;

type Role = 'node' | 'store';

/** One of the three hosts: a member of etcd, a store and a node. The latter two have directories of their own, and use the ordinary commands. */
class DemoHost {
  readonly name: string;
  readonly #root: string;
  readonly #folder: string;
  readonly #firstPort: number;
  #etcd: ChildProcess | undefined;

  /** @param number from 1 to 9 */
  constructor(root: string, number: number, firstPort: number) {
    this.name = `host${number}`;
    this.#root = root;
    this.#folder = join(root, this.name);
    this.#firstPort = firstPort + number;
  }

  get ports(): number[] {
    return Object.values(PORT_OFFSETS).map((offset) => this.#firstPort + offset);
  }

  address(service: keyof typeof PORT_OFFSETS): string {
    return `127.0.0.1:${this.#firstPort + PORT_OFFSETS[service]}`;
  }

  get storeAddress(): string {
    return `s3://${STORE_BUCKET}/${DEMO_CLUSTER}?endpoint=http://${this.address('store')}&profile=${this.name}`;
  }

  /** The script that runs `ostraka` as on this host's node, or on its store. */
  command(role: Role): string {
    return join(this.#folder, role, 'ostraka');
  }

  async writeCommands(): Promise<void> {
    for (const role of ['node', 'store'] as const) {
      const folder = join(this.#folder, role);
      const variables = {
        OSTRAKA_CONFIG_DIR: join(folder, 'config'),
        OSTRAKA_STATE_DIR: join(folder, 'state'),
        OSTRAKA_RUN_DIR: join(folder, 'run'),
        AWS_SHARED_CREDENTIALS_FILE: join(this.#root, 'credentials'),
        AWS_EC2_METADATA_DISABLED: 'true',
      };
      const exports = Object.entries(variables).map(([name, value]) => `export ${name}=${shellWord(value)}\n`);
      await mkdir(folder, { recursive: true, mode: 0o700 });
      await writeFile(this.command(role), `#!/bin/sh\n${exports.join('')}exec ${ownCommand().map(shellWord).join(' ')} "$@"\n`, {
        mode: 0o700,
      });
    }
  }

  /** Runs a command, and returns its JSON output. @throws OperatingError with the command's message */
  async run<Result>(role: Role, ...words: readonly string[]): Promise<Result> {
    try {
      return JSON.parse((await promisify(execFile)('sh', [this.command(role), ...words, '--json'])).stdout) as Result;
    } catch (thrown) {
      crashOnBug(thrown);
      const { stderr = '' } = thrown as { stderr?: string };
      const cause = stderr.trim().replace(/\s*\n\s*/g, '; ') || asOperatingError(thrown).message;
      refuse('ECANCELED', `"ostraka ${words.slice(0, 2).join(' ')}" failed on ${this.name}: ${cause}`);
    }
  }

  hasPool(role: Role): Promise<boolean> {
    return exists(join(this.#folder, role, 'config', `${role === 'node' ? DEMO_CLUSTER : STORE}.json`));
  }

  async startEtcd(program: string, hosts: readonly DemoHost[]): Promise<void> {
    const [client, peer] = [`http://${this.address('etcd')}`, `http://${this.address('etcdPeers')}`];
    const flags = {
      name: this.name,
      'data-dir': join(this.#folder, 'etcd'),
      'listen-client-urls': client,
      'advertise-client-urls': client,
      'listen-peer-urls': peer,
      'initial-advertise-peer-urls': peer,
      'initial-cluster': hosts.map((host) => `${host.name}=http://${host.address('etcdPeers')}`).join(','),
    };
    const log = await open(join(this.#folder, 'etcd.log'), 'w');
    try {
      // In a session of its own, etcd does not receive Ctrl-C, and outlives the nodes.
      const words = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
      this.#etcd = spawn(program, words, { detached: true, stdio: ['ignore', log.fd, log.fd] });
      await once(this.#etcd, 'spawn');
    } catch (error) {
      throw asOperatingError(error, { path: program, hint: 'The demo needs etcd 3.4 or newer. "npm run demo:cluster" provides it.' });
    } finally {
      await log.close();
    }
  }

  /** Creates the store at the first start, and serves it. */
  async startStore(): Promise<void> {
    const [disk, done] = [join(this.#folder, 'store', 'disk'), join(this.#folder, 'store', 'created')];
    if (!(await this.hasPool('store'))) {
      await mkdir(disk, { recursive: true });
      await this.run('store', 'init', STORE, '--disk', disk);
    }
    const isNew = !(await exists(done));
    if (isNew) await this.run('store', 's3', 'enable', STORE, '--listen', this.address('store'));
    await this.run('store', 'serve', STORE);
    if (!isNew) return;
    const key = await this.run<NewKeyReport>('store', 'key', 'create', STORE, DEMO_CLUSTER, '--admin');
    await this.ensureBucket('store', STORE_BUCKET);
    const profile = `[${this.name}]\naws_access_key_id = ${key.access_key}\naws_secret_access_key = ${key.secret_key}\n`;
    await appendFile(join(this.#root, 'credentials'), profile, { mode: 0o600 });
    await writeFile(done, '');
  }

  async ensureBucket(role: Role, bucket: string): Promise<void> {
    const pool = role === 'node' ? DEMO_CLUSTER : STORE;
    const buckets = await this.run<{ bucket: string }[]>(role, 'bucket', 'list', pool);
    if (!buckets.some((each) => each.bucket === bucket)) await this.run(role, 'bucket', 'create', pool, bucket);
  }

  /** Stops the node or the store, if it runs. */
  async stop(role: Role): Promise<void> {
    if (await this.hasPool(role)) await this.run(role, 'stop', role === 'node' ? DEMO_CLUSTER : STORE).catch(ignoreFailure);
  }

  async stopEtcd(): Promise<void> {
    const etcd = this.#etcd;
    if (etcd?.pid === undefined || etcd.exitCode !== null || etcd.signalCode !== null) return;
    // After SIGTERM a leader would try for seconds to hand over to members that are stopping too. All that etcd acknowledged is durable.
    etcd.kill('SIGKILL');
    await once(etcd, 'exit');
  }
}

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

export const clusterDemo = command('demo-cluster', 'run a cluster of three nodes on this machine until Ctrl-C; the first run creates it', {
  takes: {
    '[DIRECTORY]': 'where it keeps its data (default: ~/.local/share/ostraka/cluster)',
    '--port <PORT>': { about: `at the first run: the first of the ${PORT_SPAN} ports that it may use`, default: USUAL_PORT },
  },
  examples: ['/tmp/cluster'],
}).action(async ({ output }, { directory, port }) => {
  const root = directory === undefined ? join(userFolder('XDG_DATA_HOME', '.local/share'), 'ostraka', 'cluster') : resolve(directory);
  const hosts = await prepare(root, parseListen(port).port);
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

/** The cluster records the addresses of its stores, so later runs keep the ports of the first. */
async function prepare(root: string, wantedPort: number): Promise<Hosts> {
  const file = join(root, 'port');
  const port = Number((await readFile(file, 'utf8').catch(ignoreFailure)) ?? wantedPort);
  if (!(port > 0 && port + PORT_SPAN <= PORT_MAX)) refuse('EINVAL', `--port must be from 1 to ${PORT_MAX - PORT_SPAN}`);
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
    if (interrupted.aborted) refuse('ECANCELED', 'the demo was interrupted');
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
  const suggest = (text: string): void => output.line(`    ${output.colours.cyan(text)}`);
  const endpoints = hosts.map((host) => `http://${host.address('s3')}`);
  output.line();
  output.paragraph(output.colours.bold(`Cluster "${DEMO_CLUSTER}" serves S3 at ${endpoints.join(', ')}.`));
  output.paragraph('This demo does not protect your data: its three hosts share this machine, and any local user can reach its etcd.');
  output.line();
  output.line('Open the console with this link, which works once:');
  suggest(link);
  output.line();
  output.line('Try this in another terminal:');
  suggest(`export AWS_ACCESS_KEY_ID=${key.access_key} AWS_SECRET_ACCESS_KEY=${key.secret_key} AWS_REGION=${DEFAULT_REGION}`);
  suggest(`aws s3 cp /etc/os-release s3://${DEMO}/ --endpoint-url http://${first.address('s3')}`);
  output.line('  Then take a host away (any one may fail), and read through another:');
  suggest(`${shellWord(first.command('node'))} stop ${DEMO_CLUSTER}`);
  suggest(`${shellWord(first.command('store'))} stop store`);
  suggest(`aws s3 cp s3://${DEMO}/os-release - --endpoint-url http://${third.address('s3')}`);
  suggest(`${shellWord(second.command('node'))} cluster status ${DEMO_CLUSTER}`);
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
