/** A repeating timer, for heartbeats and samples. Work that can fail is a task (../tasks/task.ts). */
import { when, type Awaitable } from './awaitable.js';
import { type Cancel, type Clock, repeatingPause } from './clock.js';

/**
 * Runs `round` repeatedly until the returned function is called, which `round` itself may do. Each pause begins when
 * the previous round has ended, so rounds never overlap. `round` must handle its own failures.
 * @param pauseMs a function is asked before each pause
 */
export function repeatEvery(
  clock: Pick<Clock, 'after'>,
  pauseMs: number | (() => number),
  round: () => Awaitable<void>,
): Cancel {
  let cancelled = false;
  let cancelPause: Cancel | undefined;
  const pause = (): void => {
    if (cancelled) return;
    const wantedMs = typeof pauseMs === 'number' ? pauseMs : pauseMs();
    cancelPause = clock.after(repeatingPause(clock, wantedMs), () => {
      if (!cancelled) void when(round(), pause);
    });
  };
  pause();
  return () => {
    cancelled = true;
    cancelPause?.();
  };
}
