/**
 * `ostraka cluster create`, `invite`, `retire`, and `join` with an invitation: the commands of a cluster that runs its
 * own etcd and stores.
 */
import { isIP } from 'node:net';
import { resolve } from 'node:path';
import type { DaemonClient } from '../../../admin/operations.js';
import { systemRandom } from '../../../base/async/clock.js';
import { newRecoveryKey } from '../../../base/crypto/recovery-key.js';
import { Secret } from '../../../base/crypto/secret.js';
import { refuse } from '../../../base/errors.js';
import { POOL_DISKS_MAX } from '../../../base/limits.js';
import { plural } from '../../../base/plural.js';
import { shellWordForMessage } from '../../../base/printable.js';
import { formatCode, parseCode, type Code } from '../../../base/values/code.js';
import type { WantedHost } from '../../../cluster/hosts/preparation.js';
import type { ClusterEncryption } from '../../../cluster/node/partition/create-partition.js';
import { activeHosts, type HostList, presentHosts, recoveryStep } from '../../../cluster/registry/hosts.js';
import { checkCodeFitsDisks, defaultCode } from '../../../pool/config/code.js';
import { storePool } from '../../../pool/config/partition-name.js';
import { isPoolName } from '../../../pool/config/pool-definition.js';
import { checkCertificate, DEFAULT_LISTEN, formatListen, isExposed } from '../../../pool/config/s3-settings.js';
import { isStoreAddress } from '../../../data/disk/identity/disk-opener.js';
import {
  type Invitation,
  invite as issueInvitation,
  parseInvitation,
} from '../../../cluster/hosts/machine/admission.js';
import {
  findHost,
  type Host,
  isSameAddress,
  knownHosts,
  readHost,
  updateFile,
} from '../../../cluster/hosts/machine/host.js';
import { HOSTS_MIN, MEMBERS_MAX } from '../../../cluster/hosts/machine/limits.js';
import { checkZone } from '../../../pool/members/store-disks.js';
import { firstSecrets, printRecoveryKey, readPassword } from '../../keys/read-secret.js';
import { recordSuccess } from '../../shared/audited.js';
import { command, type CommandSession } from '../../shared/command.js';
import { type Given, parseSeconds } from '../../shared/parameters.js';
import { formatTime, nowSeconds } from '../../shared/values.js';
import { withPool } from '../../shared/with-pool.js';
import { decryptCredential } from '../mounting/boot-keys.js';
import { parseListening } from '../s3/server-options.js';
import { hostPlace, moveHosts } from './host-address.js';
import { BOOT_KEY_OPTIONS, type BootKey, chooseBootKey, passKeys, storeBootKey, unlockCluster } from './host-keys.js';
import { startHost, withHostConnection } from './host-service.js';
import { inRange, LEASE_OPTION, parseLeaseSeconds, NODE_OPTIONS, parseAdvertised, PEER_PORT } from './node-options.js';
import { PARTITIONS_MAX } from '../../../pool/config/limits.js';

const INVITATION_SECONDS = 3600;
const DISKS = 'an empty directory on each disk of this host';
/** The options that give the disks and the code of a host's own store. */
export const STORE_OPTIONS = {
  '--disk <DIR...>': DISKS,
  '--disk-code <K+M>': {
    about: "the code across this host's disks (default: by their number, 2+1 for three)",
    parse: parseCode,
  },
} as const;

type HostOptions = Given<typeof NODE_OPTIONS & typeof STORE_OPTIONS & typeof BOOT_KEY_OPTIONS> & {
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

  const { host, port } = hostPlace(advertise);
  if (given.zone !== undefined) checkZone(given.zone);
  const name = given.node ?? defaultHostName(host);
  if (!isPoolName(name)) {
    refuse(
      'EINVAL',
      `"${name}" is not a valid name for a host`,
      'Give --node with 1 to 63 letters, digits, dots, dashes and underscores.',
    );
  }
  const s3 = parseListening({ ...given, listen: given.listen ?? DEFAULT_LISTEN });
  await checkCertificate(s3);
  return {
    cluster,
    name,
    isNamed: given.node !== undefined,
    zone: given.zone,
    host,
    port,
    s3,
    disks: disk.map((each) => resolve(each)),
    diskCode,
  };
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
function nextLine({ cluster, host, port, s3, disks, zone }: WantedHost, keyOptions: string): string {
  const advertise = port === PEER_PORT ? 'HOST' : `HOST:${port}`;
  let listen = '';
  if (s3.host === '0.0.0.0') listen = ` --listen :${s3.port}`;
  else if (s3.host === '::') listen = ` --listen [::]:${s3.port}`;
  const tls =
    s3.tls === undefined ? '' : ` --cert ${shellWordForMessage(s3.tls.cert)} --key ${shellWordForMessage(s3.tls.key)}`;
  const zoneOption = zone === undefined ? '' : ' --zone ZONE';
  const options = `--advertise ${advertise}${zoneOption}${listen}${tls}${keyOptions} --disk ${disks.map(shellWordForMessage).join(' ')}`;
  return `ssh ${host} ostraka cluster invite ${cluster} | ostraka cluster join ${cluster} --invite-file - ${options}`;
}

function keyOptionsOf({ keyFile, credential }: BootKey): string {
  if (credential !== undefined) return ` --credential ${shellWordForMessage(credential)}`;
  return keyFile === undefined ? ' --key-file FILE' : ` --key-file ${shellWordForMessage(keyFile)} --remember-key-file`;
}

async function firstKeys(
  session: CommandSession,
  { credential }: BootKey,
  recoveryKey: string,
  disks: readonly string[],
): Promise<ClusterEncryption> {
  const { newEncryption } = await import('../../../cluster/node/partition/create-partition.js');
  if (credential === undefined) return newEncryption(await firstSecrets(session, recoveryKey, disks));
  const secret = await decryptCredential(session.pool, credential);
  if (secret.length === 0) refuse('EINVAL', 'the credential is empty');
  return newEncryption([
    { kind: 'key-file', secret },
    { kind: 'recovery', secret: new Secret(recoveryKey) },
  ]);
}

/** Does the work of `cluster create --recover`. */
async function createAgain(session: CommandSession, wanted: WantedHost, plan: HostList['plan']): Promise<void> {
  const { folders, output, pool: name, title } = session;
  const { prepareFounder } = await import('../../../cluster/hosts/preparation.js');
  const { resumeFounder } = await import('../../../cluster/hosts/returning.js');
  const { foundCluster } = await import('../../../cluster/hosts/set-up.js');
  const { host: prepared, store } = await prepareFounder(folders, { ...wanted, plan });
  const resume = (client: DaemonClient): Promise<Host> => resumeFounder(prepared, client);
  const host = prepared.isReturning === true ? await withPool(session, storePool(name), title, resume) : prepared;
  const isService = await startHost(session, host);
  await withHostConnection(session, host, (connection) => foundCluster(connection, plan, store, undefined));
  await recordSuccess(session, storePool(name), 'cluster-create', { recover: true });

  const next = nextLine(wanted, '');
  const warnings = warningsOf(wanted, store);
  output.warnings(warnings);
  output.line(`Cluster "${name}" has its first host again, "${host.name}".`);
  output.paragraph(bootNote(name, isService));
  output.line('On each further host, run this, with its own name for HOST:');
  output.line(`  ${next}`);
  output.line(recoveryStep(name));
  // The cluster's code and partitions are unknown until the recovery has read them.
  output.result({
    name,
    host: host.name,
    disk_code: store.code,
    disks_may_fail: parseCode(store.code).m,
    next,
    service: isService,
    warnings,
  });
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
      '--encrypt': 'encrypt everything that the cluster stores',
      '--key-file <FILE>': 'with --encrypt: the file that holds the key or passphrase; - means standard input',
      ...BOOT_KEY_OPTIONS,
      '--recover': {
        about: 'all hosts have lost their system disks: begin again with the data on these disks',
        conflicts: [
          'hosts',
          'code',
          'partitions',
          'lease',
          'zone',
          'encrypt',
          'keyFile',
          'credential',
          'rememberKeyFile',
        ],
      },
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
  checkCodeFitsDisks(code, Array.from({ length: hosts }));
  const partitions = inRange(given.partitions ?? String(hosts), '--partitions', 1, PARTITIONS_MAX);
  const wanted = await wantedHost(name, given);
  const plan = { hosts, code: formatCode(code), partitions, lease: parseLeaseSeconds(given.lease) };
  if (given.recover) return createAgain(context, wanted, { ...plan, recovers: true });
  if (!given.encrypt && (given.keyFile ?? given.credential) !== undefined) {
    refuse('EINVAL', 'a key needs --encrypt', 'Add --encrypt to create an encrypted cluster.');
  }
  const bootKey = await chooseBootKey(context, given, []);
  const recoveryKey = newRecoveryKey(systemRandom);
  const fresh = given.encrypt ? await firstKeys(context, bootKey, recoveryKey, wanted.disks) : undefined;
  const { prepareFounder } = await import('../../../cluster/hosts/preparation.js');
  const { foundCluster } = await import('../../../cluster/hosts/set-up.js');
  const { findSlots } = await import('../../../cluster/hosts/machine/keys.js');
  const { host, store } = await prepareFounder(folders, { ...wanted, plan });
  const warnings = warningsOf(wanted, store);
  const isService = await startHost(context, host);
  const hasNewKeys = await withHostConnection(context, host, async (connection) => {
    await foundCluster(connection, plan, store, fresh?.slots);
    if (fresh === undefined) return false;
    const slots = await connection.patiently(() => findSlots(connection));
    const areNew = slots?.poolId === fresh.slots.poolId;
    if (!areNew) {
      warnings.push(
        'the cluster keeps the keys of the earlier attempt. If you lack its recovery key, add another with "ostraka encryption" once the cluster serves.',
      );
    }
    const encryption = areNew ? fresh : await unlockCluster(context, connection, { ...host, ...bootKey });
    const keyed = await storeBootKey(host, bootKey);
    // The unit names the credential.
    await startHost(context, keyed);
    warnings.push(...(await passKeys(keyed, encryption, isService)));
    return areNew;
  });
  await recordSuccess(context, storePool(name), 'cluster-create', plan);
  const expires = nowSeconds() + INVITATION_SECONDS;
  const invitation = await issueInvitation(host, expires);
  await updateFile(host.files.invitation, `${invitation}\n`);

  const next = nextLine(wanted, given.encrypt ? keyOptionsOf(bootKey) : '');
  const { overhead, hostsMayFail, lines } = describeProtection(hosts, code, parseCode(store.code));
  output.warnings(warnings);
  output.line(`Cluster "${name}" has its first host, "${host.name}". It serves once it has ${hosts}.`);
  for (const line of [...lines, bootNote(name, isService)]) output.paragraph(line);
  output.paragraph(
    'On each further host, run this, with its own name for HOST. ' +
      `Without ssh, copy ${host.files.invitation} there before ${formatTime(expires)}, and give that file.`,
  );
  output.line(`  ${next}`);
  if (hasNewKeys) printRecoveryKey(output, recoveryKey);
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
    recovery_key: hasNewKeys ? recoveryKey : undefined,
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

/** A machine that is a host already, or has the disks of one, keeps that identity at its new address. */
async function prepareHost(
  session: CommandSession,
  wanted: WantedHost,
  invitation: Invitation,
  replaces: string | undefined,
) {
  const { folders, pool: cluster, title } = session;
  const { checkSameCluster, prepareJoiner } = await import('../../../cluster/hosts/preparation.js');
  const earlier = await findHost(folders, cluster);
  const known = earlier && (await knownHosts(earlier));
  if (earlier !== undefined) await checkSameCluster(earlier, invitation);
  if (earlier !== undefined && known !== undefined && !isSameAddress(earlier, wanted)) {
    const record = presentHosts(known).find(({ id }) => id === earlier.id);
    const isMeant = !wanted.isNamed || wanted.name === earlier.name;
    if (record !== undefined && isMeant) await moveHosts(session, earlier, known, new Map([[record, wanted]]));
  }
  const { checkNewcomer } = await import('../../../cluster/hosts/set-up.js');
  const { resumeIdentity } = await import('../../../cluster/hosts/returning.js');
  const check = (newcomer: Host): Promise<void> =>
    withHostConnection(session, newcomer, (connection) => checkNewcomer(connection, replaces));
  const { host, store } = await prepareJoiner(folders, wanted, invitation, check);
  if (host.isReturning !== true) return { host, store, isReturning: false };
  const resume = (client: DaemonClient): Promise<Host> =>
    withHostConnection(session, host, (connection) => resumeIdentity(connection, client, wanted));
  const resumed = await withPool({ ...session, keyFile: undefined }, storePool(cluster), title, resume);
  return { host: resumed, store, isReturning: true };
}

/** Does the work of `cluster join --invite-file`. */
export async function joinInvited(
  session: CommandSession,
  file: string,
  given: HostOptions & { readonly replace: string | undefined; readonly force: true | undefined },
): Promise<void> {
  const { output, pool: name } = session;
  const wanted = await wantedHost(name, given);
  if (file === '-' && session.keyFile === '-') {
    refuse('EINVAL', 'standard input cannot bring both the invitation and the key');
  }
  const bootKey = await chooseBootKey(session, given, wanted.disks);
  const invitation = parseInvitation(await readPassword(session, file, '--invite-file', 'once'), name);
  const { enlist, completeJoin } = await import('../../../cluster/hosts/set-up.js');
  const { host, store, isReturning } = await prepareHost(session, wanted, invitation, given.replace);
  const warnings = warningsOf(wanted, store);
  const { isService, serves, list } = await withHostConnection(session, host, async (connection) => {
    const encryption = await unlockCluster(session, connection, {
      ...host,
      credential: bootKey.credential ?? host.credential,
    });
    const keyed = await storeBootKey(host, bootKey);
    await enlist(connection, store, given.replace);
    const isService = await startHost(session, keyed);
    const warn = (texts: readonly string[]) => warnings.push(...texts);
    warn(await passKeys(keyed, encryption, isService));
    const serves = await completeJoin(connection, { warn, encryption, force: given.force === true });
    const { list } = await connection.hosts();
    return { isService, serves, list };
  });
  await recordSuccess(session, serves ? name : storePool(name), 'cluster-join', {
    node: host.name,
    replaces: given.replace,
  });
  const hosts = activeHosts(list).length;
  const predecessor = list.hosts.find(({ id }) => id === host.id)?.replaces;
  const replaced = list.hosts.find(({ id, name }) => id === predecessor && name === given.replace);
  if (given.replace !== undefined && replaced === undefined && !isReturning) {
    warnings.push(
      `this host keeps its store. For a new one, run "ostraka cluster stop ${name}" and "ostraka destroy ${storePool(name)}", and join again.`,
    );
  }
  const scheme = host.s3.tls ? 'https' : 'http';
  const endpoint = serves ? `${scheme}://${formatListen(host.s3)}` : null;
  output.warnings(warnings);
  output.line(`This machine is host "${host.name}" of cluster "${name}".`);
  if (isReturning) output.line('It has taken its disks back, and heal rebuilds what they have missed.');
  if (replaced !== undefined) {
    output.line(`It has replaced "${given.replace}", which is shut out.${serves ? ' Redundancy is back.' : ''}`);
  }
  if (serves) output.line(`The cluster has ${hosts} hosts, and this one serves S3 at ${endpoint}`);
  else if (list.plan.recovers === true) output.line(recoveryStep(name));
  else output.line(`The cluster waits for ${plural(Math.max(1, list.plan.hosts - hosts), 'more host')}.`);
  output.paragraph(bootNote(name, isService));
  output.result({
    name,
    node: host.name,
    started: true,
    endpoint,
    hosts,
    replaced: replaced?.name ?? null,
    service: isService,
    warnings,
  });
}

export const retire = command('retire', "move a host's data to the other hosts, and shut it out", {
  takes: {
    '<NAME>': 'the cluster',
    '--host <LABEL>': { about: 'the host that goes', repetition: 'refused', required: true },
    '--dead': 'the host will not return, so rebuild its data from the others',
    '--force': 'begin although the other hosts seem to lack the room or the zones',
    '--cancel': { about: 'keep a host whose retirement has begun', conflicts: ['dead', 'force'] },
  },
  help: `
Run this on a host that stays. It ends when the cluster has its full redundancy
without that host, and can be repeated. At least three hosts must remain, and as
many as the code has shards. Otherwise join a new host first, or replace a dead
one with "cluster join --replace".

The command refuses if the other hosts have no room for the data, or are in too
few zones. If they fill up while a running host is emptied, it cancels the
retirement.`,
  examples: ['big --host h2', 'big --host h2 --cancel'],
}).action(async ({ context, folders, output, pool }, { host: name, dead = false, force = false, cancel }) => {
  const { cancelRetirement, retireHost } = await import('../../../cluster/hosts/removal.js');
  const host = await readHost(folders, pool);
  if (cancel) {
    const cancelled = await withHostConnection(context, host, (connection) => cancelRetirement(connection, name));
    await recordSuccess(context, pool, 'cluster-retire', { host: name, cancel });
    output.line(
      cancelled
        ? `Host "${name}" stays in cluster "${pool}". To move data back to it, run: ostraka rebalance ${pool}`
        : `Host "${name}" is not being retired.`,
    );
    return output.result({ name: pool, host: name, cancelled });
  }
  await withHostConnection(context, host, (connection) => retireHost(connection, name, { isDead: dead, force }));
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
