/** Moves the changes of a transfer from its sending end to its receiving end, and limits the rate of a transfer. */
import type { Clock } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import type { IncomingTransfer, OutgoingTransfer } from '../../../engine/namespace/api/mirrors.js';
import { type Change, isContent } from '../../../engine/namespace/api/tree-changes.js';
import { ignoreOptionalStep } from '../../../base/expected-errors.js';

/** Measuring reads all metadata a second time, so a transfer that ends within this time goes without an estimate. */
const MEASURE_AFTER_MS = 1000;
/** After a pause, a transfer may make up for this much of the time that it has not used. */
const BURST_MS = 200;

export type TransferPhase = 'connecting' | 'sending' | 'receiving' | 'publishing' | 'expiring' | 'checking';

/** A number of structure changes, and of bytes of data. */
export interface TransferAmount {
  readonly count: number;
  readonly bytes: number;
}

/** Is told how a transfer advances. */
export interface Gauge {
  begin(step: TransferPhase): void;
  expect(total: TransferAmount): void;
  advance(done: TransferAmount): void;
  /** Takes the place of `expect` and `advance`, with a number from 0 to 1. */
  reach(fraction: number): void;
}

/** The means to observe and cancel a transfer. */
export interface Watch {
  readonly clock: Pick<Clock, 'after'>;
  readonly gauge: Gauge;
  /** Ends the transfer with its reason, which is an OperatingError. */
  readonly signal: AbortSignal;
  /** Takes the place of MEASURE_AFTER_MS. */
  readonly measureAfterMs?: number | undefined;
}

function amountOf(changes: readonly Change[]): TransferAmount {
  let count = 0;
  let bytes = 0;
  for (const change of changes) {
    if (!isContent(change)) count++;
    else if (change.kind === 'data') bytes += change.bytes;
  }
  return { count, bytes };
}

/** Gives each batch to `take`, and measures the whole transfer meanwhile. */
export async function readChanges(
  outgoing: OutgoingTransfer,
  {
    position: from,
    copiesData,
    takesShares,
  }: Pick<IncomingTransfer<unknown>, 'position' | 'copiesData' | 'takesShares'>,
  { clock, gauge, signal, measureAfterMs = MEASURE_AFTER_MS }: Watch,
  take: (changes: readonly Change[]) => Promise<void> | void,
): Promise<void> {
  const ended = new AbortController();
  let measuring: Promise<void> | undefined;
  const cancel = clock.after(measureAfterMs, () => {
    measuring = outgoing
      .measure(ended.signal, from, takesShares)
      .then(({ count, bytes }) => gauge.expect({ count: count - from.count, bytes }), ignoreOptionalStep);
  });
  try {
    for await (const changes of outgoing.changes(from, copiesData, takesShares)) {
      signal.throwIfAborted();
      await take(changes);
      gauge.advance(amountOf(changes));
    }
  } finally {
    cancel();
    ended.abort(cancelled('the transfer has ended'));
    await measuring;
  }
}

/** Completes a transfer, or leaves it ready to be resumed. It closes `incoming` in either case. */
export async function pump<Result>(
  outgoing: OutgoingTransfer,
  incoming: IncomingTransfer<Result>,
  step: TransferPhase,
  watch: Watch,
): Promise<Result> {
  const { gauge, signal } = watch;
  try {
    gauge.begin(step);
    await readChanges(outgoing, incoming, watch, (changes) => incoming.add(changes));
    signal.throwIfAborted();
    gauge.begin('publishing');
    return await incoming.finish((fraction) => gauge.reach(fraction));
  } finally {
    await incoming.close();
  }
}

/** Returns the error with which a transfer is cancelled. */
export const cancelled = (why: string): OperatingError => new OperatingError('ECANCELED', why);

/** Resolves when it is time to transfer this many bytes. */
export type Throttle = (bytes: number) => Promise<void>;

/** Returns a rate limiter. The throttle rejects when `signal` aborts. Several callers share the rate. */
export function createThrottle(bytesPerSecond: number, clock: Clock, signal: AbortSignal): Throttle {
  let freeMs = clock.monotonicMs();
  return async (bytes) => {
    freeMs = Math.max(freeMs, clock.monotonicMs() - BURST_MS) + (bytes * 1000) / bytesPerSecond;
    const dueMs = freeMs;
    while (!signal.aborted && clock.monotonicMs() < dueMs) {
      await clock.sleep(Math.min(BURST_MS, dueMs - clock.monotonicMs()));
    }
    signal.throwIfAborted();
  };
}
