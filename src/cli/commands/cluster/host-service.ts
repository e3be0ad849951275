/**
 * `ostraka cluster start` and `stop`, and the supervisor of a host, which runs under systemd if that does, and
 * otherwise under a keeper.
 */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { systemClock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { exists } from '../../../base/owned-files.js';
import { findRegistry } from '../../../cluster/registry/registry.js';
import { ownUid } from '../../../pool/config/folders.js';
import type { HostConnection } from '../../../cluster/hosts/machine/connection.js';
import { type Host, knownHosts, hostLogPath, readHost, refuseRemoved } from '../../../cluster/hosts/machine/host.js';
import { STALLED_MS } from '../../../cluster/hosts/machine/limits.js';
import { findProcess, signalProcess, startProcess, stopProcess } from '../../../cluster/hosts/machine/processes.js';
import { storePool } from '../../../pool/config/partition-name.js';
import { unitFolder, isManaged } from '../../../pool/config/units.js';
import { KEEPER } from '../../../pool/process/launch.js';
import { findServiceManager } from '../../../pool/process/service-manager.js';
import { command } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import { hostUnit, hostUnitName } from '../mounting/service-units.js';
import { ownCommand, replaceFile } from '../mounting/system.js';
import { systemctl } from '../mounting/service-control.js';
import { unitOptions } from '../mounting/systemd.js';
import {
  BOOT_KEY_OPTIONS,
  type BootKey,
  chooseBootKey,
  passKeys,
  storeBootKey,
  findStoredHostKey,
  unlockCluster,
} from './host-keys.js';

const POLL_MS = 100;
const START_OTHERS = 'A cluster serves once most of its hosts run. Start the others, and repeat the command.';

const supervisorCommand = ({ cluster, id }: Host): string[] => [...ownCommand(), 'cluster-host', id, cluster];
const unitPath = ({ cluster }: Host): string => join(unitFolder(undefined), hostUnitName(cluster));

/**
 * Several hosts with directories of their own, as in the demo, would share the unit's name. A user's services end with
 * the session.
 */
const usesSystemd = async (): Promise<boolean> => ownUid() === 0 && !process.env.OSTRAKA_CONFIG_DIR && isManaged();

/** Starts whatever of the host does not run. Resolves with whether it will also start at boot. */
export async function startHost(context: CommandContext, host: Host): Promise<boolean> {
  const running = await findProcess(host, 'host');
  const isService = await usesSystemd();
  if (running !== undefined) signalProcess(running, 'SIGUSR2');
  if (isService) {
    // The key is that of the cluster. The store has none.
    const options = await unitOptions({ ...context, keyFile: undefined }, storePool(host.cluster), undefined, {
      options: [],
    });
    const key = host.credential === undefined ? undefined : { credential: host.credential };
    await replaceFile(
      unitPath(host),
      hostUnit(host.cluster, { ...options, key, command: supervisorCommand(host) }),
      0o644,
    );
    await systemctl(['daemon-reload']);
    await systemctl(['enable', '--now', hostUnitName(host.cluster)]);
  } else if (running === undefined) {
    await startProcess(host, 'host', [...KEEPER, ...supervisorCommand(host)]);
  }

  const endMs = systemClock.monotonicMs() + STALLED_MS;
  while ((await findProcess(host, 'host')) === undefined) {
    if (systemClock.monotonicMs() > endMs) {
      refuse('EIO', 'the host has not started', `See ${hostLogPath(host, 'host')}.`);
    }
    await systemClock.sleep(POLL_MS);
  }
  return isService;
}

/**
 * Stops the supervisor of a host, and its services.
 * @param forGood also removes the unit
 */
export async function stopHost(host: Host, forGood = false): Promise<void> {
  const hasUnit = (await usesSystemd()) && (await exists(unitPath(host)));
  if (hasUnit && forGood) {
    await systemctl(['disable', '--now', hostUnitName(host.cluster)]);
    await rm(unitPath(host));
  } else if (hasUnit) {
    await systemctl(['stop', hostUnitName(host.cluster)]);
  }
  await stopProcess(host, 'host');
  // A supervisor that was killed has left its services running.
  const { stopServices } = await import('../../../cluster/hosts/supervisor.js');
  await stopServices(host);
}

export async function withHostConnection<T>(
  { output }: CommandContext,
  host: Host,
  use: (connection: HostConnection) => Promise<T>,
): Promise<T> {
  const { HostConnection } = await import('../../../cluster/hosts/machine/connection.js');
  const connection = await HostConnection.open(host, (state) => output.progress('Waiting', { state }));
  return use(connection).finally(() => {
    connection.close();
    output.endProgress();
  });
}

/** Unlocks a host that has been started, and waits until it serves. */
export function awaitHost(context: CommandContext, host: Host, bootKey: BootKey = {}): Promise<void> {
  return withHostConnection(context, host, async (connection) => {
    const readiness = await import('../../../cluster/hosts/readiness.js');
    await readiness.checkEtcdStarts(connection);
    context.output.warnings(await readiness.releaseWarnings(host));
    // A cluster that lacks hosts has no registry and no nodes yet.
    const registry = await connection.patiently(() => findRegistry(connection.kv), START_OTHERS);
    const hasNewKey = (bootKey.keyFile ?? bootKey.credential) !== undefined;
    const isGiven = hasNewKey || context.keyFile !== undefined;
    const { isPoolRunning } = await import('../../../cluster/hosts/machine/pools.js');
    const isEncrypted = registry?.config.encrypted ?? (await knownHosts(host))?.encrypted ?? false;
    const isLocked = isEncrypted && !(await isPoolRunning(host, host.cluster));
    if (isGiven || isLocked) {
      const encryption = await unlockCluster(context, connection, hasNewKey ? { ...host, ...bootKey } : host);
      const keyed = await storeBootKey(host, bootKey);
      // The unit names the credential.
      const isService = await startHost(context, keyed);
      context.output.warnings(await passKeys(keyed, encryption, isService));
    }
    if (registry !== undefined) await readiness.checkNodeReleases(connection, registry);
    await readiness.awaitServices(connection, { withNodes: registry !== undefined, ignoresEtcd: true });
    context.output.warnings(await readiness.memberWarnings(connection));
  });
}

export const start = command('start', "start this host's etcd, store and node", {
  takes: {
    '<NAME>': 'the cluster',
    '--no-wait': 'do not wait until the cluster serves',
    '--new-etcd': 'etcd is lost for good: start an empty one, for "ostraka recover"',
    ...BOOT_KEY_OPTIONS,
  },
  help: `
This is for a host that "cluster create" or an invitation has set up. Under
systemd, it starts at boot without this command. The cluster serves once most
of its hosts run.

An encrypted cluster needs its key on every host. The command asks for the
passphrase, unless it gets a key file or the host remembers one.`,
  examples: ['big'],
}).action(async ({ context, folders, output, pool }, { wait = true, newEtcd, ...given }) => {
  if (!wait && (context.keyFile ?? given.credential ?? given.rememberKeyFile) !== undefined) {
    refuse('EINVAL', 'a key is verified in etcd, so it cannot be combined with --no-wait');
  }
  const host = await readHost(folders, pool);
  const known = await knownHosts(host);
  refuseRemoved(host, known);
  if (known === undefined && host.plan === undefined) {
    refuse('EINVAL', 'this host has not finished joining', 'Repeat "ostraka cluster join".');
  }
  if (newEtcd && known !== undefined) {
    await withHostConnection(context, host, async (connection) => {
      const { refoundEtcd } = await import('../../../cluster/hosts/set-up.js');
      return refoundEtcd(connection, known);
    });
  }
  const disks = known?.hosts.find(({ id }) => id === host.id)?.disks ?? [];
  const bootKey = await chooseBootKey(context, given, disks, pool);
  await startHost(context, host);
  if (wait) await awaitHost(context, await readHost(folders, pool), bootKey);
  output.line(`Host "${host.name}" of cluster "${pool}" is ${wait ? 'running' : 'starting'}.`);
  output.result({ name: pool, host: host.name });
});

export const stop = command('stop', "stop this host's node, store and etcd", {
  takes: { '<NAME>': 'the cluster' },
  help: 'The node first hands its partitions over. "ostraka stop" ends only the node.',
  examples: ['big'],
}).action(async ({ folders, output, pool }) => {
  const host = await readHost(folders, pool);
  await stopHost(host);
  output.line(`Host "${host.name}" of cluster "${pool}" has stopped.`);
  output.result({ name: pool, host: host.name });
});

export const clusterHost = command(
  'cluster-host',
  'supervise the services of a host; "ostraka cluster start" runs this',
  {
    takes: { '<ID>': "the host's id, by which other commands know this process", '<NAME>': 'the cluster' },
    examples: ['ID big'],
  },
).action(async ({ context, folders, pool }, { id }) => {
  const host = await readHost(folders, pool);
  if (host.id !== id) refuse('EINVAL', 'this host has another id', `Run: ostraka cluster start ${pool}`);
  const [{ superviseHost }, { stderrLog }] = await Promise.all([
    import('../../../cluster/hosts/supervisor.js'),
    import('../../../pool/process/logger.js'),
  ]);
  const ready = () =>
    findServiceManager(process.env, process.pid)?.ready(systemClock, `Host ${host.name} of cluster ${pool}`);
  await superviseHost(
    host,
    await stderrLog(pool, hostLogPath(host, 'host')),
    await findStoredHostKey(context, host),
    ready,
  );
});
