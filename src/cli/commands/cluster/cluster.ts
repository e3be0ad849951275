/** `ostraka cluster`: creates a cluster on an existing etcd, makes machines its nodes, and hands partitions over. */
import { hostname } from 'node:os';
import { resolve } from 'node:path';
import { refuseNodeMounts } from '../../../admin/client/node-mount-client.js';
import { waitForDaemonExit } from '../../../admin/client/pool-status.js';
import { must } from '../../../base/assert.js';
import { systemRandom, systemClock } from '../../../base/async/clock.js';
import { newRecoveryKey } from '../../../base/crypto/recovery-key.js';
import { OperatingError, asOperatingError, refuse } from '../../../base/errors.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { plural } from '../../../base/plural.js';
import { formatCode, parseCode } from '../../../base/values/code.js';
import type { KeyValueStore } from '../../../cluster/api/key-value.js';
import { checkNode, removeNode, preferNode } from '../../../cluster/registry/changes.js';
import { listPartitions, readRegistry, type ClusterRegistry } from '../../../cluster/registry/registry.js';
import { listReplicaHolders, isUpToDate, runningNodes } from '../../../cluster/registry/replica-plan.js';
import { checkCodeFitsDisks, defaultCode } from '../../../pool/config/code.js';
import { storePool } from '../../../pool/config/partition-name.js';
import { findDefinition, changeDefinition, isPoolName, readDefinition } from '../../../pool/config/pool-definition.js';
import {
  checkCertificate,
  DEFAULT_LISTEN,
  DEFAULT_REGION,
  formatListen,
  isExposed,
} from '../../../pool/config/s3-settings.js';
import { findHost, type Host, knownHosts } from '../../../cluster/hosts/machine/host.js';
import { parseStoreDisks, checkZone } from '../../../pool/members/store-disks.js';
import { launchDaemon, SERVE } from '../../../pool/process/launch.js';
import { firstSecrets, pathToRemember, printRecoveryKey } from '../../keys/read-secret.js';
import { unlockPool } from '../../keys/unlock-pool.js';
import { recordSuccess } from '../../shared/audited.js';
import { command, noun } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import type { Output } from '../../shared/output.js';
import { shellWord } from '../../shared/shell-word.js';
import { withDaemon } from '../../shared/with-pool.js';
import { parseListening } from '../s3/server-options.js';
import { checkBootMounts } from './boot-mounts.js';
import {
  NEW_ETCD,
  etcdOptions,
  parseEtcdSettings,
  withEtcd,
  etcdWarnings,
  formatEtcdOptions,
  KNOWN_ETCD,
  findCluster,
  type FoundCluster,
} from './etcd-options.js';
import { etcdCommands } from './etcd.js';
import { address } from './host-address.js';
import { BOOT_KEY_OPTIONS } from './host-keys.js';
import { start, stop, stopHost } from './host-service.js';
import { create, invite, joinInvited, retire, STORE_OPTIONS } from './hosts.js';
import {
  addressTowards,
  inRange,
  LEASE_OPTION,
  parseLeaseSeconds,
  NODE_OPTIONS,
  parseAdvertised,
  parsePeerListen,
  PEER_PORT,
} from './node-options.js';
import { partitionCommands } from './partition.js';
import { status } from './status.js';
import { PARTITIONS_MAX } from '../../../pool/config/limits.js';
import { describeZoneLoss } from '../../../pool/members/zone-loss.js';
import { forEach } from '../../shared/parameters.js';

const POLL_MS = 100;
/** The node may first have to load a checkpoint. */
const MOVE_LIMIT_MS = 10 * 60_000;

const init = command('init', 'create a cluster in an existing etcd and existing S3 stores', {
  takes: {
    '<NAME>': "the cluster's name: letters, digits, dots, dashes and underscores",
    '--disk <STORE...>': {
      about: 'the stores that hold the data, each as s3://BUCKET/PREFIX?endpoint=URL',
      required: true,
    },
    '--zone <LABEL...>': 'the zone of each store, in their order; stores in a zone can fail together',
    '--code <K+M>': 'the number of data and parity shards (default: by the number of stores, 2+1 for three)',
    '--partitions <COUNT>': { about: 'the number of partitions over which the buckets are spread', default: '1' },
    ...LEASE_OPTION,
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
  const etcd = must(parseEtcdSettings(given), '--etcd is required');
  const disks = parseStoreDisks(given.disk, given.zone ?? []);
  const zones = disks.map(({ zone }) => zone);
  const code = given.code === undefined ? defaultCode(disks.length) : parseCode(given.code);
  checkCodeFitsDisks(code, zones);
  const partitions = inRange(given.partitions, '--partitions', 1, PARTITIONS_MAX);
  const leaseSeconds = parseLeaseSeconds(given.lease);
  if (!given.encrypt && given.keyFile !== undefined) {
    refuse('EINVAL', 'a key file needs --encrypt', 'Add --encrypt to create an encrypted cluster.');
  }

  const recoveryKey = newRecoveryKey(systemRandom);
  const { newEncryption } = await import('../../../cluster/node/partition/create-partition.js');
  const encryption = given.encrypt ? () => firstSecrets(context, recoveryKey, []).then(newEncryption) : undefined;
  const { createCluster } = await import('../../../cluster/node/membership.js');
  const progress = (done: number): void =>
    output.progress('Creating', { fraction: done / partitions, details: [`${done} of ${partitions} partitions`] });
  const found = await withEtcd({ name, etcd }, (kv) =>
    createCluster(kv, { name, partitions, leaseSeconds, code, disks, encryption, progress }),
  );
  const warnings = [...etcdWarnings(etcd), ...found];
  const placed = disks.map(({ address, zone }) => ({ directory: address, zone, fileSystem: undefined }));
  const notes = [await describeZoneLoss(code, placed)];
  output.warnings(warnings);
  output.line(
    `Cluster "${name}" is ready: ` +
      `${plural(disks.length, 'store')}, code ${formatCode(code)}, ${plural(partitions, 'partition')}.`,
  );
  for (const note of notes) output.paragraph(note);

  const keyFile =
    given.keyFile === undefined || given.keyFile === '-' ? '' : ` --key-file ${shellWord(resolve(given.keyFile))}`;
  output.line(`On each machine, run: ostraka cluster join ${name} ${formatEtcdOptions(etcd)}${keyFile}`);
  if (given.encrypt) printRecoveryKey(output, recoveryKey);
  const stores = disks.map(({ address, zone }) => ({ address, zone: zone ?? null }));
  output.result({
    name,
    code: formatCode(code),
    partitions,
    stores,
    warnings,
    notes,
    recovery_key: given.encrypt ? recoveryKey : undefined,
  });
});

const join = command('join', 'make this machine a node of a cluster, and start it', {
  takes: {
    '<NAME>': 'the cluster',
    '--advertise <URL>': {
      about: `where the other nodes reach this one (default: port ${PEER_PORT} of the address that reaches etcd)`,
      parse: parseAdvertised,
    },
    '--peer-listen <ADDRESS:PORT>': {
      about: 'where to listen for the other nodes (default: as advertised)',
      parse: parsePeerListen,
    },
    ...NODE_OPTIONS,
    '--invite-file <FILE>': {
      about: 'join as a host, with the invitation in this file; - means standard input',
      conflicts: ['etcd', 'peerListen', 'start'],
    },
    ...STORE_OPTIONS,
    '--replace <HOST>': 'with an invitation: take the place of this dead host, and rebuild its data',
    '--force': { about: 'replace a store although it may have the only copy of some data', conflicts: ['etcd'] },
    ...BOOT_KEY_OPTIONS,
    '--no-start': 'do not start the node',
    ...etcdOptions("the client URLs of an existing etcd's members"),
  },
  help: `
With an invitation, the machine becomes a host of a cluster that "cluster
create" has made. It needs --advertise and --disk, and runs a store, a node and,
if needed, a member of etcd. If the command is interrupted, repeat it. A machine
that has the disks of a host, as after a new installation, becomes that host.

With --etcd, it runs only a node, in the background until "ostraka stop NAME",
and "ostraka serve NAME" starts it again. To run it as a service, join with
--no-start and run "ostraka systemd install NAME --serve --enable". To change
the addresses of a node or of etcd, stop the node and join again. It then keeps
its addresses and its zone unless they are given.

Example:
  ostraka cluster join big --invite-file invitation --advertise h2 \\
    --disk /mnt/{a,b,c} --listen :9000
  ostraka cluster join big --etcd h1,h2,h3 --advertise https://h1:9400 \\
    --zone h1 --listen 0.0.0.0:9000`,
}).action(
  async ({ context, folders, output, pool: name, usage }, { advertise, peerListen, start = true, ...given }) => {
    if ((given.etcd ?? given.inviteFile) === undefined) {
      usage("required option '--etcd <URL,...>' or '--invite-file <FILE>' not specified");
    }
    const existing = parseEtcdSettings(given);
    if (given.inviteFile !== undefined) return joinInvited(context, given.inviteFile, { ...given, advertise });
    if ((given.disk ?? given.diskCode ?? given.replace ?? given.credential) !== undefined) {
      usage('--disk, --disk-code, --replace and --credential need --invite-file');
    }

    const etcd = must(existing, '--etcd is given');
    const earlier = await findDefinition(folders, name);
    const node = given.node ?? earlier?.cluster?.node.name ?? hostname();
    if (!isPoolName(node)) {
      refuse(
        'EINVAL',
        `"${node}" is not a valid name for a node`,
        'Give --node with 1 to 63 letters, digits, dots, dashes and underscores.',
      );
    }
    if (given.zone !== undefined) checkZone(given.zone);
    const listening = parseListening({ ...given, listen: given.listen ?? DEFAULT_LISTEN });
    await checkCertificate(listening);
    const keepsS3 = earlier !== undefined && (given.listen ?? given.cert) === undefined;
    const keyFile = given.rememberKeyFile ? await pathToRemember(context.keyFile) : undefined;

    const { joinCluster } = await import('../../../cluster/node/membership.js');
    const advertised = await withEtcd({ name, etcd }, async (kv) => {
      const own = earlier?.cluster?.node;
      const registry = own === undefined ? undefined : await readRegistry(kv);
      const known = own === undefined ? undefined : registry?.nodes.get(own.name);
      const { host, port } = advertise ?? known ?? { host: await addressTowards(etcd.endpoints), port: PEER_PORT };
      const keepsAddress = advertise === undefined && known !== undefined;
      const earlierListen = keepsAddress ? own?.listen : undefined;
      const listen = peerListen ?? earlierListen ?? { host, port };
      await joinCluster(folders, kv, {
        cluster: name,
        etcd,
        name: node,
        listen,
        zone: given.zone ?? known?.zone,
        host,
        port,
      });
      return { host, port };
    });
    const definition = await changeDefinition(folders, name, (before) => {
      const s3 = keepsS3 ? before.s3 : { ...listening, region: DEFAULT_REGION, signatureV2: false };
      if (keyFile === undefined || before.encryption === undefined) return { ...before, s3 };
      return { ...before, s3, encryption: { keyFile } };
    });

    const warnings = etcdWarnings(etcd);
    if (!keepsS3 && isExposed(listening)) {
      warnings.push('S3 is served over plain HTTP. Use --cert and --key for HTTPS.');
    }
    output.warnings(warnings);
    output.line(`This machine has joined cluster "${name}" as node "${node}", at ${formatListen(advertised)}.`);
    const keys = start ? await unlockPool(context, definition) : undefined;
    await recordSuccess(context, name, 'cluster-join', { node, ...advertised });
    const launch = {
      folders,
      pool: name,
      mountpoint: undefined,
      work: SERVE,
      mountOptions: '',
      keys,
      foreground: false,
      progress: (text: string) => output.note(text),
    };
    const launched = start ? await launchDaemon(launch) : undefined;
    if (launched === undefined) {
      output.line(`Start the node with: ostraka serve ${name}`);
    } else {
      output.line(
        launched.endpoint === undefined ? 'The node is running.' : `The node serves S3 at ${launched.endpoint}`,
      );
    }
    output.result({ name, node, started: start, endpoint: launched?.endpoint ?? null, warnings });
  },
);

const move = command('move', 'make another node the leader of a partition, without failed requests', {
  takes: {
    '<NAME>': 'the cluster',
    '--partition <NUMBER>': forEach('the partition; needed if there are several'),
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
    await recordSuccess(context, target.name, 'cluster-move', { partition, node: to });
    if (to !== undefined) await awaitLeader(output, kv, partition, to);
    output.line(
      auto ? `The cluster chooses the leader of partition ${partition}.` : `Node "${to}" leads partition ${partition}.`,
    );
    output.result({
      name: target.name,
      partition,
      from: registry.leaders.get(partition)?.node ?? null,
      to: to ?? null,
    });
  });
});

/** @throws OperatingError EINVAL */
function partitionOf({ config }: ClusterRegistry, { own }: FoundCluster, text: string | undefined): number {
  const { partitions } = config;
  const hint = `Give --partition with a number from 0 to ${partitions - 1}.`;
  if (text === undefined) {
    // The pool's name selects a partition if it has the form NAME.N.
    const named = own?.partition ?? 0;
    if (partitions === 1 || named > 0) return named;
    refuse('EINVAL', 'the cluster has several partitions', hint);
  }
  if (/^\d+$/.test(text) && Number(text) < partitions) return Number(text);
  return refuse('EINVAL', `the cluster has no partition "${text}"`, hint);
}

function checkRunning(registry: ClusterRegistry, node: string): void {
  checkNode(registry, node);
  if (!registry.alive.has(node)) {
    refuse('ENOTCONN', `node "${node}" is not running`, `Start it there with: ostraka serve ${registry.config.name}`);
  }
}

async function awaitLeader(output: Output, kv: KeyValueStore, partition: number, node: string): Promise<void> {
  const endMs = systemClock.monotonicMs() + MOVE_LIMIT_MS;
  while (systemClock.monotonicMs() < endMs) {
    const registry = await readRegistry(kv);
    const leader = registry.leaders.get(partition);
    if (leader?.node === node && leader.pid !== null) return;
    checkRunning(registry, node);
    if (registry.preferred.get(partition) !== node) {
      refuse('ECANCELED', 'another command has moved the partition meanwhile');
    }
    const isCurrent = isUpToDate(registry, node, partition);
    const waitingFor = isCurrent ? 'the old leader is finishing' : 'the node is catching up';
    output.progress('Moving', { state: leader?.node === node ? 'the new leader is starting' : waitingFor });
    await systemClock.sleep(POLL_MS);
  }
  throw new OperatingError('ETIMEDOUT', `node "${node}" has not taken over partition ${partition} yet`, {
    hint: "It takes over as soon as it can. The node's log shows what delays it.",
  });
}

const leave = command('leave', 'remove this machine, or another node, from a cluster', {
  takes: {
    '<NAME>': 'the cluster',
    '--node <LABEL>': forEach('remove this node instead, for example because its machine is gone'),
    '--force': 'make this machine forget the cluster at once, even if etcd cannot be told',
    ...KNOWN_ETCD,
  },
  help: `
A running node first hands its partitions over. This machine's replicas are
deleted once their successors have caught up. No data is deleted. If the
machine also runs a store or a member of etcd, replace those separately, with
"ostraka disk replace" and etcdctl.

A host of a cluster that "cluster create" has made goes with "cluster retire".
This command then makes it forget the cluster.`,
  examples: ['big', 'big --node h3'],
}).action(async ({ context, folders, output, pool }, given) => {
  const definition = await findDefinition(folders, pool);
  const host = await findHost(folders, definition?.cluster?.name ?? pool);
  if (host !== undefined) return forget(context, host, given);
  const target = await findCluster(folders, pool, given);
  const node =
    given.node ??
    target.own?.node.name ??
    refuse('EINVAL', 'this machine is not a node', 'Name the node to remove with --node.');
  if (node === target.own?.node.name) await removeSelf(context, target, given.force === true);
  else await removeOther(context, target, node);
  output.line(`Node "${node}" has left cluster "${target.name}".`);
  output.result({ name: target.name, node });
});

/** The other hosts are not told. `cluster retire` is what takes a host's store and member of etcd out of a cluster. */
async function forget(
  context: CommandContext,
  host: Host,
  given: { node: string | undefined; force: true | undefined },
): Promise<void> {
  const { folders, output } = context;
  const { cluster, name, id } = host;
  const known = await knownHosts(host);
  const isRemoved = known?.hosts.some((each) => each.id === id && each.state === 'removed') === true;
  const leaving = given.node ?? name;
  const mayForget = leaving === name && (isRemoved || given.force === true);
  if (!mayForget) {
    refuse(
      'EBUSY',
      `"${leaving}" cannot leave as a mere node`,
      `On another host, run: ostraka cluster retire ${cluster} --host ${leaving}`,
    );
  }
  await checkBootMounts(context, cluster);
  if ((await findDefinition(folders, cluster)) !== undefined) await refuseNodeMounts(folders, cluster);
  await stopHost(host, true);
  await recordSuccess(context, cluster, 'cluster-leave', { node: name });
  const { forgetCluster } = await import('../../../cluster/node/membership.js');
  await forgetCluster(folders, cluster, !isRemoved);
  const { forgetHost } = await import('../../../cluster/hosts/preparation.js');
  await forgetHost(host);

  if (!isRemoved) {
    output.warning(
      'the cluster may still need the data on these disks. Unless this host was retired, join it again with them, or keep them until it is replaced.',
    );
  }
  output.line(
    `This machine has forgotten cluster "${cluster}". Once its data is not needed, run: ostraka destroy ${storePool(cluster)}`,
  );
  output.result({ name: cluster, node: name });
}

async function removeOther(context: CommandContext, target: FoundCluster, node: string): Promise<void> {
  await withEtcd(target, async (kv) => {
    const registry = await readRegistry(kv);
    checkNode(registry, node);
    await removeNode(kv, registry, node, systemRandom);
  });
  await recordSuccess(context, target.name, 'cluster-leave', { node });
}

async function removeSelf(context: CommandContext, target: FoundCluster, force: boolean): Promise<void> {
  const { folders, output } = context;
  const { node } = must(target.own, 'this machine is a node');
  await checkBootMounts(context, target.name);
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
  await recordSuccess(context, target.name, 'cluster-leave', { node: node.name });
  const { forgetCluster } = await import('../../../cluster/node/membership.js');
  await forgetCluster(folders, target.name, whyKept !== undefined);
  if (whyKept !== undefined) {
    output.warning(`this machine's replicas stay in ${folders.state}, because ${whyKept}. Delete them later.`);
  }
}

/**
 * Waits for the running nodes that take over the replicas of a node that has left. Returns the reason if those are
 * still needed.
 */
async function awaitSuccessors(
  output: Output,
  kv: KeyValueStore,
  before: ClusterRegistry,
  node: string,
): Promise<string | undefined> {
  const endMs = systemClock.monotonicMs() + MOVE_LIMIT_MS;
  while (systemClock.monotonicMs() < endMs) {
    const latest = await readRegistry(kv);
    if (latest.rollback !== undefined) return 'the cluster is halted, and its recovery may need them';
    // A command that is repeated no longer knows which holders are new.
    const isNew = (name: string, partition: number): boolean =>
      !before.nodes.has(node) || !listReplicaHolders(before, partition).includes(name);
    const awaitsPlacement = (partition: number): boolean => {
      const isStillHolder = latest.placement.holders[partition]?.includes(node) === true;
      return isStillHolder && !latest.nodes.has(node) && runningNodes(latest).length > 0;
    };
    const isLoading = (partition: number): boolean => {
      const successors = listReplicaHolders(latest, partition).filter(
        (name) => isNew(name, partition) && latest.alive.has(name),
      );
      return successors.some((name) => !isUpToDate(latest, name, partition));
    };

    const waiting = listPartitions(latest.config).filter(
      (partition) => awaitsPlacement(partition) || isLoading(partition),
    );
    if (waiting.length === 0) return undefined;
    output.progress('Leaving', { state: `other nodes are loading ${plural(waiting.length, 'partition')}` });
    await systemClock.sleep(POLL_MS);
  }
  return 'their successors have not caught up yet';
}

async function stopNode({ folders }: CommandContext, name: string): Promise<void> {
  await withDaemon(folders, await readDefinition(folders, name), async (client) => {
    // A node that closes the connection is stopping already.
    const answer = await client?.request({ verb: 'stop', lazy: false }).catch(ignoreCodes('ECONNRESET'));
    if (answer !== undefined) await waitForDaemonExit(answer.pid);
  });
}

export const cluster = noun('cluster', 'run a pool on several machines, with etcd and S3 stores', {
  help: `
Example:
  ostraka cluster create big --advertise h1 --disk /mnt/{a,b,c} --hosts 3
  ostraka cluster join big --invite-file FILE --advertise h2 --disk /mnt/{a,b,c}
  ostraka cluster status big`,
}).of([create, invite, join, status, start, stop, address, retire, init, move, partitionCommands, etcdCommands, leave]);
