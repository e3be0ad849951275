/** `ostraka cluster address`: gives hosts new addresses. */
import { asOperatingError, refuse } from '../../../base/errors.js';
import {
  type Host,
  knownHosts,
  type HostAddress,
  PORT_OFFSETS,
  readHost,
  refuseRemoved,
} from '../../../cluster/hosts/machine/host.js';
import { findProcess } from '../../../cluster/hosts/machine/processes.js';
import { type HostList, hostNamed, type HostRecord, presentHosts } from '../../../cluster/registry/hosts.js';
import { storePool } from '../../../pool/config/partition-name.js';
import { formatListen, parseListen } from '../../../pool/config/s3-settings.js';
import { recordSuccess } from '../../shared/audited.js';
import { command } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { refuseValue } from '../../shared/parameters.js';
import { awaitHost, startHost, stopHost } from './host-service.js';
import { parseAdvertised } from './node-options.js';

/** Validates the address that a host advertises, and returns it. @throws OperatingError EINVAL */
export function hostPlace(advertised: HostAddress): HostAddress {
  // The address becomes a part of the host's certificate.
  const { host, port } = parseListen(formatListen(advertised));
  if (port + PORT_OFFSETS.etcdPeers > 65_535) {
    refuseValue('--advertise', formatListen(advertised), 'A host needs five ports in a row.');
  }
  return { host, port };
}

/** Stops this host, and stores the new addresses. Returns its new settings. */
export async function moveHosts(
  context: CommandContext,
  host: Host,
  list: HostList,
  wanted: ReadonlyMap<HostRecord, HostAddress>,
): Promise<Host> {
  const { applyMoves, movedHost, planMoves, writeMoves } = await import('../../../cluster/hosts/moves.js');
  const { withPorts } = await import('../../../cluster/hosts/preparation.js');
  const moves = await planMoves(host, list, wanted);
  if (moves.length === 0) return host;
  const own = moves.find(({ id }) => id === host.id);
  const moved = own === undefined ? host : await movedHost(host, own);
  const wasRunning = (await findProcess(host, 'host')) !== undefined;
  await stopHost(host);
  await withPorts(moved, () => writeMoves(host, moves)).catch(async (thrown: unknown) => {
    if (wasRunning) await startHost(context, host);
    throw thrown;
  });
  return applyMoves(host, moves);
}

function parseChange(text: string, list: HostList, cluster: string): [HostRecord, HostAddress] {
  const [, name, address] = /^([^=]+)=(.+)$/.exec(text) ?? [];
  if (name === undefined || address === undefined) refuse('EINVAL', `"${text}" is not of the form HOST=ADDRESS`);
  const record = hostNamed(presentHosts(list), name, cluster);
  return [record, hostPlace(parseAdvertised(address, 'the address', record.port))];
}

/** The exit code for a wrong key would say that nothing was changed. */
function explainLocked(thrown: unknown, cluster: string): never {
  const { code, message } = asOperatingError(thrown);
  if (code !== 'EACCES') throw thrown;
  refuse(
    'EINPROGRESS',
    `the host has moved, but is locked: ${message}`,
    `Give its key to "ostraka cluster start ${cluster}".`,
  );
}

export const address = command('address', 'give this host, or all hosts, new addresses', {
  takes: { '<NAME>': 'the cluster', '<CHANGE...>': "HOST=ADDRESS, with a host's name and its new --advertise" },
  help: `
Change the network first. The command restarts this host, which keeps its name
and its data. If one host has moved, run it there. If several have moved, run it
on every host, with all changes. The cluster then serves once most have done so.`,
  examples: ['big h3=10.0.2.3', 'big h1=10.0.2.1 h2=10.0.2.2 h3=10.0.2.3'],
}).action(async ({ context, folders, output, pool }, { change }) => {
  const before = await readHost(folders, pool);
  const list = (await knownHosts(before)) ?? refuse('EINVAL', 'this host has not finished joining');
  refuseRemoved(before, list);
  const wanted = new Map(change.map((text) => parseChange(text, list, pool)));
  if (wanted.size < change.length) refuse('EINVAL', 'a host is named twice');
  const others = [...wanted.keys()].filter(({ id }) => id !== before.id);
  const { pendingMoves } = await import('../../../cluster/hosts/moves.js');
  const isCorrection = (await pendingMoves(before)).some(({ id }) => id === others[0]?.id);
  if (wanted.size === 1 && others[0] !== undefined && !isCorrection) {
    refuse('EINVAL', `this is host "${before.name}"`, `Run the command on "${others[0].name}".`);
  }
  const waits = others.length === 0;
  if (!waits && context.keyFile !== undefined) {
    refuse(
      'EINVAL',
      'a key is verified in etcd, which needs the other hosts',
      'Give it to "ostraka cluster start" afterwards.',
    );
  }
  const host = await moveHosts(context, before, list, wanted);
  await recordSuccess(context, storePool(pool), 'cluster-address', { change });
  await startHost(context, host);
  if (waits) await awaitHost(context, host).catch((thrown: unknown) => explainLocked(thrown, pool));
  output.line(
    `Host "${host.name}" of cluster "${pool}" is ${waits ? 'running' : 'starting'} at ${formatListen(host)}.`,
  );
  if (!waits) {
    output.paragraph(
      `Run the same command on every other host. "ostraka cluster start ${pool}" then waits until the cluster serves.`,
    );
  }
  output.result({ name: pool, host: host.name, address: formatListen(host), running: waits });
});
