/** `ostraka cluster`: creates a cluster, makes machines its nodes, shows its state, and hands partitions over. */
import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { hostname } from 'node:os';
import { resolve } from 'node:path';
import { refuseNodeMounts } from '../../../admin/client/node-mount-client.js';
import { requestStatus, waitForExit } from '../../../admin/client/pool-status.js';
import { must } from '../../../base/assert.js';
import { systemRandom, systemClock } from '../../../base/async/clock.js';
import { newRecoveryKey } from '../../../base/crypto/recovery-key.js';
import { OperatingError, asOperatingError, ignoreFailure, refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatCode, parseCode } from '../../../base/values/code.js';
import { parseDuration } from '../../../base/values/duration.js';
import { parseCount } from '../../../base/values/number.js';
import type { ClusterReport, EtcdReport, PartitionReport } from '../../../cluster/api/cluster-report.js';
import type { KeyValueStore } from '../../../cluster/api/key-value.js';
import { checkNode, removeNode, preferNode } from '../../../cluster/registry/changes.js';
import { LEASE_SECONDS, PARTITIONS_MAX } from '../../../cluster/registry/records.js';
import { partitionsOf, readRegistry, type Registry } from '../../../cluster/registry/registry.js';
import { placingNode } from '../../../cluster/registry/replica-placer.js';
import { holdersOf, isUpToDate } from '../../../cluster/registry/replica-plan.js';
import { readClusterReport, readEtcdReports } from '../../../cluster/registry/report.js';
import { checkCode, defaultCode, describeZoneLoss } from '../../../config/code.js';
import { findDefinition, changeDefinition, isPoolName, readDefinition } from '../../../config/pool-definition.js';
import { checkCertificate, DEFAULT_LISTEN, DEFAULT_REGION, formatListen, isExposed, parseListen } from '../../../config/s3-settings.js';
import type { PoolHealth, StatusReport } from '../../../monitoring/api/status-report.js';
import { parseStoreDisks, checkZone } from '../../../pool/members/store-disks.js';
import { launchDaemon, SERVE } from '../../../process/launch.js';
import { firstSecrets, printRecoveryKey, REMEMBER_HELP, pathToRemember } from '../../keys/read-secret.js';
import { unlockPool } from '../../keys/unlock-pool.js';
import { beginAction } from '../../shared/audited.js';
import { command, remoteCommand, noun } from '../../shared/command.js';
import type { Context } from '../../shared/context.js';
import { printCopies } from '../reports.js';
import { exitCodes, failsCheck } from '../../shared/exit-codes.js';
import { healthWord } from '../../shared/health.js';
import type { Output } from '../../shared/output.js';
import { invalid, unless } from '../../shared/parameters.js';
import { shellWord } from '../../shared/shell-word.js';
import { formatSize, present } from '../../shared/values.js';
import { withDaemon } from '../../shared/with-pool.js';
import { listeningOf } from '../s3/servers.js';
import {
  NEW_ETCD,
  etcdSettingsOf,
  withEtcd,
  etcdWarnings,
  formatEtcdOptions,
  parseServerUrl,
  KNOWN_ETCD,
  findCluster,
  type FoundCluster,
} from './etcd-options.js';
import { etcdCommands } from './etcd.js';
import { partitionCommands } from './partition.js';
import { scope } from './scope.js';

const PEER_PORT = 9400;

type Address = ReturnType<typeof parseListen>;

const POLL_MS = 100;
/** The node may first have to load a checkpoint. */
const MOVE_LIMIT_MS = 10 * 60_000;

const init = command('init', 'create a cluster in etcd and in its S3 stores', {
  takes: {
    '<NAME>': "the cluster's name: letters, digits, dots, dashes and underscores",
    '--disk <STORE...>': { about: 'the stores that hold the data, each as s3://BUCKET/PREFIX?endpoint=URL', required: true },
    '--zone <LABEL...>': 'the zone of each store, in their order; stores in a zone can fail together',
    '--code <K+M>': 'the number of data and parity shards (default: by the number of stores, 2+1 for three)',
    '--partitions <COUNT>': { about: 'the number of partitions over which the buckets are spread', default: '1' },
    '--lease <DURATION>': { about: 'how long a silent leader keeps its partitions', default: `${LEASE_SECONDS.usual}s` },
    '--encrypt': 'encrypt everything that the cluster stores',
    '--key-file <FILE>': 'with --encrypt: the file that holds the key or passphrase; - means standard input',
    ...NEW_ETCD,
  },
  help: `
The buckets must exist, and every node needs their credentials in its AWS
credentials file. Partitions can be added later, but not removed. Each has one
leader at a time, so choose one for each node that should share the work.

Example:
  ostraka cluster init big --etcd h1,h2,h3 --partitions 3 \\
    --disk 's3://big/a?endpoint=https://h1:9100' --zone h1 \\
    --disk 's3://big/b?endpoint=https://h2:9100' --zone h2 \\
    --disk 's3://big/c?endpoint=https://h3:9100' --zone h3`,
}).action(async ({ context, output, pool: name }, given) => {
  const etcd = must(etcdSettingsOf(given), '--etcd is required');
  const disks = parseStoreDisks(given.disk, given.zone ?? []);
  const zones = disks.map(({ zone }) => zone);
  const code = given.code === undefined ? defaultCode(disks.length) : parseCode(given.code);
  checkCode(code, zones);
  const partitions = inRange(parseCount(given.partitions), given.partitions, '--partitions', 1, PARTITIONS_MAX);
  const leaseMs = parseDuration(given.lease);
  const leaseSeconds = inRange(leaseMs && leaseMs / 1000, given.lease, '--lease', LEASE_SECONDS.min, LEASE_SECONDS.max, ' of seconds');
  if (!given.encrypt && given.keyFile !== undefined)
    refuse('EINVAL', 'a key file needs --encrypt', 'Add --encrypt to create an encrypted cluster.');
  const recoveryKey = newRecoveryKey(systemRandom);
  const secrets = given.encrypt && (() => firstSecrets(context, recoveryKey, []));
  const { createCluster } = await import('../../../node/membership.js');
  const progress = (done: number): void =>
    output.progress('Creating', { fraction: done / partitions, details: [`${done} of ${partitions} partitions`] });
  const found = await withEtcd({ name, etcd }, (kv) =>
    createCluster(kv, { name, partitions, leaseSeconds, code, disks, secrets, progress }),
  );
  const [warnings, notes] = [[...etcdWarnings(etcd), ...found], [describeZoneLoss(code, zones)]];
  output.warnings(warnings);
  output.line(
    `Cluster "${name}" is ready: ${plural(disks.length, 'store')}, code ${formatCode(code)}, ${plural(partitions, 'partition')}.`,
  );
  for (const note of notes) output.paragraph(note);
  const keyFile = given.keyFile === undefined || given.keyFile === '-' ? '' : ` --key-file ${shellWord(resolve(given.keyFile))}`;
  output.line(`On each machine, run: ostraka cluster join ${name} ${formatEtcdOptions(etcd)}${keyFile}`);
  if (secrets !== undefined) printRecoveryKey(output, recoveryKey);
  const stores = disks.map(({ address, zone }) => ({ address, zone: zone ?? null }));
  output.result({ name, code: formatCode(code), partitions, stores, warnings, notes, ...(secrets && { recovery_key: recoveryKey }) });
});

function inRange(value: number | undefined, text: string, option: string, min: number, max: number, unit = ''): number {
  if (value !== undefined && Number.isInteger(value) && value >= min && value <= max) return value;
  return invalid(option, text, `Give a whole number${unit} from ${min} to ${max}.`);
}

const join = command('join', 'make this machine a node of a cluster, and start it', {
  takes: {
    '<NAME>': 'the cluster',
    '--advertise <URL>': {
      about: `where the other nodes reach this one (default: port ${PEER_PORT} of the address that reaches etcd)`,
      parse: parseAdvertised,
    },
    '--peer-listen <ADDRESS:PORT>': { about: 'where to listen for the other nodes (default: as advertised)', parse: parsePeerListen },
    '--node <LABEL>': "the node's name (default: the host name)",
    '--zone <LABEL>': 'the zone in which the machine stands',
    '--listen <ADDRESS:PORT>': `where to serve S3 (default: ${DEFAULT_LISTEN})`,
    '--cert <FILE>': 'serve S3 over HTTPS with this certificate chain, in PEM',
    '--key <FILE>': "the certificate's private key, in PEM",
    '--remember-key-file': REMEMBER_HELP,
    '--no-start': 'do not start the node',
    ...NEW_ETCD,
  },
  help: `
The node runs in the background until "ostraka stop NAME", and "ostraka serve
NAME" starts it again. To run it as a service, join with --no-start and run
"ostraka systemd install NAME --serve --enable". To change the addresses of a
node or of etcd, stop the node and join again. It then keeps its addresses and
its zone unless they are given.

Example:
  ostraka cluster join big --etcd h1,h2,h3 --advertise https://h1:9400 \\
    --zone h1 --listen 0.0.0.0:9000`,
}).action(async ({ context, folders, output, pool: name }, { advertise, peerListen, start = true, ...given }) => {
  const etcd = must(etcdSettingsOf(given), '--etcd is required');
  const earlier = await findDefinition(folders, name);
  const node = given.node ?? earlier?.cluster?.node.name ?? hostname();
  if (!isPoolName(node))
    refuse('EINVAL', `"${node}" is not a valid name for a node`, 'Give --node with 1 to 63 letters, digits, dots, dashes and underscores.');
  if (given.zone !== undefined) checkZone(given.zone);
  const listening = listeningOf({ ...given, listen: given.listen ?? DEFAULT_LISTEN });
  await checkCertificate(listening);
  const keepsS3 = earlier !== undefined && (given.listen ?? given.cert) === undefined;
  const keyFile = given.rememberKeyFile && (await pathToRemember(context.keyFile));
  const { joinCluster } = await import('../../../node/membership.js');
  const advertised = await withEtcd({ name, etcd }, async (kv) => {
    const own = earlier?.cluster?.node;
    const known = own && (await readRegistry(kv)).nodes.get(own.name);
    const { host, port } = advertise ?? known ?? { host: await addressTowards(etcd.endpoints), port: PEER_PORT };
    const listen = peerListen ?? (advertise === undefined && known !== undefined ? own?.listen : undefined) ?? { host, port };
    await joinCluster(folders, kv, { cluster: name, etcd, name: node, listen, zone: given.zone ?? known?.zone, host, port });
    return { host, port };
  });
  const definition = await changeDefinition(folders, name, (before) => ({
    ...before,
    s3: keepsS3 ? before.s3 : { ...listening, region: DEFAULT_REGION, signatureV2: false },
    ...(keyFile !== undefined && before.encryption !== undefined && { encryption: { keyFile } }),
  }));
  const warnings = etcdWarnings(etcd);
  if (!keepsS3 && isExposed(listening)) warnings.push('S3 is served over plain HTTP. Use --cert and --key for HTTPS.');
  output.warnings(warnings);
  output.line(`This machine has joined cluster "${name}" as node "${node}", at ${formatListen(advertised)}.`);
  const keys = start ? await unlockPool(context, definition) : undefined;
  await beginAction(context, name, 'cluster-join', { node, ...advertised })('ok');
  const launch = { folders, pool: name, mountpoint: undefined, work: SERVE, mountOptions: '', keys, foreground: false };
  const launched = start ? await launchDaemon({ ...launch, progress: (text) => output.note(text) }) : undefined;
  if (launched === undefined) output.line(`Start the node with: ostraka serve ${name}`);
  else output.line(launched.endpoint === undefined ? 'The node is running.' : `The node serves S3 at ${launched.endpoint}`);
  output.result({ name, node, started: start, endpoint: launched?.endpoint ?? null, warnings });
});

/** @throws OperatingError EINVAL */
function parseAdvertised(advertise: string): Address {
  const url = parseServerUrl(advertise, '--advertise', { scheme: 'https', port: PEER_PORT });
  const advertised = { host: url.hostname.replace(/^\[|\]$/g, ''), port: Number(url.port || (url.protocol === 'https:' ? 443 : 80)) };
  if (['0.0.0.0', '::'].includes(advertised.host))
    throw new OperatingError('EINVAL', 'other nodes cannot connect to a wildcard address', {
      hint: "Advertise this machine's own address, and give the wildcard with --peer-listen.",
    });
  return advertised;
}

/** @throws OperatingError EINVAL */
function parsePeerListen(text: string): Address {
  const listen = parseListen(text);
  if (listen.port === 0) refuse('EINVAL', '--peer-listen needs a fixed port');
  return listen;
}

/** Connecting a UDP socket sends nothing, and makes the kernel choose the source address. */
async function sourceAddress({ hostname, port }: URL): Promise<string> {
  const { address, family } = await lookup(hostname.replace(/^\[|\]$/g, ''));
  const socket = createSocket(family === 6 ? 'udp6' : 'udp4');
  try {
    socket.connect(Number(port || 443), address);
    await once(socket, 'connect');
    return socket.address().address;
  } finally {
    socket.close();
  }
}

/**
 * Returns the address from which this machine reaches these servers. It is a loopback address only if all of them are on this machine.
 * @throws OperatingError EINVAL if it has no route to any
 */
async function addressTowards(urls: readonly string[]): Promise<string> {
  const found = await Promise.all(urls.map((url) => sourceAddress(new URL(url)).catch(ignoreFailure)));
  const addresses = found.filter((address) => address !== undefined);
  const chosen = addresses.find((address) => !/^(127\.|::1$)/.test(address)) ?? addresses[0];
  if (chosen !== undefined) return chosen;
  return refuse('EINVAL', "this machine's address cannot be determined", 'Give it with --advertise.');
}

const status = remoteCommand('status', "show a cluster's nodes, leaders, replicas and health", {
  takes: {
    '<NAME>': 'the cluster',
    '--check': `exit with ${exitCodes.found.code} unless all members of etcd and all nodes run, and all partitions are healthy`,
    ...KNOWN_ETCD,
  },
  examples: ['big'],
}).action(async ({ context, folders, output, pool, remote, send }, { check = false, ...given }) => {
  // With --endpoint, this refuses the other options for etcd.
  etcdSettingsOf(given);
  const target = remote ? undefined : await findCluster(folders, pool, given);
  const report = await (target ? readReport(output, target) : send({ verb: 'cluster-report' })).catch(failsCheck(check));
  const partitions = await Promise.all(
    report.partitions.map(async (partition): Promise<PartitionHealth> => {
      if (!partition.ready) return { ...partition, health: report.halted ? 'failing' : 'unknown', problems: [], used_bytes: null };
      const answer = remote || target?.own ? await partitionStatus(context, partition.pool).catch(asOperatingError) : undefined;
      if (answer instanceof OperatingError) return { ...partition, health: 'unknown', problems: [answer.message], used_bytes: null };
      const problems = answer?.problems.map(({ message }) => message) ?? [];
      const { health = 'unknown', used_bytes = null, backups = null, replicas = null, targets = null } = answer ?? {};
      return { ...partition, health, problems, used_bytes, backups, replicas, targets };
    }),
  );
  print(output, report, partitions);
  const online = [...report.etcd, ...report.nodes].every((each) => each.online);
  const healthy = online && report.problems.length === 0 && partitions.every(({ health }) => health === 'good');
  output.result({ ...report, partitions, healthy });
  if (check && !healthy) process.exitCode = exitCodes.found.code;
});

interface PartitionHealth extends PartitionReport, Pick<StatusReport, 'backups' | 'replicas' | 'targets'> {
  /** It is `unknown` unless the command runs on a running node and the partition has a leader. */
  readonly health: PoolHealth;
  readonly problems: readonly string[];
  readonly used_bytes: number | null;
}

function readReport(output: Output, target: FoundCluster): Promise<ClusterReport> {
  return withEtcd(target, (kv) =>
    readClusterReport(kv).catch(async (error: unknown) => {
      ignoreFailure(error);
      printEtcd(output, await readEtcdReports(kv));
      throw error;
    }),
  );
}

async function partitionStatus({ folders, remote }: Context, pool: string): Promise<StatusReport | undefined> {
  if (remote) return requestStatus(remote(pool));
  const definition = await findDefinition(folders, pool);
  return definition && withDaemon(folders, definition, (client) => client && requestStatus(client));
}

function onlineWord({ colours }: Output, online: boolean): string {
  return online ? colours.green('online') : colours.red('offline');
}

function printEtcd(output: Output, members: readonly EtcdReport[]): void {
  const rows = members.map(({ url, label, online, version, database_bytes: bytes, leader, error, alarms }) => {
    return [
      label === undefined ? url : `${url} (${label})`,
      onlineWord(output, online),
      version,
      formatSize(bytes),
      error ?? present(leader === true && 'leader', ...alarms).join(', '),
    ];
  });
  output.table(['ETCD', 'STATE', 'VERSION', 'SIZE', 'NOTE'], rows, [3], 4);
}

function print(output: Output, report: ClusterReport, partitions: readonly PartitionHealth[]): void {
  const { red, yellow } = output.colours;
  printEtcd(output, report.etcd);
  output.line();
  const nodes = report.nodes.map(({ name, online, halted, zone, address, endpoint, leads }) => {
    const state = report.halted && online ? red(halted ? 'halted' : 'saving') : onlineWord(output, online);
    return [name, state, zone, address, endpoint, leads.join(',') || '-'];
  });
  if (nodes.length === 0) output.line(`No node has joined yet. On each machine, run: ostraka cluster join ${report.name} …`);
  else output.table(['NODE', 'STATE', 'ZONE', 'ADDRESS', 'S3', 'LEADS'], nodes);
  output.line();
  const rows = partitions.map(({ number, pool, leader, ready, preferred, holders, health, used_bytes: used, log_etcd: etcd }) => {
    const led = leader === null ? red('none') : `${leader}${ready ? '' : ' (starting)'}`;
    const replicas = holders.map(({ node, state }) => (state === 'current' ? node : yellow(`${node} (${state})`)));
    return [
      etcd === undefined ? number : `${number} (${etcd})`,
      pool,
      led,
      preferred,
      replicas.join(', ') || '-',
      formatSize(used),
      healthWord(output, health),
    ];
  });
  output.table(['PARTITION', 'POOL', 'LEADER', 'PREFERRED', 'REPLICAS', 'USED', 'HEALTH'], rows, [5]);
  for (const partition of partitions) printCopies(output, partition, `${partition.pool}, `);
  for (const problem of report.problems) output.paragraph(yellow(problem));
  for (const { pool, problems } of partitions) for (const problem of problems) output.paragraph(yellow(`${pool}: ${problem}`));
}

const move = command('move', 'make another node the leader of a partition, without failed requests', {
  takes: {
    '<NAME>': 'the cluster',
    '--partition <NUMBER>': 'the partition; needed if there are several',
    '--to <NODE>': 'the new leader',
    '--auto': 'let the cluster choose the leader again',
    ...KNOWN_ETCD,
  },
  help: `
The old leader finishes its requests, and new ones wait for the new leader. The
chosen node then leads the partition whenever it is running, until --auto.`,
  examples: ['big --partition 2 --to h3', 'big --partition 2 --auto'],
}).action(async ({ context, folders, output, pool }, { to, auto, ...given }) => {
  if ((to === undefined) === (auto === undefined)) refuse('EINVAL', 'give either --to NODE or --auto');
  const target = await findCluster(folders, pool, given);
  await withEtcd(target, async (kv) => {
    const registry = await readRegistry(kv);
    const partition = partitionOf(registry, target, given.partition);
    if (to !== undefined) checkRunning(registry, to);
    await preferNode(kv, partition, to);
    await beginAction(context, target.name, 'cluster-move', { partition, node: to })('ok');
    if (to !== undefined) await awaitLeader(output, kv, partition, to);
    output.line(auto ? `The cluster chooses the leader of partition ${partition}.` : `Node "${to}" leads partition ${partition}.`);
    output.result({ name: target.name, partition, from: registry.leaders.get(partition)?.node ?? null, to: to ?? null });
  });
});

/** @throws OperatingError EINVAL */
function partitionOf({ config }: Registry, { own }: FoundCluster, text: string | undefined): number {
  const { partitions } = config;
  if (text === undefined && (partitions === 1 || (own?.partition ?? 0) > 0)) return own?.partition ?? 0;
  if (text !== undefined && /^\d+$/.test(text) && Number(text) < partitions) return Number(text);
  throw new OperatingError('EINVAL', text === undefined ? 'the cluster has several partitions' : `the cluster has no partition "${text}"`, {
    hint: `Give --partition with a number from 0 to ${partitions - 1}.`,
  });
}

function checkRunning(registry: Registry, node: string): void {
  checkNode(registry, node);
  if (!registry.alive.has(node))
    refuse('ENOTCONN', `node "${node}" is not running`, `Start it there with: ostraka serve ${registry.config.name}`);
}

async function awaitLeader(output: Output, kv: KeyValueStore, partition: number, node: string): Promise<void> {
  for (const endMs = systemClock.monotonicMs() + MOVE_LIMIT_MS; systemClock.monotonicMs() < endMs; await systemClock.sleep(POLL_MS)) {
    const registry = await readRegistry(kv);
    const leader = registry.leaders.get(partition);
    if (leader?.node === node && leader.pid !== null) return;
    checkRunning(registry, node);
    if (registry.preferred.get(partition) !== node) refuse('ECANCELED', 'another command has moved the partition meanwhile');
    const isCurrent = isUpToDate(registry, node, partition);
    const state =
      leader?.node === node ? 'the new leader is starting' : isCurrent ? 'the old leader is finishing' : 'the node is catching up';
    output.progress('Moving', { state });
  }
  throw new OperatingError('ETIMEDOUT', `node "${node}" has not taken over partition ${partition} yet`, {
    hint: "It takes over as soon as it can. The node's log shows what delays it.",
  });
}

const leave = command('leave', 'remove this machine, or another node, from a cluster', {
  takes: {
    '<NAME>': 'the cluster',
    '--node <LABEL>': 'remove this node instead, for example because its machine is gone',
    '--force': 'make this machine forget the cluster at once, even if etcd cannot be told',
    ...KNOWN_ETCD,
  },
  help: `
A running node first hands its partitions over. This machine's replicas are
deleted once their successors have caught up. No data is deleted. If the
machine also runs a store or a member of etcd, replace those separately, with
"ostraka disk replace" and etcdctl.`,
  examples: ['big', 'big --node h3'],
}).action(async ({ context, folders, output, pool }, given) => {
  const target = await findCluster(folders, pool, given);
  const node =
    given.node ?? target.own?.node.name ?? refuse('EINVAL', 'this machine is not a node', 'Name the node to remove with --node.');
  if (node === target.own?.node.name) await removeSelf(context, target, given.force === true);
  else await removeOther(context, target, node);
  output.line(`Node "${node}" has left cluster "${target.name}".`);
  output.result({ name: target.name, node });
});

async function removeOther(context: Context, target: FoundCluster, node: string): Promise<void> {
  await withEtcd(target, async (kv) => {
    const registry = await readRegistry(kv);
    checkNode(registry, node);
    await removeNode(kv, registry, node, systemRandom);
  });
  await beginAction(context, target.name, 'cluster-leave', { node })('ok');
}

async function removeSelf(context: Context, target: FoundCluster, force: boolean): Promise<void> {
  const { folders, output } = context;
  const { node } = must(target.own, 'this machine is a node');
  await refuseNodeMounts(folders, target.name);
  let whyKept: string | undefined;
  try {
    whyKept = await withEtcd(target, async (kv) => {
      const registry = await readRegistry(kv);
      await stopNode(context, target.name);
      if (registry.nodes.get(node.name)?.id === node.id) await removeNode(kv, registry, node.name, systemRandom);
      return force ? undefined : awaitSuccessors(output, kv, registry, node.name);
    });
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    if (!force) refuse(code, message, 'Try again, or add --force to make this machine forget the cluster anyway.');
    output.warning(`etcd may still list this node: ${message}`);
    await stopNode(context, target.name);
  }
  await beginAction(context, target.name, 'cluster-leave', { node: node.name })('ok');
  await (await import('../../../node/membership.js')).forgetCluster(folders, target.name, whyKept !== undefined);
  if (whyKept !== undefined) output.warning(`this machine's replicas stay in ${folders.state}, because ${whyKept}. Delete them later.`);
}

/** Waits for the running nodes that take over the replicas of a node that has left. Returns the reason if those are still needed. */
async function awaitSuccessors(output: Output, kv: KeyValueStore, before: Registry, node: string): Promise<string | undefined> {
  for (const endMs = systemClock.monotonicMs() + MOVE_LIMIT_MS; systemClock.monotonicMs() < endMs; await systemClock.sleep(POLL_MS)) {
    const now = await readRegistry(kv);
    if (now.rollback !== undefined) return 'the cluster is halted, and its recovery may need them';
    // A command that is repeated no longer knows which holders are new.
    const isNew = (name: string, partition: number): boolean => !before.nodes.has(node) || !holdersOf(before, partition).includes(name);
    const waiting = partitionsOf(now.config).filter(
      (partition) =>
        (now.placement.holders[partition]?.includes(node) === true && !now.nodes.has(node) && placingNode(now) !== undefined) ||
        holdersOf(now, partition).some((name) => isNew(name, partition) && now.alive.has(name) && !isUpToDate(now, name, partition)),
    );
    if (waiting.length === 0) return undefined;
    output.progress('Leaving', { state: `other nodes are loading ${plural(waiting.length, 'partition')}` });
  }
  return 'their successors have not caught up yet';
}

async function stopNode({ folders }: Context, name: string): Promise<void> {
  await withDaemon(folders, await readDefinition(folders, name), async (client) => {
    // A node that closes the connection is stopping already.
    const answer = await client?.request({ verb: 'stop', lazy: false }).catch(unless('ECONNRESET'));
    if (answer !== undefined) await waitForExit(answer.pid);
  });
}

export const cluster = noun('cluster', 'run a pool on several machines, with etcd and S3 stores', {
  help: `
Example:
  ostraka cluster init big --etcd h1,h2,h3 \\
    --disk 's3://big/a?endpoint=https://h1:9100' --zone h1 \\
    --disk 's3://big/b?endpoint=https://h2:9100' --zone h2 \\
    --disk 's3://big/c?endpoint=https://h3:9100' --zone h3
  ostraka cluster join big --etcd h1,h2,h3 --advertise https://h1:9400
  ostraka cluster status big`,
}).of([init, join, status, move, scope, partitionCommands, etcdCommands, leave]);
