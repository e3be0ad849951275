/**
 * Lets a verb speak to a pool's daemon whether the pool is mounted or not: where no daemon runs, one without a mount is started and ends afterwards. Used
 * by every verb that works on a pool as a whole (check, scrub, heal, disk …, index export).
 */
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import { ControlClient, reachDaemon } from '../../daemon/client/control-client.js';
import type { StopProgress } from '../../daemon/control/control-protocol.js';
import { poolPaths, type Folders } from '../../daemon/config/folders.js';
import { launchDaemon, type Launched } from '../../daemon/client/launch.js';
import { readDefinition, type PoolDefinition } from '../../daemon/config/pool-definition.js';
import { refuseMountedPool, refuseOpenPool } from '../../daemon/client/pool-status.js';
import type { Context } from './context.js';

/** A daemon that stays for another command may be about to end after all, when that one only asked for its status. */
const LINGER_MS = 2000;
/** Another command, or the next daemon of a mount, has so long to let us in. */
const REFUSED_LIMIT_MS = 20_000;
const REFUSED_LOOK_MS = 200;
/** How long nothing is said of another command that is opening the pool. */
const SILENT_MS = 2000;

/** What the work may ask beside speaking to the daemon. */
export interface OpenedPool {
  /** The pool was opened for this command and is not mounted. */
  readonly unmounted: boolean;
}

export interface WithPoolOptions {
  /** Should the pool have to be opened: without any of its services, so that nothing changes but by this command. */
  readonly quiet?: boolean;
  /** Whether the steps of opening the pool are printed. They are by default. */
  readonly showsProgress?: boolean;
}

/** The daemon of somebody else. */
interface Joined {
  readonly client: ControlClient;
  readonly unmounted: boolean;
}

/**
 * Runs `work` with a connection to the daemon of a pool.
 * @param verb what the operator called, shown by `status` to others: "check"
 * @throws OperatingError ENOENT no such pool; EBUSY a process owns it that cannot be reached; and what `work` throws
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
      throw new OperatingError('ECONNRESET', `the daemon of pool "${name}" ended at once`, { hint: 'Its log says why.' });
    try {
      const result = await work(client, { unmounted: true });
      ({ stays } = (await client.request({ verb: 'release' })) as { stays: boolean });
      return result;
    } finally {
      client.close();
    }
  } finally {
    // Without the channel the daemon knows that we need it no more.
    launched.disconnect();
    await (stays ? Promise.race([launched.ended, systemClock.sleep(LINGER_MS)]) : launched.ended);
    launched.unref();
  }
}

/**
 * Others may open the pool at the same moment, or keep it from being changed: they are waited for, for a while.
 * @throws OperatingError EBUSY: they stay
 */
async function joinOrLaunch(
  { folders, output }: Context,
  definition: PoolDefinition,
  verb: string,
  { quiet = false, showsProgress = true }: WithPoolOptions,
): Promise<Joined | Launched> {
  const progress = (text: string): void => {
    if (showsProgress) output.note(text);
  };
  const launch = { folders, pool: definition.name, mountpoint: undefined, work: verb, mountOptions: quiet ? 'ro' : '', foreground: false };
  let sayMs = systemClock.monotonicMs() + SILENT_MS;
  for (let endMs = Infinity; ; await systemClock.sleep(REFUSED_LOOK_MS))
    try {
      const joined = await join(folders, definition, quiet);
      if (joined !== undefined) return joined;
      await refuseMountedPool(folders, definition);
      // Loaded here: who finds a daemon needs none of it.
      const { withOpeningLock } = await import('../../daemon/client/opening-lock.js');
      const opened = await withOpeningLock(folders, definition.name, async () => {
        const justOpened = await join(folders, definition, quiet);
        if (justOpened !== undefined) return justOpened;
        // Another daemon would only find out the same.
        if (endMs < Infinity) await refuseOpenPool(definition);
        return launchDaemon({ ...launch, progress });
      });
      if (opened !== undefined) return opened;
      if (systemClock.monotonicMs() < sayMs) continue;
      output.note('Another command is opening the pool: waiting…');
      sayMs = Infinity;
    } catch (error) {
      if (!isErrno(error, 'EBUSY') || systemClock.monotonicMs() > endMs) throw error;
      if (endMs < Infinity) continue;
      // It counts from the first refusal: on a busy machine our own start alone may take longer.
      endMs = systemClock.monotonicMs() + REFUSED_LIMIT_MS;
      output.note(`${asOperatingError(error).message}: waiting…`);
    }
}

/**
 * Connects to the daemon that has the pool open, which stays for us.
 * @param quiet nothing shall be changed
 * @returns undefined: there is none, it is about to end, or it lets nobody change anything
 */
async function join(folders: Folders, pool: PoolDefinition, quiet: boolean): Promise<Joined | undefined> {
  const client = await reachDaemon(folders, pool);
  if (client === undefined) return undefined;
  try {
    // One of an earlier version does not say what it is open for.
    const { step, opened_for: openedFor = 'mount' } = (await client.request({ verb: 'stop-progress' })) as Partial<StopProgress>;
    if (step !== 'closing' && (quiet || openedFor !== 'reading')) return { client, unmounted: openedFor !== 'mount' };
  } catch (error) {
    if (!isErrno(error, 'ECONNRESET')) throw error;
  }
  client.close();
  return undefined;
}
