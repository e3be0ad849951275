/**
 * A cluster on three hosts in network namespaces. Each host is a zone with a member of etcd, a store and a node. The
 * code is 2+1.
 */
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CreateBucketCommand, type S3Client } from '@aws-sdk/client-s3';
import type { ClusterReport } from '../../../../src/admin/monitoring/api/cluster-report.js';
import type { StatusReport } from '../../../../src/admin/monitoring/api/status-report.js';
import { environmentIn, killAllIn, TestStore, type StoreKind } from '../../../data/disk/s3/test-store.js';
import { leaveNothing } from '../../janitor.js';
import { mainProgram, unbundledProgram, until, type Teardown } from '../../pool.js';
import { run } from '../../run.js';
import { TestEtcd, type EtcdMember } from '../etcd.js';
import { s3ClientOf } from './load.js';
import { Network, type NetworkHost } from './network.js';
import type { StoreChange } from './spy-target.js';
import type { NewKeyReport } from '../../../../src/admin/accounts/reports.js';

export const NAME = 'far';
/** The name of partition 0. */
export const FIRST = `${NAME}.0`;
export const PORTS = { etcd: 2379, etcdPeers: 2380, store: 9000, s3: 8000, peers: 8001 };
const WAIT_MS = 200_000;

export interface RigOptions {
  readonly stores?: StoreKind;
  /** etcd requires TLS, client certificates and a password, and the cluster is encrypted. */
  readonly secure?: boolean;
  /** Further arguments for `ostraka cluster init`. */
  readonly initArguments?: readonly string[];
  /** The modules of this folder that are loaded into the nodes' processes. */
  readonly imports?: readonly string[];
}

export interface Host extends NetworkHost {
  /** The name of its node. */
  readonly name: string;
  /** Its place among the members of etcd, the disks and the zones. */
  readonly index: number;
  readonly folder: string;
  readonly store: TestStore;
}

export class Rig {
  /** The hosts that exist now. */
  readonly hosts: Host[] = [];
  /** One for each partition. */
  readonly buckets: string[] = [];
  credentials = { accessKeyId: '', secretAccessKey: '' };
  etcd!: TestEtcd;
  readonly #clients = new Map<string, S3Client>();
  #created = 0;

  private constructor(
    private readonly t: Teardown,
    private readonly options: RigOptions,
    readonly root: string,
    readonly network: Network,
  ) {}

  static async start(t: Teardown, options: RigOptions = {}): Promise<Rig> {
    const rig = new Rig(t, options, await mkdtemp(join(tmpdir(), 'ostraka-rig-')), await Network.create());
    leaveNothing(rig.root);
    t.teardown(() => rig.#end());
    const { secure = false, initArguments = [] } = options;
    const hosts = await Promise.all([0, 1, 2].map((index) => rig.#addHost(index)));
    rig.hosts.push(...hosts);
    const members = hosts.map(({ address, prefix }) => ({
      host: address,
      clientPort: PORTS.etcd,
      peerPort: PORTS.etcdPeers,
      prefix,
    }));
    rig.etcd = await TestEtcd.start(t, { members, tls: secure, auth: secure });
    await writeFile(join(rig.root, 'key'), 'the key of the cluster under test', { mode: 0o600 });
    const disks = hosts.flatMap(({ store, index }) => ['--disk', store.address(NAME), '--zone', `zone${index}`]);
    const encryption = secure ? ['--encrypt', ...rig.#keyArguments] : [];
    await rig.ostraka(
      rig.any(),
      'cluster',
      'init',
      NAME,
      ...rig.etcd.arguments,
      ...disks,
      '--code',
      '2+1',
      ...encryption,
      ...initArguments,
    );
    await Promise.all(hosts.map((host) => rig.#join(host)));
    const { partitions } = await rig.settled();
    const key = await rig.json<NewKeyReport>(rig.any(), 'key', 'create', NAME, 'admin', '--admin');
    rig.credentials = { accessKeyId: key.access_key, secretAccessKey: key.secret_key };
    for (const { number } of partitions) {
      rig.buckets.push(`bucket${number}`);
      const create = (): Promise<unknown> =>
        rig.client(rig.any()).send(new CreateBucketCommand({ Bucket: `bucket${number}` }));
      await until(
        'the bucket exists',
        () => create().then(Boolean, (error: unknown) => String(error).includes('BucketAlreadyOwnedByYou')),
        WAIT_MS,
      );
    }
    return rig;
  }

  any(): Host {
    return this.hosts[0] as Host;
  }

  others(host: Host): Host[] {
    return this.hosts.filter((other) => other !== host);
  }

  /** Runs the command on a host, and returns its output. */
  async ostraka({ prefix: [command = '', ...prefix], folder }: Host, ...args: readonly string[]): Promise<string> {
    const starts = args.includes('serve') || args.includes('join');
    const imports = (starts ? (this.options.imports ?? []) : []).map(
      (name) => `--import=${new URL(`${name}.js`, import.meta.url).href}`,
    );
    const env = {
      ...environmentIn(folder),
      NODE_OPTIONS: imports.join(' '),
      OSTRAKA_TEST_STORE_LOG: join(this.root, 'stores.log'),
    };
    const program = imports.length > 0 ? unbundledProgram : mainProgram;
    return (await run(command, [...prefix, process.execPath, program, ...args], { env, limitMs: 400_000 })).stdout;
  }

  async json<T>(host: Host, ...args: readonly string[]): Promise<T> {
    return JSON.parse(await this.ostraka(host, ...args, '--json')) as T;
  }

  /** Returns the S3 client of a host's address, which a replacement inherits. */
  client({ address }: Host): S3Client {
    const client = this.#clients.get(address) ?? s3ClientOf(`http://${address}:${PORTS.s3}`, this.credentials);
    this.#clients.set(address, client);
    return client;
  }

  clients(hosts: readonly Host[] = this.hosts): S3Client[] {
    return hosts.map((host) => this.client(host));
  }

  /** Waits until the nodes of these hosts are online, and share all partitions. */
  async settled(hosts: readonly Host[] = this.hosts): Promise<ClusterReport> {
    let report: ClusterReport | undefined;
    const isSettled = async (): Promise<boolean> => {
      report = await this.json<ClusterReport>(hosts[0] as Host, 'cluster', 'status', NAME);
      const { nodes, partitions } = report;
      const serving = hosts.every((host) =>
        nodes.some(({ name, online, endpoint }) => name === host.name && online && endpoint !== null),
      );
      // Leaders that are not spread yet are about to move.
      const spread = new Set(partitions.map(({ leader }) => leader)).size >= Math.min(partitions.length, hosts.length);
      if (
        serving &&
        spread &&
        partitions.every(({ leader, ready }) => ready && hosts.some(({ name }) => name === leader))
      ) {
        return true;
      }
      throw new Error(JSON.stringify({ nodes, partitions }));
    };
    await until('the cluster has its leaders', isSettled, WAIT_MS);
    return report as ClusterReport;
  }

  /**
   * Returns the host that leads partition 0, the pid of its node, and those of the daemons of its partitions, in their
   * order.
   */
  async leader(): Promise<{ host: Host; node: number; daemons: number[] }> {
    const { nodes, partitions } = await this.settled();
    const host = this.hosts.find(({ name }) => name === partitions[0]?.leader) as Host;
    const daemons = partitions.flatMap(({ leader, pid }) => (leader === host.name && pid !== null ? [pid] : []));
    return { host, node: nodes.find(({ name }) => name === host.name)?.pid as number, daemons };
  }

  /** Waits until all disks of every partition are online and no blob lacks a shard. */
  async healthy(): Promise<void> {
    for (const { pool } of (await this.settled()).partitions) {
      const isHealthy = async (): Promise<boolean> => {
        const { health, problems } = await this.json<StatusReport>(this.any(), 'status', pool);
        if (health !== 'good') throw new Error(JSON.stringify(problems));
        return true;
      };
      await until(`${pool} is healthy`, isHealthy, WAIT_MS);
    }
  }

  /** Kills the node of a host, with its daemons. */
  killNode({ folder }: Host): Promise<void> {
    return killAllIn(folder, false);
  }

  async startNode(host: Host): Promise<void> {
    await this.ostraka(host, 'serve', NAME);
  }

  /** Kills everything on a host, and deletes its data and its network. */
  async destroy(host: Host): Promise<void> {
    this.hosts.splice(this.hosts.indexOf(host), 1);
    await this.network.cutOff(host);
    await Promise.all([killAllIn(host.folder), host.store.destroy(), this.etcd.members[host.index]?.destroy()]);
    await killAllIn(`${host.folder}-network`);
    await rm(host.folder, { recursive: true });
  }

  /** Puts an empty machine in the place of a destroyed host, with the commands that an operator would use. */
  async replace(old: Host): Promise<Host> {
    const { etcd } = this;
    const host = await this.#addHost(old.index);
    const member = etcd.members[old.index] as EtcdMember;
    const [id = ''] =
      (await etcd.etcdctl(['member', 'list']))
        .split('\n')
        .find((line) => line.includes(member.peerUrl))
        ?.split(',') ?? [];
    // etcd refuses changes for a few seconds after a member has connected.
    for (const change of [
      ['remove', id],
      ['add', member.name, '--peer-urls', member.peerUrl],
    ]) {
      // prettier-ignore
      await until('etcd changes its members', () => etcd.etcdctl(['member', ...change]).then(Boolean), WAIT_MS);
    }
    Object.assign(member, { prefix: host.prefix }).start('--initial-cluster-state', 'existing');
    await etcd.ready();
    await this.ostraka(this.any(), 'cluster', 'leave', NAME, '--node', old.name);
    const { disks } = await this.json<StatusReport>(this.any(), 'status', FIRST);
    const lost = disks.find(({ zone }) => zone === `zone${old.index}`)?.number;
    await this.ostraka(this.any(), 'disk', 'replace', NAME, String(lost), host.store.address(NAME), '--watch');
    await this.#join(host);
    this.hosts.push(host);
    return host;
  }

  /** Returns what the processes have asked of the stores so far. It needs the import "spy-target". */
  async storeChanges(): Promise<StoreChange[]> {
    const lines = (await readFile(join(this.root, 'stores.log'), 'utf8')).split('\n').slice(0, -1);
    return lines.map((line) => JSON.parse(line) as StoreChange);
  }

  /** Returns the lines of the logs of the nodes and their daemons. */
  async logs(): Promise<string[]> {
    const lines: string[] = [];
    for (const { name, folder } of this.hosts) {
      for (const file of await readdir(join(folder, 'state')).catch(() => [])) {
        if (file.endsWith('.log') && !/audit|admin/.test(file)) {
          for (const line of (await readFile(join(folder, 'state', file), 'utf8')).split('\n')) {
            lines.push(`${name}/${file}: ${line}`);
          }
        }
      }
    }
    return lines;
  }

  get #keyArguments(): string[] {
    return this.options.secure === true ? ['--key-file', join(this.root, 'key')] : [];
  }

  async #addHost(index: number): Promise<Host> {
    this.#created++;
    const name = `host${this.#created}`;
    const folder = join(this.root, name);
    await mkdir(folder);
    const place = await this.network.addHost(index + 1, `${folder}-network`);
    const { stores: kind = 'ostraka' } = this.options;
    const store = await TestStore.create(this.t, {
      kind,
      listen: `${place.address}:${PORTS.store}`,
      prefix: place.prefix,
    });
    return { ...place, name, index, folder, store };
  }

  async #join(host: Host): Promise<void> {
    const { name, index, address } = host;
    await this.ostraka(
      host,
      'cluster',
      'join',
      NAME,
      ...this.etcd.arguments,
      '--advertise',
      `https://${address}:${PORTS.peers}`,
      '--node',
      name,
      '--zone',
      `zone${index}`,
      '--listen',
      `${address}:${PORTS.s3}`,
      ...(this.options.secure === true ? [...this.#keyArguments, '--remember-key-file'] : []),
    );
  }

  async #end(): Promise<void> {
    for (const client of this.#clients.values()) client.destroy();
    const { OSTRAKA_RIG_LOG: copy } = process.env;
    if (copy !== undefined) await writeFile(copy, (await this.logs()).join('\n'), { flag: 'a' });
    for (const { folder } of this.hosts) await killAllIn(folder);
    await killAllIn(this.root);
    await rm(this.root, { recursive: true, force: true, maxRetries: 5 });
  }
}
