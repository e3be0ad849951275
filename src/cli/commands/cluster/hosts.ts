/**
 * `ostraka cluster create`, `invite`, `retire`, and `join` with an invitation: the commands of a cluster that runs its
 * own etcd and stores.
 */
import { isIP } from 'node:net';
import { resolve } from 'node:path';
import { refuse } from '../../../base/errors.js';
import { POOL_DISKS_MAX } from '../../../base/limits.js';
import { plural } from '../../../base/plural.js';
import { shellWord } from '../../../base/printable.js';
import { formatCode, parseCode, type Code } from '../../../base/values/code.js';
import { activeHosts } from '../../../cluster/registry/hosts.js';
import { checkCode, defaultCode } from '../../../pool/config/code.js';
import { isPoolName } from '../../../pool/config/pool-definition.js';
import {
  checkCertificate,
  DEFAULT_LISTEN,
  formatListen,
  isExposed,
  parseListen,
} from '../../../pool/config/s3-settings.js';
import { isStoreAddress } from '../../../data/disk/identity/disk-opener.js';
import { invite as issueInvitation, parseInvitation } from '../../../cluster/hosts/admission.js';
import { PORT_OFFSETS, readHost, storePool, updateFile } from '../../../cluster/hosts/host.js';
import { HOSTS_MIN, MEMBERS_MAX } from '../../../cluster/hosts/limits.js';
import type { WantedHost } from '../../../cluster/hosts/set-up.js';
import { readPassword } from '../../keys/read-secret.js';
import { recordSuccess } from '../../shared/audited.js';
import { command, type Session } from '../../shared/command.js';
import { invalid, parseSeconds, type Given } from '../../shared/parameters.js';
import { formatTime, nowSeconds } from '../../shared/values.js';
import { listeningOf } from '../s3/server-options.js';
import { startHost, withConnection } from './host-service.js';
import { inRange, LEASE_OPTION, leaseSecondsOf, NODE_OPTIONS, parseAdvertised, PEER_PORT } from './node-options.js';
import { PARTITIONS_MAX } from '../../../pool/config/limits.js';

const INVITATION_SECONDS = 3600;
const DISKS = 'an empty directory on each disk of this host';
export const STORE_OPTIONS = {
  '--disk <DIR...>': DISKS,
  '--disk-code <K+M>': {
    about: "the code across this host's disks (default: by their number, 2+1 for three)",
    parse: parseCode,
  },
} as const;

type HostOptions = Given<typeof NODE_OPTIONS & typeof STORE_OPTIONS> & {
  readonly advertise: ReturnType<typeof parseAdvertised> | undefined;
};

/** Returns the first label of a host name, or an IP address in a form that is valid as a name. */
function defaultHostName(host: string): string {
  if (isIP(host) !== 0) return host.replaceAll(':', '-');
  return host.split('.')[0] ?? host;
}

async function wantedHost(cluster: string, given: HostOptions): Promise<WantedHost> {
  const { advertise, disk, diskCode } = given;
  if (advertise === undefined || disk === undefined) refuse('EINVAL', 'a host needs --advertise and --disk');
  if (disk.some((each) => each === '' || isStoreAddress(each))) {
    refuse(
      'EINVAL',
      '--disk takes local directories here',
      '"ostraka cluster init" creates a cluster on existing stores.',
    );
  }

  // The address becomes a part of the host's certificate.
  const { host, port } = parseListen(formatListen(advertise));
  if (port + PORT_OFFSETS.etcdPeers > 65_535) {
    invalid('--advertise', formatListen(advertise), 'A host needs five ports in a row.');
  }
  const name = given.node ?? defaultHostName(host);
  if (!isPoolName(name)) {
    refuse(
      'EINVAL',
      `"${name}" is not a valid name for a host`,
      'Give --node with 1 to 63 letters, digits, dots, dashes and underscores.',
    );
  }
  const s3 = listeningOf({ ...given, listen: given.listen ?? DEFAULT_LISTEN });
  await checkCertificate(s3);
  return { cluster, name, host, port, s3, disks: disk.map((each) => resolve(each)), diskCode };
}

function warningsOf({ s3 }: WantedHost, store: { readonly warnings: readonly string[] }): string[] {
  const warnings = [...store.warnings];
  if (isExposed(s3)) warnings.push('S3 is served over plain HTTP. Use --cert and --key for HTTPS.');
  return warnings;
}

const bootNote = (cluster: string, isService: boolean): string =>
  isService
    ? 'This host starts at every boot.'
    : `No unit of systemd runs this host. After a boot, run: ostraka cluster start ${cluster}`;

/** Says what both levels of parity cost and survive, if all hosts are like this one. */
export function describeProtection(
  hosts: number,
  across: Code,
  within: Code,
): { overhead: number; hostsMayFail: number; lines: string[] } {
  const overhead = ((across.k + across.m) / across.k) * ((within.k + within.m) / within.k);
  const etcdMembers = hosts >= MEMBERS_MAX ? MEMBERS_MAX : HOSTS_MIN;
  const hostsMayFail = Math.min(across.m, (etcdMembers - 1) / 2);
  const codes = `Code ${formatCode(across)} across the hosts and ${formatCode(within)} across the disks of each`;
  const disks =
    within.m === 0
      ? 'A host fails with any of its disks.'
      : `So may ${plural(within.m, 'disk')} in each of the others.`;
  const limit = hostsMayFail < across.m ? ' etcd needs the majority of its members, so it sets that limit.' : '';
  const lines = [
    `${codes}: 1 TB of data takes ${overhead.toFixed(2)} TB, so ${Math.round(100 / overhead)} % of the space is usable.`,
    `Any ${hostsMayFail} of the ${hosts} hosts may fail.${limit} ${disks}`,
  ];
  return { overhead, hostsMayFail, lines };
}

/** Returns the command line with which the next host joins. */
function nextLine({ cluster, host, port, s3, disks }: WantedHost): string {
  const advertise = port === PEER_PORT ? 'HOST' : `HOST:${port}`;
  let listen = '';
  if (s3.host === '0.0.0.0') listen = ` --listen :${s3.port}`;
  else if (s3.host === '::') listen = ` --listen [::]:${s3.port}`;
  const tls = s3.tls === undefined ? '' : ` --cert ${shellWord(s3.tls.cert)} --key ${shellWord(s3.tls.key)}`;
  const options = `--advertise ${advertise}${listen}${tls} --disk ${disks.map(shellWord).join(' ')}`;
  return `ssh ${host} ostraka cluster invite ${cluster} | ostraka cluster join ${cluster} --invite-file - ${options}`;
}

export const create = command(
  'create',
  'make this machine the first host of a new cluster, with its own etcd and stores',
  {
    takes: {
      '<NAME>': "the cluster's name: letters, digits, dots, dashes and underscores",
      '--advertise <HOST>': {
        about:
          'the name or address at which the other hosts reach this one; ' +
          `HOST:PORT moves its five ports from ${PEER_PORT}`,
        parse: parseAdvertised,
        required: true,
      },
      ...STORE_OPTIONS,
      '--hosts <COUNT>': {
        about: 'the cluster begins to serve when this many hosts have joined',
        default: String(HOSTS_MIN),
      },
      '--code <K+M>': {
        about: 'the code across the hosts (default: by their number, 2+1 for three)',
        parse: parseCode,
      },
      '--partitions <COUNT>': 'the number of partitions over which the buckets are spread (default: one for each host)',
      ...LEASE_OPTION,
      ...NODE_OPTIONS,
    },
    help: `
It makes the certificates, creates the pool NAME-store on the disks, starts
that and etcd, and prints the command for the next host. etcd and openssl must
be installed. If the command is interrupted, repeat it.`,
    examples: ['big --advertise h1 --disk /mnt/{a,b,c} --hosts 3'],
  },
).action(async ({ context, folders, output, pool: name }, given) => {
  const hosts = inRange(given.hosts, '--hosts', HOSTS_MIN, POOL_DISKS_MAX - 1);
  const code = given.code ?? defaultCode(hosts);
  if (code.k + code.m > hosts) {
    refuse(
      'EINVAL',
      `code ${formatCode(code)} needs ${code.k + code.m} hosts`,
      'Raise --hosts, or choose a smaller code.',
    );
  }
  checkCode(code, Array.from({ length: hosts }));
  const partitions = inRange(given.partitions ?? String(hosts), '--partitions', 1, PARTITIONS_MAX);
  const wanted = await wantedHost(name, given);
  const plan = { hosts, code: formatCode(code), partitions, lease: leaseSecondsOf(given.lease) };
  const { prepareFounder, foundCluster } = await import('../../../cluster/hosts/set-up.js');
  const { host, store } = await prepareFounder(folders, { ...wanted, plan });
  const isService = await startHost(context, host);
  await withConnection(context, host, (connection) => foundCluster(connection, plan, store));
  await recordSuccess(context, storePool(name), 'cluster-create', plan);
  const expires = nowSeconds() + INVITATION_SECONDS;
  const invitation = await issueInvitation(host, expires);
  await updateFile(host.files.invitation, `${invitation}\n`);

  const warnings = warningsOf(wanted, store);
  const next = nextLine(wanted);
  const { overhead, hostsMayFail, lines } = describeProtection(hosts, code, parseCode(store.code));
  output.warnings(warnings);
  output.line(`Cluster "${name}" has its first host, "${host.name}". It serves once it has ${hosts}.`);
  for (const line of [...lines, bootNote(name, isService)]) output.paragraph(line);
  output.paragraph(
    'On each further host, run this, with its own name for HOST. ' +
      `Without ssh, copy ${host.files.invitation} there before ${formatTime(expires)}, and give that file.`,
  );
  output.line(`  ${next}`);
  output.result({
    name,
    host: host.name,
    ...plan,
    disk_code: store.code,
    overhead,
    hosts_may_fail: hostsMayFail,
    disks_may_fail: parseCode(store.code).m,
    invite_file: host.files.invitation,
    expires,
    next,
    service: isService,
    warnings,
  });
});

export const invite = command('invite', 'print an invitation with which machines can join as hosts', {
  takes: {
    '<NAME>': 'the cluster',
    '--expires <DURATION>': { about: 'how long it is valid', default: '1h', parse: parseSeconds },
  },
  help: `
Anyone who has the invitation and can reach this host may join until it
expires, and then controls the cluster.`,
  examples: ['big >invitation'],
}).action(async ({ context, folders, output, pool }, given) => {
  const host = await readHost(folders, pool);
  const expires = nowSeconds() + given.expires;
  const invitation = await issueInvitation(host, expires);
  await recordSuccess(context, storePool(pool), 'cluster-invite', { expires });
  output.line(invitation);
  output.result({ name: pool, invitation, expires });
});

/** Does the work of `cluster join --invite-file`. */
export async function joinInvited(
  session: Session,
  file: string,
  given: HostOptions & { readonly replace: string | undefined; readonly force: true | undefined },
): Promise<void> {
  const { folders, output, pool: name } = session;
  const wanted = await wantedHost(name, given);
  const invitation = parseInvitation(await readPassword(session, file, '--invite-file', 'once'), name);
  const { prepareJoiner, enlist, completeJoin } = await import('../../../cluster/hosts/set-up.js');
  const { host, store } = await prepareJoiner(folders, wanted, invitation);
  const warnings = warningsOf(wanted, store);
  const { isService, serves, list } = await withConnection(session, host, async (connection) => {
    await enlist(connection, store, given.replace);
    const isService = await startHost(session, host);
    const warn = (texts: readonly string[]) => warnings.push(...texts);
    const serves = await completeJoin(connection, { warn, force: given.force === true });
    const { list } = await connection.hosts();
    return { isService, serves, list };
  });
  await recordSuccess(session, serves ? name : storePool(name), 'cluster-join', {
    node: host.name,
    replaces: given.replace,
  });
  const hosts = activeHosts(list).length;
  const scheme = host.s3.tls ? 'https' : 'http';
  const endpoint = serves ? `${scheme}://${formatListen(host.s3)}` : null;
  output.warnings(warnings);
  output.line(`This machine is host "${host.name}" of cluster "${name}".`);
  if (given.replace !== undefined) {
    output.line(`It has replaced "${given.replace}", which is shut out.${serves ? ' Redundancy is back.' : ''}`);
  }
  output.line(
    serves
      ? `The cluster has ${hosts} hosts, and this one serves S3 at ${endpoint}`
      : `The cluster waits for ${plural(list.plan.hosts - hosts, 'more host')}.`,
  );
  output.paragraph(bootNote(name, isService));
  output.result({
    name,
    node: host.name,
    started: true,
    endpoint,
    hosts,
    replaced: given.replace ?? null,
    service: isService,
    warnings,
  });
}

export const retire = command('retire', "move a host's data to the other hosts, and shut it out", {
  takes: {
    '<NAME>': 'the cluster',
    '--host <LABEL>': { about: 'the host that goes', repetition: 'refused', required: true },
    '--dead': 'the host will not return, so rebuild its data from the others',
  },
  help: `
Run this on a host that stays. It ends when the cluster has its full redundancy
without that host, and can be repeated. At least three hosts must remain, and as
many as the code has shards. Otherwise join a new host first, or replace a dead
one with "cluster join --replace".`,
  examples: ['big --host h2'],
}).action(async ({ context, folders, output, pool }, { host: name, dead = false }) => {
  const { retireHost } = await import('../../../cluster/hosts/removal.js');
  await withConnection(context, await readHost(folders, pool), (connection) => retireHost(connection, name, dead));
  await recordSuccess(context, pool, 'cluster-retire', { host: name, dead });
  output.line(`Host "${name}" has left cluster "${pool}", and is shut out.`);
  if (!dead) {
    output.paragraph(
      'To use that machine again, ' +
        `run "ostraka cluster leave ${pool} --force" and "ostraka destroy ${storePool(pool)}" on it.`,
    );
  }
  output.result({ name: pool, host: name });
});
