/**
 * Connects a verb to a pool's daemon, whether or not the pool is mounted. If no daemon runs, it starts one without a mount, which exits
 * afterwards. Every verb that works on a whole pool uses it (check, scrub, heal, disk, index export and others).
 */
import type { StopProgress } from '../../admin/api/host.js';
import { refuseMountedPool, refuseOpenPool } from '../../admin/client/pool-status.js';
import { ControlClient, reachDaemon } from '../../admin/socket/control-client.js';
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import { nodeNotRunning } from '../../config/cluster-settings.js';
import { poolPaths, type Folders } from '../../config/folders.js';
import { readDefinition, type PoolDefinition } from '../../config/pool-definition.js';
import { launchDaemon, type Launched } from '../../process/launch.js';
import { unlockToOpen } from '../keys/unlock-pool.js';
import type { Context } from './context.js';

/** How long to wait for a daemon that stays up for another command. It exits soon if that command only asked for its status. */
const LINGER_MS = 2000;
/** How long to wait while another command, or a takeover of the mount, keeps the pool busy. */
const REFUSED_LIMIT_MS = 20_000;
const REFUSED_POLL_MS = 200;
/** How long to wait silently while another command opens the pool. */
const SILENT_MS = 2000;

/** Tells the caller how the pool was opened. */
export interface OpenedPool {
  /** The pool is open for a command, and is neither mounted nor served. */
  readonly unmounted: boolean;
}

export interface WithPoolOptions {
  /** If the pool has to be opened, open it without background services, so that only this command changes it. */
  readonly quiet?: boolean;
  /** Whether the steps of opening the pool are printed. They are by default. */
  readonly showsProgress?: boolean;
  /** The command repairs the pool. Only such a command opens a partition of a cluster without a node. */
  readonly repairs?: boolean;
}

/** A connection to a daemon that this command did not start. */
interface Joined {
  readonly client: ControlClient;
  readonly unmounted: boolean;
}

/**
 * Runs `work` with a connection to the daemon of a pool.
 * @param verb the command's name, such as "check"; `status` shows it while the pool is open
 * @throws OperatingError ENOENT if the pool is unknown; EBUSY if an unreachable process owns it; and whatever `work` throws
 */
export async function withPool<T>(
  context: Context,
  name: string,
  verb: string,
  work: (client: ControlClient, pool: OpenedPool) => Promise<T>,
  options: WithPoolOptions = {},
): Promise<T> {
  const { folders, output } = context;
  const found = await joinOrLaunch(context, await readDefinition(folders, name), verb, options);
  if ('client' in found)
    try {
      return await work(found.client, { unmounted: found.unmounted });
    } finally {
      found.client.close();
    }
  const launched = found;
  if (launched.readOnlyReason !== undefined) output.warning(`the pool is read-only: ${launched.readOnlyReason}`);
  for (const message of launched.messages) output.warning(message);
  let stays = false;
  try {
    const client = await ControlClient.connect(poolPaths(folders, name).socket);
    if (client === undefined)
      throw new OperatingError('ECONNRESET', `the daemon of pool "${name}" exited right after it started`, {
        hint: 'See its log, in the state directory, for the cause.',
      });
    try {
      const result = await work(client, { unmounted: true });
      ({ stays } = (await client.request({ verb: 'release' })) as { stays: boolean });
      return result;
    } finally {
      client.close();
    }
  } finally {
    // Closing the IPC channel tells the daemon that this command no longer needs it.
    launched.disconnect();
    await (stays ? Promise.race([launched.ended, systemClock.sleep(LINGER_MS)]) : launched.ended);
    launched.unref();
  }
}

/**
 * Connects to the pool's daemon, or starts one. It waits for a limited time while other commands keep the pool busy.
 * @throws OperatingError EBUSY if the pool stays busy
 */
async function joinOrLaunch(
  context: Context,
  definition: PoolDefinition,
  verb: string,
  { quiet = false, showsProgress = true, repairs = false }: WithPoolOptions,
): Promise<Joined | Launched> {
  const { folders, output } = context;
  const progress = (text: string): void => {
    if (showsProgress) output.note(text);
  };
  const launch = { folders, pool: definition.name, mountpoint: undefined, work: verb, mountOptions: quiet ? 'ro' : '', foreground: false };
  let noteAtMs = systemClock.monotonicMs() + SILENT_MS;
  for (let endMs = Infinity; ; await systemClock.sleep(REFUSED_POLL_MS))
    try {
      const joined = await join(folders, definition, quiet);
      if (joined !== undefined) return joined;
      if (definition.cluster !== undefined && !repairs) throw nodeNotRunning(definition.name, definition.cluster);
      await refuseMountedPool(folders, definition);
      // A person may take long to type, so this comes before the lock.
      const keys = await unlockToOpen(context, definition);
      // Loaded on demand, because a command that finds a daemon does not need it.
      const { withOpeningLock } = await import('../../admin/client/opening-lock.js');
      const opened = await withOpeningLock(folders, definition.name, async () => {
        const justOpened = await join(folders, definition, quiet);
        if (justOpened !== undefined) return justOpened;
        // After a refusal, check the locks first: a new daemon would only be refused again.
        if (endMs < Infinity) await refuseOpenPool(definition);
        return launchDaemon({ ...launch, keys, progress });
      });
      if (opened !== undefined) return opened;
      if (systemClock.monotonicMs() < noteAtMs) continue;
      output.note('Another command is opening the pool: waiting…');
      noteAtMs = Infinity;
    } catch (error) {
      if (!isErrno(error, 'EBUSY') || systemClock.monotonicMs() > endMs) throw error;
      if (endMs < Infinity) continue;
      // The limit counts from the first refusal, because on a busy machine the start alone may take longer.
      endMs = systemClock.monotonicMs() + REFUSED_LIMIT_MS;
      output.note(`${asOperatingError(error).message}: waiting…`);
    }
}

/**
 * Connects to the daemon that has the pool open. That daemon stays up while the connection is open.
 * @param quiet the caller does not need the background services
 * @returns undefined if there is no daemon, if it is closing, or if it has the pool open read-only and `quiet` is false
 */
async function join(folders: Folders, pool: PoolDefinition, quiet: boolean): Promise<Joined | undefined> {
  const client = await reachDaemon(folders, pool);
  if (client === undefined) return undefined;
  try {
    // A daemon of an earlier version does not report why the pool is open.
    const { step, opened_for: openedFor = 'mount' } = (await client.request({ verb: 'stop-progress' })) as Partial<StopProgress>;
    if (step !== 'closing' && (quiet || openedFor !== 'reading')) return { client, unmounted: !['mount', 'serving'].includes(openedFor) };
  } catch (error) {
    if (!isErrno(error, 'ECONNRESET')) throw error;
  }
  client.close();
  return undefined;
}
