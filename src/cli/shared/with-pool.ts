/**
 * Connects a verb to a pool's daemon, whether or not the pool is mounted. If no daemon runs, it starts one without a
 * mount, which exits afterwards. With `--endpoint`, it reaches the daemon of the other machine instead.
 */
import type { AnyRequest } from '../../admin/api/operation.js';
import { refuseMountedPool, refuseOpenPool } from '../../admin/client/pool-status.js';
import type { DaemonClient, ControlRequest, AnswerOf } from '../../admin/operations.js';
import { ControlClient, reachDaemon } from '../../admin/socket/control-client.js';
import { must } from '../../base/assert.js';
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError, isErrno, OperatingError, orElse } from '../../base/errors.js';
import { nodeNotRunning } from '../../pool/config/cluster-settings.js';
import { poolPaths, type Folders } from '../../pool/config/folders.js';
import { readDefinition, type PoolDefinition } from '../../pool/config/pool-definition.js';
import { launchDaemon, type Launched } from '../../pool/process/launch.js';
import { unlockToOpen } from '../keys/unlock-pool.js';
import type { CommandContext } from './context.js';
import type { Output } from './output.js';

/**
 * How long to wait for a daemon that stays up for another command. It exits soon if that command only asked for its
 * status.
 */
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

/** What a command does while it is connected to a pool's daemon. */
export type PoolWork<T> = (client: DaemonClient, pool: OpenedPool) => Promise<T>;

export interface WithPoolOptions {
  /**
   * Opens a closed pool read-only and without background services. Given a request, it does so unless that changes
   * something.
   */
  readonly quiet?: boolean | AnyRequest;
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
 * @throws OperatingError ENOENT if the pool is unknown; EBUSY if an unreachable process owns it; and whatever `work`
 * throws
 */
export async function withPool<T>(
  context: CommandContext,
  name: string,
  verb: string,
  work: PoolWork<T>,
  options: WithPoolOptions = {},
): Promise<T> {
  const { folders, output, remote } = context;
  if (remote !== undefined) return work(remote(name), { unmounted: false });
  const launched = await joinOrLaunch(context, await readDefinition(folders, name), verb, options);
  if ('client' in launched) {
    return closing(launched.client, (client) => work(client, { unmounted: launched.unmounted }));
  }
  warnOfStart(output, launched);
  let stays = false;
  try {
    const client = await ControlClient.connect(poolPaths(folders, name).socket);
    if (client === undefined) {
      throw new OperatingError('ECONNRESET', `the daemon of pool "${name}" exited right after it started`, {
        hint: 'See its log, in the state directory, for the cause.',
      });
    }
    return await closing(client, async () => {
      const result = await work(client, { unmounted: true });
      const released = await client.request({ verb: 'release' });
      stays = released.stays;
      return result;
    });
  } finally {
    // Closing the IPC channel tells the daemon that this command no longer needs it.
    launched.disconnect();
    if (stays) await Promise.race([launched.ended, systemClock.sleep(LINGER_MS)]);
    else await launched.ended;
    launched.unref();
  }
}

/**
 * Connects to the pool's daemon, or starts one. It waits for a limited time while other commands keep the pool busy.
 * @throws OperatingError EBUSY if the pool stays busy
 */
async function joinOrLaunch(
  context: CommandContext,
  definition: PoolDefinition,
  verb: string,
  how: WithPoolOptions,
): Promise<Joined | Launched> {
  const { quiet = false, showsProgress = true, repairs = false } = how;
  const { folders, output } = context;
  const progress = (text: string): void => {
    if (showsProgress) output.note(text);
  };
  /** Returns undefined if another process is opening the pool. */
  const launch = async (wasRefused: boolean): Promise<Joined | Launched | undefined> => {
    if (definition.cluster !== undefined && !repairs) throw nodeNotRunning(definition.name, definition.cluster);
    await refuseMountedPool(folders, definition);
    const mountOptions = (await isQuiet(quiet)) ? 'ro' : '';
    // A person may take long to type, so this comes before the lock.
    const keys = await unlockToOpen(context, definition);
    // Loaded on demand, because a command that finds a mounted or served pool does not need it.
    const { withOpeningLock } = await import('../../admin/client/opening-lock.js');
    return withOpeningLock(folders, definition.name, async () => {
      const justOpened = await join(folders, definition, quiet);
      if (justOpened !== undefined) return justOpened;
      // After a refusal, check the locks first: a new daemon would only be refused again.
      if (wasRefused) await refuseOpenPool(definition);
      return launchDaemon({
        folders,
        pool: definition.name,
        mountpoint: undefined,
        work: verb,
        foreground: false,
        mountOptions,
        keys,
        progress,
      });
    });
  };
  let noteAtMs = systemClock.monotonicMs() + SILENT_MS;
  let endMs = Infinity;
  for (;;) {
    const wasRefused = endMs < Infinity;
    try {
      const joined = await join(folders, definition, quiet);
      const opened =
        joined === undefined ? await launch(wasRefused) : await unlessOvertaken(folders, definition, joined);
      if (opened !== undefined) return opened;
      if (systemClock.monotonicMs() >= noteAtMs) {
        output.note('Another command is opening the pool: waiting…');
        noteAtMs = Infinity;
      }
    } catch (error) {
      if (!isErrno(error, 'EBUSY') || systemClock.monotonicMs() > endMs) throw error;
      if (!wasRefused) {
        // The limit counts from the first refusal, because on a busy machine the start alone may take longer.
        endMs = systemClock.monotonicMs() + REFUSED_LIMIT_MS;
        output.note(`${asOperatingError(error).message}: waiting…`);
      }
    }
    await systemClock.sleep(REFUSED_POLL_MS);
  }
}

/**
 * Gives up the connection to another command's daemon while a mount or a server waits for the pool. Commands that
 * overlap would otherwise keep that daemon open for ever.
 */
async function unlessOvertaken(folders: Folders, pool: PoolDefinition, joined: Joined): Promise<Joined | undefined> {
  if (!joined.unmounted) return joined;
  const { isBeingOpened } = await import('../../admin/client/opening-lock.js');
  const mustWait = await isBeingOpened(folders, pool.name).catch(orElse(false));
  if (!mustWait) return joined;
  joined.client.close();
  return undefined;
}

/**
 * Connects to the daemon that has the pool open. That daemon stays up while the connection is open.
 * @param quiet the caller does not need the background services
 * @returns undefined if there is no daemon, if it is closing, or if it has the pool open read-only and `quiet` is false
 */
async function join(folders: Folders, pool: PoolDefinition, quiet: boolean | AnyRequest): Promise<Joined | undefined> {
  const client = await reachDaemon(folders, pool);
  if (client === undefined) return undefined;
  try {
    const { step, opened_for: openedFor } = await client.request({ verb: 'stop-progress' });
    if (step !== 'closing' && (openedFor !== 'reading' || (await isQuiet(quiet)))) {
      return { client, unmounted: !['mount', 'serving'].includes(openedFor) };
    }
  } catch (error) {
    // An open connection would keep the command from exiting.
    client.close();
    if (!isErrno(error, 'ECONNRESET')) throw error;
  }
  client.close();
  return undefined;
}

/** Runs `work` with the daemon of a pool, or with undefined if none runs. It never opens the pool. */
export async function withDaemon<T>(
  folders: Folders,
  pool: PoolDefinition,
  work: (client?: ControlClient) => T,
): Promise<Awaited<T>> {
  return closing(await reachDaemon(folders, pool), work);
}

/** Sends a request if the pool's daemon runs, and otherwise resolves with undefined. */
export async function askDaemon<R extends ControlRequest>(
  { folders, remote }: CommandContext,
  name: string,
  request: R,
): Promise<AnswerOf<R['verb']> | undefined> {
  if (remote !== undefined) return remote(name).request(request);
  return withDaemon(folders, await readDefinition(folders, name), (client) => client?.request(request));
}

/** Runs `work` with a connection, if there is one, and closes it afterwards. */
export async function closing<C extends DaemonClient | undefined, T>(
  client: C,
  work: (client: C) => T,
): Promise<Awaited<T>> {
  try {
    return await work(client);
  } finally {
    client?.close();
  }
}

/** Prints what a daemon has reported at its start. */
export function warnOfStart(output: Output, { readOnlyReason, messages }: Launched): void {
  if (readOnlyReason !== undefined) output.warning(`the pool is read-only: ${readOnlyReason}`);
  output.warnings(messages);
}

/** The table is loaded on demand, because a command that finds a daemon does not need it. */
async function isQuiet(quiet: boolean | AnyRequest): Promise<boolean> {
  if (typeof quiet === 'boolean') return quiet;
  const [{ operations }, { isChange }] = await Promise.all([
    import('../../admin/operations.js'),
    import('../../admin/api/operation.js'),
  ]);
  return !isChange({ operation: must(operations.get(quiet.verb), 'the request has an operation'), request: quiet });
}
