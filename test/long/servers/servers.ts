/** Starts the S3 servers of other projects on the loopback address. `native/setup.sh servers` installs them. */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, open, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { killAllIn, TestStore } from '../../data/disk/s3/test-store.js';
import { leaveNothing } from '../../support/janitor.js';
import { until, type Teardown } from '../../support/pool.js';
import { run } from '../../support/run.js';
import type { Credentials } from '../../support/s3-pool.js';
import { s3Program } from '../../support/s3-programs.js';
import { freePort } from '../../support/ports.js';

export interface Server {
  readonly endpoint: string;
  readonly credentials: Credentials;
  readonly region?: string;
  /** Where the test itself writes and reads, if `endpoint` is a mock. */
  readonly backEnd?: string;
  /** The URL that a migration is given, if it is not `endpoint`. */
  readonly entrance?: string;
}

const START_MS = 240_000;
/** Garage demands this form. */
const credentials = { accessKeyId: `GK${'1'.repeat(24)}`, secretAccessKey: '2'.repeat(64) };

/** A folder, and the processes that have it as their home. */
async function home(t: Teardown, more: NodeJS.ProcessEnv = {}) {
  const folder = await mkdtemp(join(tmpdir(), 'ostraka-server-'));
  leaveNothing(folder);
  t.teardown(async () => {
    await killAllIn(folder);
    await rm(folder, { recursive: true, force: true, maxRetries: 5 });
  });
  const options = { cwd: folder, env: { PATH: process.env.PATH, HOME: folder, ...more } };
  const port = await freePort();
  const log = join(folder, 'log');
  const endpoint = `http://127.0.0.1:${port}`;
  return {
    folder,
    port,
    endpoint,
    call: async (command: string, ...args: string[]) =>
      (await run(command, args, { ...options, limitMs: START_MS })).stdout,
    start: async (command: string, ...args: string[]) => {
      const file = await open(log, 'a');
      spawn(command, args, { ...options, stdio: ['ignore', file.fd, file.fd] }).unref();
      await file.close();
    },
    serves: () =>
      until('the server answers', async () => (await fetch(endpoint, { method: 'HEAD' })).status < 500, START_MS).catch(
        async (cause: unknown) => {
          throw new Error((await readFile(log, 'utf8')).slice(-4000), { cause });
        },
      ),
  };
}

export const startMinio = (t: Teardown): Promise<Server> => TestStore.create(t, { kind: 'minio' });

export async function startSeaweedfs(t: Teardown): Promise<Server> {
  const { folder, port, endpoint, start, serves } = await home(t);
  const keys = [{ accessKey: credentials.accessKeyId, secretKey: credentials.secretAccessKey }];
  const identities = [{ name: 'admin', credentials: keys, actions: ['Admin', 'Read', 'Write', 'List', 'Tagging'] }];
  await writeFile(join(folder, 's3.json'), JSON.stringify({ identities }));
  const names = [
    's3.port.grpc',
    ...['master', 'volume', 'filer'].flatMap((part) => [`${part}.port`, `${part}.port.grpc`]),
  ];
  await start(
    s3Program('weed'),
    'server',
    '-ip=127.0.0.1',
    '-ip.bind=127.0.0.1',
    `-dir=${folder}`,
    '-master.telemetry=false',
    '-master.peers=none',
    '-master.volumeSizeLimitMB=64',
    '-volume.max=100',
    '-filer',
    `-filer.localSocket=${folder}/filer.sock`,
    '-s3',
    `-s3.port=${port}`,
    '-s3.port.iceberg=0',
    '-s3.config=s3.json',
    `-s3.localSocket=${folder}/s3.sock`,
    ...(await Promise.all(names.map(async (name) => `-${name}=${await freePort()}`))),
  );
  await serves();
  return { endpoint, credentials };
}

export async function startGarage(t: Teardown): Promise<Server> {
  const { folder, port, endpoint, call, start, serves } = await home(t, {
    GARAGE_CONFIG_FILE: 'garage.toml',
    RUST_LOG: 'warn',
  });
  const garage = s3Program('garage');
  const rpc = `127.0.0.1:${await freePort()}`;
  const settings = `
    metadata_dir = "${folder}/metadata"
    data_dir = "${folder}/data"
    db_engine = "sqlite"
    replication_factor = 1
    rpc_bind_addr = "${rpc}"
    rpc_public_addr = "${rpc}"
    rpc_secret = "${'3'.repeat(64)}"
    [s3_api]
    s3_region = "garage"
    api_bind_addr = "127.0.0.1:${port}"`;
  await writeFile(join(folder, 'garage.toml'), settings);
  await start(garage, 'server');
  await serves();
  await call(
    garage,
    'layout',
    'assign',
    '-z',
    'here',
    '-c',
    '1G',
    (await call(garage, 'node', 'id', '-q')).slice(0, 16),
  );
  await call(garage, 'layout', 'apply', '--version', '1');
  await call(garage, 'key', 'import', '--yes', credentials.accessKeyId, credentials.secretAccessKey);
  await call(garage, 'key', 'allow', '--create-bucket', credentials.accessKeyId);
  return { endpoint, credentials, region: 'garage' };
}

const CEPH = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'ostraka', 'ceph');

export const lacksCeph =
  !existsSync(join(CEPH, 'usr/bin/radosgw')) && `radosgw is not in ${CEPH}: run "native/setup.sh servers"`;

/** Starts one monitor, one OSD that keeps its data in memory, and the gateway. */
export async function startCeph(t: Teardown): Promise<Server> {
  const triplet = (await readdir(join(CEPH, 'usr/lib'))).find((name) => name.includes('-linux-')) ?? '';
  const lib = join(CEPH, 'usr/lib', triplet);
  const { folder, port, endpoint, call, start, serves } = await home(t, {
    PATH: `${CEPH}/usr/bin:${process.env.PATH}`,
    LD_LIBRARY_PATH: `${lib}:${lib}/ceph:${CEPH}/lib/${triplet}`,
    PYTHONPATH: `${CEPH}/usr/lib/python3/dist-packages`,
    CEPH_CONF: 'ceph.conf',
  });
  const cluster = randomUUID();
  const osd = randomUUID();
  const monitor = `[v2:127.0.0.1:${await freePort()}]`;
  const settings = {
    fsid: cluster,
    mon_host: monitor,
    run_dir: folder,
    crash_dir: folder,
    log_file: `${folder}/log`,
    mon_cluster_log_to_file: false,
    auth_cluster_required: 'none',
    auth_service_required: 'none',
    auth_client_required: 'none',
    ms_mon_client_mode: 'crc',
    plugin_dir: `${lib}/ceph`,
    erasure_code_dir: `${lib}/ceph/erasure-code`,
    osd_class_dir: `${lib}/rados-classes`,
    mon_data: `${folder}/mon`,
    mon_data_avail_crit: 0,
    osd_data: `${folder}/osd`,
    osd_objectstore: 'memstore',
    osd_pool_default_size: 1,
    osd_pool_default_pg_num: 4,
    osd_crush_chooseleaf_type: 0,
    paxos_propose_interval: 0.1,
    rgw_data: folder,
    rgw_frontends: `beast endpoint=127.0.0.1:${port}`,
    rgw_thread_pool_size: 32,
    debug_rgw: 0,
  };
  const lines = Object.entries(settings).map(([name, value]) => `${name} = ${value}\n`);
  await writeFile(
    join(folder, 'ceph.conf'),
    `[global]\n${lines.join('')}[osd]\npublic_addr = 127.0.0.1\ncluster_addr = 127.0.0.1\n`,
  );
  await call('monmaptool', '--create', '--fsid', cluster, '--addv', 'a', monitor, 'monmap');
  await call('ceph-mon', '-i', 'a', '--mkfs', '--monmap', 'monmap');
  await start('ceph-mon', '-i', 'a', '-f');
  await call('ceph', 'osd', 'new', osd);
  await mkdir(join(folder, 'osd'));
  await call('ceph-osd', '-i', '0', '--mkfs', '--osd-uuid', osd);
  await start('ceph-osd', '-i', '0', '-f');
  const keys = ['--access-key', credentials.accessKeyId, '--secret', credentials.secretAccessKey];
  await call('radosgw-admin', 'user', 'create', '--uid', 'admin', '--display-name', 'admin', ...keys);
  await start('radosgw', '-f');
  await serves();
  return { endpoint, credentials };
}
