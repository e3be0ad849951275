/**
 * An encrypted cluster on the loopback address, set up with the ordinary commands: two nodes, two partitions, one etcd
 * and one store.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { S3, type S3ClientConfig } from '@aws-sdk/client-s3';
import type { ClusterReport } from '../../../src/admin/monitoring/api/cluster-report.js';
import { environmentIn, killAllIn, TestStore } from '../../data/disk/s3/test-store.js';
import { leaveNothing } from '../janitor.js';
import { mainProgram, until, type Teardown } from '../pool.js';
import { run } from '../run.js';
import type { Credentials } from '../s3-pool.js';
import { TestEtcd } from './etcd.js';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import { freePort } from '../ports.js';

process.env.AWS_EC2_METADATA_DISABLED = 'true';
process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true';

export const NAME = 'near';
/** The name of partition 0. */
export const FIRST = `${NAME}.0`;
export const NODES = ['one', 'two'] as const;
type NodeName = (typeof NODES)[number];

export class EncryptedCluster {
  readonly endpoints = { one: '', two: '' };
  readonly #clients: S3[] = [];

  private constructor(
    private readonly root: string,
    readonly etcd: TestEtcd,
  ) {}

  static async start(t: Teardown): Promise<EncryptedCluster> {
    const [etcd, store, root] = await Promise.all([
      TestEtcd.start(t),
      TestStore.create(t),
      mkdtemp(join(tmpdir(), 'ostraka-')),
    ]);
    const cluster = new EncryptedCluster(root, etcd);
    leaveNothing(root);
    t.teardown(async () => {
      for (const client of cluster.#clients) client.destroy();
      for (const node of NODES) await killAllIn(join(root, node));
      await rm(root, { recursive: true, force: true, maxRetries: 5 });
    });
    const key = ['--key-file', join(root, 'key')];
    await writeFile(join(root, 'key'), 'the key of the cluster under test', { mode: 0o600 });
    const disks = ['a', 'b', 'c'].flatMap((zone) => ['--disk', store.address(zone), '--zone', zone]);
    // A busy machine must not lose a lease.
    const options = ['--code', '2+1', '--partitions', '2', '--lease', '30', '--encrypt', ...key];
    await cluster.json('one', 'cluster', 'init', NAME, ...etcd.arguments, ...disks, ...options);
    for (const node of NODES) {
      const addresses = [
        '--advertise',
        `https://127.0.0.1:${await freePort()}`,
        '--listen',
        `127.0.0.1:${await freePort()}`,
      ];
      cluster.endpoints[node] = `http://${addresses[3]}`;
      await cluster.json(
        node,
        'cluster',
        'join',
        NAME,
        ...etcd.arguments,
        ...addresses,
        '--node',
        node,
        '--zone',
        `room-${node}`,
        ...key,
      );
    }
    await cluster.move('one');
    return cluster;
  }

  async json<T>(node: NodeName, ...args: readonly string[]): Promise<T> {
    const options = { env: environmentIn(join(this.root, node)), limitMs: 400_000 };
    return JSON.parse((await run(process.execPath, [mainProgram, ...args, '--json'], options)).stdout) as T;
  }

  /** Makes one node the leader of both partitions. */
  async move(to: NodeName): Promise<void> {
    await Promise.all(
      ['0', '1'].map((partition) => this.json(to, 'cluster', 'move', NAME, '--partition', partition, '--to', to)),
    );
    const isMoved = async (): Promise<boolean> =>
      (await this.json<ClusterReport>(to, 'cluster', 'status', NAME)).partitions.every(
        ({ leader, ready }) => ready && leader === to,
      );
    await until(`${to} leads`, isMoved, 200_000);
  }

  async createKey(user: string, ...more: readonly string[]): Promise<Credentials> {
    const key = await this.json<NewKeyReport>('two', 'key', 'create', NAME, user, ...more);
    return { accessKeyId: key.access_key, secretAccessKey: key.secret_key };
  }

  /** The client makes one attempt for each request. */
  client(
    node: NodeName,
    credentials: Credentials & { readonly sessionToken?: string },
    config: S3ClientConfig = {},
  ): S3 {
    const settings = { region: 'us-east-1', forcePathStyle: true, maxAttempts: 1, defaultsMode: 'legacy' } as const;
    const client = new S3({ ...settings, ...config, endpoint: this.endpoints[node], credentials: { ...credentials } });
    this.#clients.push(client);
    return client;
  }
}
