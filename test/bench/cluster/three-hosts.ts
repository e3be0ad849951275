/** Starts Ostraka or a distributed MinIO with its defaults, on three hosts with three disks each. */
import { copyFile, mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import type { Machines } from '../../support/cluster/rig/machines.js';
import { run } from '../../support/run.js';
import type { Credentials } from '../../support/s3-pool.js';
import { s3Program } from '../../support/s3-programs.js';
import { BenchClient } from '../s3/client.js';

export const HOSTS = ['h1', 'h2', 'h3'];
const PORT = 9000;

/** The first pattern that matches a command line names the kind of its process. */
const KINDS: readonly (readonly [string, RegExp])[] = [
  ['keepers', /ostraka-keeper/],
  ['etcd', /\/etcd\0/],
  ['supervisors', /\0cluster-host\0/],
  ["stores' workers", /^ostraka s3-worker big-store/],
  ['stores', /^ostraka serve big-store/],
  ['nodes', /^ostraka serve/],
  ['leaders', /^ostraka lead/],
  ["leaders' workers", /^ostraka s3-worker/],
  ['transfer workers', /^ostraka transfer-worker/],
  ['standbys', /^ostraka standby/],
];

export interface Started {
  /** One for each host. */
  readonly clients: readonly BenchClient[];
  /** The start of a line that runs Ostraka's command. */
  readonly command?: string;
}

export function kindOf(commandLine: string): string {
  return KINDS.find(([, pattern]) => pattern.test(commandLine))?.[0] ?? 'other';
}

function clientsOf(machines: Machines, keys: Credentials, ca?: string): BenchClient[] {
  return HOSTS.map((host) => new BenchClient(PORT, keys, machines.place(host).address, ca));
}

/** Makes one certificate for all hosts, in the files that MinIO expects, and returns it. */
async function makeCertificate(machines: Machines, folder: string): Promise<string> {
  const names = HOSTS.map((host) => `DNS:${host},IP:${machines.place(host).address}`);
  const certificate = join(folder, 'public.crt');
  const request = 'req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=bench'.split(' ');
  const files = ['-keyout', join(folder, 'private.key'), '-out', certificate];
  await mkdir(join(folder, 'CAs'), { recursive: true });
  await run('openssl', [...request, '-addext', `subjectAltName=${names.join()}`, ...files]);
  await copyFile(certificate, join(folder, 'CAs/own.crt'));
  return readFile(certificate, 'utf8');
}

/** MinIO has one port, so with TLS between the hosts its clients use TLS too. */
export async function startMinio(machines: Machines, scheme: 'http' | 'https'): Promise<Started> {
  const keys = { accessKeyId: 'benchmark', secretAccessKey: 'dummy-password' };
  const certificates = join(machines.root, scheme);
  const ca = scheme === 'https' ? await makeCertificate(machines, certificates) : undefined;
  const quiet = 'MINIO_UPDATE=off MINIO_BROWSER=off MINIO_CALLHOME_ENABLE=off MINIO_CI_CD=1';
  const root = `MINIO_ROOT_USER=${keys.accessKeyId} MINIO_ROOT_PASSWORD=${keys.secretAccessKey}`;
  const disks = `'${scheme}://h{1...3}:${PORT}/mnt/disk{1...3}'`;
  for (const host of HOSTS) {
    machines.start(host, `${quiet} ${root} ${s3Program('minio')} server --certs-dir ${certificates} ${disks}`);
  }
  return { clients: clientsOf(machines, keys, ca) };
}

/** @param program the main module of another build */
export async function startOstraka(machines: Machines, program = ''): Promise<Started> {
  const ostraka = `NODE_WORDS=${program} ostraka`;
  const own = (host: string): string => `--advertise ${host} --listen :${PORT} --disk /mnt/{a,b,c}`;
  await machines.run('h1', `${ostraka} cluster create big ${own('h1')} --hosts 3`);
  for (const host of HOSTS.slice(1)) {
    const invite = `ssh h1 ${ostraka} cluster invite big`;
    await machines.run(host, `${invite} | ${ostraka} cluster join big --invite-file - ${own(host)}`);
  }
  const key = await machines.json<NewKeyReport>('h1', `${ostraka} key create big bench`);
  const clients = clientsOf(machines, { accessKeyId: key.access_key, secretAccessKey: key.secret_key });
  return { clients, command: ostraka };
}
