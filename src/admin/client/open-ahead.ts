/**
 * Lets a daemon that will mount or serve a pool go ahead of commands. A monitoring script, for example, may open the
 * closed pool at any moment, and must not make the start fail.
 *
 * The daemon takes the opening lock, so that no further command opens the pool or joins the daemon of another. It then
 * waits for the commands that are running. It releases the lock between its turns, because one of those commands may
 * be waiting for a later one.
 */
import { systemClock } from '../../base/async/clock.js';
import { crashOnBug } from '../../base/errors.js';
import type { Folders } from '../../pool/config/folders.js';
import type { PoolDefinition } from '../../pool/config/pool-definition.js';
import { withOpeningLock } from './opening-lock.js';
import { OpenForCommandError, openWhenFree } from './pool-status.js';

/** How long the daemon keeps the lock while it waits. Commands that only read or change a setting end sooner. */
const TURN_MS = 20_000;
const POLL_MS = 100;
/** The pause between two turns. A command that waits for the lock tries it several times within it. */
const PAUSE_MS = 1000;

export interface OpenAheadOptions {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  /** Whether the daemon waits for as long as commands run. Otherwise it gives up after one turn. */
  readonly isPatient: boolean;
  readonly progress: (text: string) => void;
}

type Outcome<T> = { readonly opened: T } | OpenForCommandError;

async function takeTurn<T>(options: OpenAheadOptions, open: () => Promise<T>): Promise<Outcome<T>> {
  const { folders, definition, progress } = options;
  const endMs = systemClock.monotonicMs() + TURN_MS;
  for (;;) {
    try {
      return { opened: await openWhenFree(folders, definition, true, open) };
    } catch (error) {
      if (!(error instanceof OpenForCommandError)) throw error;
      if (systemClock.monotonicMs() > endMs) return error;
      progress(`${error.message}: waiting…`);
    }
    await systemClock.sleep(POLL_MS);
  }
}

/** The lock only orders the contenders. A holder that hangs, or a full run directory, must not prevent the start. */
async function underLock<T>({ folders, definition }: OpenAheadOptions, turn: () => Promise<T>): Promise<T> {
  const state = { hasBegun: false };
  const begin = (): Promise<T> => {
    state.hasBegun = true;
    return turn();
  };
  const endMs = systemClock.monotonicMs() + TURN_MS;
  try {
    while (systemClock.monotonicMs() < endMs) {
      const outcome = await withOpeningLock(folders, definition.name, begin);
      if (outcome !== undefined) return outcome;
      await systemClock.sleep(POLL_MS);
    }
  } catch (thrown) {
    if (state.hasBegun) throw thrown;
    crashOnBug(thrown);
  }
  return turn();
}

/**
 * Calls `open` when it is the daemon's turn to open the pool.
 * @throws OperatingError EBUSY if the pool is mounted or served, or stays in use; and whatever `open` throws
 */
export async function openAheadOfCommands<T>(options: OpenAheadOptions, open: () => Promise<T>): Promise<T> {
  for (;;) {
    const outcome = await underLock(options, () => takeTurn(options, open));
    if ('opened' in outcome) return outcome.opened;
    if (!options.isPatient) throw outcome;
    await systemClock.sleep(PAUSE_MS);
  }
}
