/**
 * A small cluster on the loopback address: one member of etcd, one server for all stores, and nodes that each have a
 * folder.
 */
import { chmod, mkdir, mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ClusterReport } from '../../../src/admin/monitoring/api/cluster-report.js';
import { environmentIn, killAllIn, TestStore } from '../../data/disk/s3/test-store.js';
import { leaveNothing } from '../janitor.js';
import { mainProgram, until, type Teardown } from '../pool.js';
import { run, type RunResult } from '../run.js';
import { TestEtcd, type TestEtcdOptions } from './etcd.js';
import { freePort } from '../ports.js';

export const CLUSTER = 'near';
/** The name of partition 0. */
export const FIRST = `${CLUSTER}.0`;

export class LoopbackNode {
  readonly folder: string;
  /** An empty directory. */
  readonly mountpoint: string;
  endpoint = '';

  constructor(
    root: string,
    readonly name: string,
    public program = mainProgram,
  ) {
    this.folder = join(root, name);
    this.mountpoint = join(this.folder, 'mnt');
  }

  ostraka(args: readonly string[], mayFail = false): Promise<RunResult> {
    return run(process.execPath, [this.program, ...args], {
      env: environmentIn(this.folder),
      limitMs: 300_000,
      mayFail,
    });
  }

  async json<T>(...args: readonly string[]): Promise<T> {
    return JSON.parse((await this.ostraka([...args, '--json'])).stdout) as T;
  }

  report(): Promise<ClusterReport> {
    return this.json('cluster', 'status', CLUSTER);
  }

  /** Makes this node the leader of a partition. */
  async lead(partition = 0): Promise<void> {
    await this.ostraka(['cluster', 'move', CLUSTER, '--partition', String(partition), '--to', this.name]);
    await this.leads(partition);
  }

  leads(partition = 0): Promise<void> {
    const leads = async (): Promise<boolean> => {
      const found = (await this.report()).partitions[partition];
      return found?.leader === this.name && found.ready;
    };
    return until(`${this.name} leads`, leads, 200_000);
  }

  async logs(): Promise<string> {
    const files = (await readdir(join(this.folder, 'state'))).filter((file) => file.endsWith('.log'));
    return (await Promise.all(files.map((file) => readFile(join(this.folder, 'state', file), 'utf8')))).join('');
  }
}

export interface LoopbackCluster {
  readonly etcd: TestEtcd;
  readonly store: TestStore;
  readonly nodes: readonly LoopbackNode[];
}

export async function loopbackCluster(
  t: Teardown,
  count: number,
  initArguments: readonly string[] = [],
  etcdOptions: TestEtcdOptions = {},
  program = mainProgram,
): Promise<LoopbackCluster> {
  const root = await mkdtemp(join(tmpdir(), 'ostraka-near-'));
  leaveNothing(root);
  await chmod(root, 0o755);
  const [etcd, store] = await Promise.all([TestEtcd.start(t, etcdOptions), TestStore.create(t)]);
  const nodes = Array.from({ length: count }, (_, index) => new LoopbackNode(root, `node${index + 1}`, program));
  t.teardown(async () => {
    for (const { folder, mountpoint } of nodes) {
      await killAllIn(folder);
      await run('umount', ['-il', mountpoint], { mayFail: true });
    }
    await rm(root, { recursive: true, force: true, maxRetries: 5 });
  });
  for (const { mountpoint } of nodes) await mkdir(mountpoint, { recursive: true, mode: 0o755 });
  const disks = ['a', 'b', 'c'].flatMap((zone) => ['--disk', store.address(zone), '--zone', zone]);
  await nodes[0]?.ostraka(['cluster', 'init', CLUSTER, ...etcd.arguments, ...disks, '--code', '2+1', ...initArguments]);
  const key = initArguments.filter((word, at) => word === '--key-file' || initArguments[at - 1] === '--key-file');
  for (const node of nodes) {
    const listen = `127.0.0.1:${await freePort()}`;
    const addresses = ['--advertise', `https://127.0.0.1:${await freePort()}`, '--listen', listen];
    await node.ostraka(['cluster', 'join', CLUSTER, ...etcd.arguments, ...addresses, ...key, '--node', node.name]);
    node.endpoint = `http://${listen}`;
  }
  return { etcd, store, nodes };
}
