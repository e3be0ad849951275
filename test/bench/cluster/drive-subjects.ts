/** Starts a file system on three hosts, and mounts it on two of them. */
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { ClusterStatus } from '../../../src/admin/monitoring/api/whole-cluster.js';
import { must } from '../../../src/base/assert.js';
import type { Machines } from '../../support/cluster/rig/machines.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { HOSTS, startOstraka } from './three-hosts.js';

const START_MS = 300_000;

/** The mounts of two hosts, neither of which holds the leader or master. */
export interface Drives {
  readonly own: string;
  readonly other: string;
}

/** Each command of a host has its own mount namespace, so the mount is reached through a process that stays. */
async function mountOn(machines: Machines, host: string, mount: string): Promise<string> {
  const holder = machines.start(host, `mkdir /mnt/drive && ${mount} /mnt/drive && exec sleep infinity`);
  const path = `/proc/${holder.pid}/root/mnt/drive`;
  const isMounted = async (): Promise<boolean> => {
    const { stdout } = await run('stat', ['-f', '-c', '%T', path], { mayFail: true });
    return stdout.startsWith('fuse');
  };
  await until(`the mount of ${host}`, isMounted, START_MS, 500);
  return path;
}

async function mountTwo(machines: Machines, leader: string, mount: string): Promise<Drives> {
  const [own, other] = HOSTS.filter((host) => host !== leader);
  return {
    own: await mountOn(machines, must(own, 'a second host'), mount),
    other: await mountOn(machines, must(other, 'a third host'), mount),
  };
}

export async function mountOstraka(machines: Machines): Promise<Drives> {
  await startOstraka(machines);
  let leaders: unknown[] = [];
  const isSettled = async (): Promise<boolean> => {
    const { stdout } = await machines.run('h1', 'ostraka status big --json', true);
    const { health, partitions } = JSON.parse(stdout) as ClusterStatus;
    leaders = partitions.map(({ leader }) => leader);
    return health === 'good' && HOSTS.every((host) => leaders.includes(host));
  };
  await until('each host leads a partition', isSettled, START_MS, 1000);
  return mountTwo(machines, String(leaders[0]), 'ostraka mount big');
}

/** Keeps two copies of each chunk, so that the data survives the loss of a host, as Ostraka's does. */
export async function mountMooseFs(machines: Machines, syncs: boolean): Promise<Drives> {
  const configure = async (host: string, name: string, lines: readonly string[]): Promise<string> => {
    const path = join(machines.folder(host), name);
    await writeFile(path, `${lines.join('\n')}\n`);
    return path;
  };
  const common = async (host: string, name: string): Promise<string[]> => {
    const folder = join(machines.folder(host), name);
    await mkdir(folder);
    return ['WORKING_USER = root', 'WORKING_GROUP = root', 'NICE_LEVEL = 0', `DATA_PATH = ${folder}`];
  };

  const exports = await configure('h1', 'exports', ['* / rw,alldirs,admin,maproot=0:0']);
  const master = await configure('h1', 'master.cfg', [
    ...(await common('h1', 'master')),
    `EXPORTS_FILENAME = ${exports}`,
    `CHANGELOG_SAVE_MODE = ${syncs ? 2 : 0}`,
  ]);
  await machines.run('h1', `printf 'MFSM NEW' > master/metadata.mfs && mfsmaster -c ${master} start`);
  for (const host of HOSTS) {
    const disks = await configure(host, 'disks', ['/mnt/a', '/mnt/b', '/mnt/c']);
    const own = ['MASTER_HOST = h1', `HDD_CONF_FILENAME = ${disks}`, `HDD_FSYNC_BEFORE_CLOSE = ${Number(syncs)}`];
    const settings = await configure(host, 'chunks.cfg', [...(await common(host, 'chunks')), ...own]);
    await machines.run(host, `mfschunkserver -c ${settings} start`);
  }
  // mfsmount overwrites the environment by which a host's processes are found, so it must die with its parent.
  return mountTwo(machines, 'h1', 'exec unshare --pid --fork --kill-child mfsmount -f -H h1');
}
