/** `ostraka cluster join` and `leave`: make this machine a node, and remove a node. */
import { hostname } from 'node:os';
import type { Command } from 'commander';
import { must } from '../../base/assert.js';
import { systemRandom } from '../../base/async/clock.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import { checkNode, removeNode } from '../../cluster/registry/changes.js';
import { readRegistry } from '../../cluster/registry/registry.js';
import { reachDaemon } from '../../admin/socket/control-client.js';
import { launchDaemon, SERVE } from '../../process/launch.js';
import { refuseNodeMounts } from '../../admin/client/node-mount-client.js';
import { waitForExit } from '../../admin/client/pool-status.js';
import { changeDefinition, findDefinition, isPoolName, readDefinition } from '../../config/pool-definition.js';
import { checkCertificate, DEFAULT_LISTEN, DEFAULT_REGION, formatListen, isExposed, parseListen } from '../../config/s3-settings.js';
import { checkZone } from '../../pool/members/store-disks.js';
import { pathToRemember, REMEMBER_HELP } from '../keys/key-settings.js';
import { unlockPool } from '../keys/unlock-pool.js';
import { listeningOf } from '../s3/server-settings.js';
import { beginAction } from '../shared/audited.js';
import type { Context } from '../shared/context.js';
import {
  addEtcdOptions,
  etcdSettingsOf,
  etcdWarnings,
  findTarget,
  parseServerUrl,
  withEtcd,
  type EtcdArguments,
  type Target,
} from './etcd-options.js';
import { addressTowards } from './own-address.js';

const PEER_PORT = 9400;

type Address = ReturnType<typeof parseListen>;

interface JoinArguments extends EtcdArguments {
  readonly advertise?: string;
  readonly peerListen?: string;
  readonly node?: string;
  readonly zone?: string;
  readonly listen?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly keyFile?: string;
  readonly rememberKeyFile?: boolean;
  readonly start: boolean;
}

const JOIN_HELP = `
The node runs in the background until "ostraka stop NAME", and "ostraka serve
NAME" starts it again. To run it as a service, join with --no-start and run
"ostraka systemd install NAME --serve --enable". To change the addresses of a
node or of etcd, stop the node and join again. It then keeps its addresses and
its zone unless they are given.

Example:
  ostraka cluster join big --etcd h1,h2,h3 --advertise https://h1:9400 \\
    --zone h1 --listen 0.0.0.0:9000
`;

export function addJoin(cluster: Command, context: Context): void {
  const command = cluster
    .command('join')
    .description('make this machine a node of a cluster, and start it')
    .argument('<NAME>', 'the cluster')
    .option('--advertise <URL>', `where the other nodes reach this one (default: port ${PEER_PORT} of the address that reaches etcd)`)
    .option('--peer-listen <ADDRESS:PORT>', 'where to listen for the other nodes (default: as advertised)')
    .option('--node <LABEL>', "the node's name (default: the host name)")
    .option('--zone <LABEL>', 'the zone in which the machine stands')
    .option('--listen <ADDRESS:PORT>', `where to serve S3 (default: ${DEFAULT_LISTEN})`)
    .option('--cert <FILE>', 'serve S3 over HTTPS with this certificate chain, in PEM')
    .option('--key <FILE>', "the certificate's private key, in PEM")
    .option('--remember-key-file', REMEMBER_HELP)
    .option('--no-start', 'do not start the node');
  addEtcdOptions(command, true)
    .option('--json', 'print JSON')
    .addHelpText('after', JOIN_HELP)
    .action((name: string, given: JoinArguments) => join(context, name, given));
}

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
  if (listen.port === 0) throw new OperatingError('EINVAL', '--peer-listen needs a fixed port');
  return listen;
}

async function join(context: Context, name: string, given: JoinArguments): Promise<void> {
  const { folders, output } = context;
  const etcd = must(etcdSettingsOf(given), '--etcd is required');
  const givenAddress = given.advertise === undefined ? undefined : parseAdvertised(given.advertise);
  const givenListen = given.peerListen === undefined ? undefined : parsePeerListen(given.peerListen);
  const earlier = await findDefinition(folders, name);
  const node = given.node ?? earlier?.cluster?.node.name ?? hostname();
  if (!isPoolName(node))
    throw new OperatingError('EINVAL', `"${node}" is not a valid name for a node`, {
      hint: 'Give --node with 1 to 63 letters, digits, dots, dashes and underscores.',
    });
  if (given.zone !== undefined) checkZone(given.zone);
  const listening = listeningOf({ ...given, listen: given.listen ?? DEFAULT_LISTEN });
  await checkCertificate(listening);
  const keepsS3 = earlier !== undefined && (given.listen ?? given.cert) === undefined;
  const keyFile = given.rememberKeyFile === true ? await pathToRemember(given.keyFile) : undefined;
  const { joinCluster } = await import('../../node/membership.js');
  const advertised = await withEtcd({ name, etcd }, async (kv) => {
    const own = earlier?.cluster?.node;
    const known = own && (await readRegistry(kv)).nodes.get(own.name);
    const { host, port } = givenAddress ?? known ?? { host: await addressTowards(etcd.endpoints), port: PEER_PORT };
    const listen = givenListen ?? (givenAddress === undefined && known !== undefined ? own?.listen : undefined) ?? { host, port };
    await joinCluster(folders, kv, { cluster: name, etcd, name: node, listen, zone: given.zone ?? known?.zone, host, port });
    return { host, port };
  });
  const definition = await changeDefinition(folders, name, (present) => ({
    ...present,
    s3: keepsS3 ? present.s3 : { ...listening, region: DEFAULT_REGION, signatureV2: false },
    ...(keyFile !== undefined && present.encryption !== undefined && { encryption: { keyFile } }),
  }));
  const warnings = etcdWarnings(etcd);
  if (!keepsS3 && isExposed(listening)) warnings.push('S3 is served over plain HTTP. Use --cert and --key for HTTPS.');
  for (const warning of warnings) output.warning(warning);
  output.line(`This machine has joined cluster "${name}" as node "${node}", at ${formatListen(advertised)}.`);
  const keys = given.start ? await unlockPool(context, definition) : undefined;
  await beginAction(context, name, 'cluster-join', { node, ...advertised })('ok');
  const launch = { folders, pool: name, mountpoint: undefined, work: SERVE, mountOptions: '', keys, foreground: false };
  const launched = given.start ? await launchDaemon({ ...launch, progress: (text) => output.note(text) }) : undefined;
  if (launched === undefined) output.line(`Start the node with: ostraka serve ${name}`);
  else output.line(launched.endpoint === undefined ? 'The node is running.' : `The node serves S3 at ${launched.endpoint}`);
  output.result({ name, node, started: given.start, endpoint: launched?.endpoint ?? null, warnings });
}

interface LeaveArguments extends EtcdArguments {
  readonly node?: string;
  readonly force?: boolean;
}

const LEAVE_HELP = `
A running node first hands its partitions over. No data is deleted. If the
machine also runs a store or a member of etcd, replace those separately, with
"ostraka disk replace" and etcdctl.

Example:
  ostraka cluster leave big
  ostraka cluster leave big --node h3
`;

export function addLeave(cluster: Command, context: Context): void {
  const command = cluster
    .command('leave')
    .description('remove this machine, or another node, from a cluster')
    .argument('<NAME>', 'the cluster')
    .option('--node <LABEL>', 'remove this node instead, for example because its machine is gone')
    .option('--force', 'make this machine forget the cluster even if etcd cannot be told');
  addEtcdOptions(command, false)
    .option('--json', 'print JSON')
    .addHelpText('after', LEAVE_HELP)
    .action(async (name: string, given: LeaveArguments) => {
      const target = await findTarget(context.folders, name, given);
      const node = given.node ?? target.own?.node.name;
      if (node === undefined)
        throw new OperatingError('EINVAL', 'this machine is not a node', { hint: 'Name the node to remove with --node.' });
      if (node === target.own?.node.name) await leave(context, target, given.force === true);
      else await removeOther(context, target, node);
      context.output.line(`Node "${node}" has left cluster "${target.name}".`);
      context.output.result({ name: target.name, node });
    });
}

async function removeOther(context: Context, target: Target, node: string): Promise<void> {
  await withEtcd(target, async (kv) => {
    const registry = await readRegistry(kv);
    checkNode(registry, node);
    await removeNode(kv, registry, node, systemRandom);
  });
  await beginAction(context, target.name, 'cluster-leave', { node })('ok');
}

async function leave(context: Context, target: Target, force: boolean): Promise<void> {
  const { folders, output } = context;
  const { node } = must(target.own, 'this machine is a node');
  await refuseNodeMounts(folders, target.name);
  try {
    await withEtcd(target, async (kv) => {
      const registry = await readRegistry(kv);
      await stopNode(context, target.name);
      if (registry.nodes.get(node.name)?.id === node.id) await removeNode(kv, registry, node.name, systemRandom);
    });
  } catch (thrown) {
    const { code, message } = asOperatingError(thrown);
    if (!force)
      throw new OperatingError(code, message, { hint: 'Try again, or add --force to make this machine forget the cluster anyway.' });
    output.warning(`etcd may still list this node: ${message}`);
    await stopNode(context, target.name);
  }
  await beginAction(context, target.name, 'cluster-leave', { node: node.name })('ok');
  await (await import('../../node/membership.js')).forgetCluster(folders, target.name);
}

async function stopNode({ folders }: Context, name: string): Promise<void> {
  const client = await reachDaemon(folders, await readDefinition(folders, name));
  try {
    const answer = (await client?.request({ verb: 'stop', lazy: false })) as { pid: number } | undefined;
    if (answer !== undefined) await waitForExit(answer.pid);
  } catch (error) {
    // The node is stopping already.
    if (!isErrno(error, 'ECONNRESET')) throw error;
  } finally {
    client?.close();
  }
}
