/** Follows a transfer in the daemon: it shows its progress, and connects it to the command's standard streams. */
import type { Buffer } from 'node:buffer';
import type { Readable, Writable } from 'node:stream';
import type { TransferOutcome } from '../../../admin/backups/transfer-task.js';
import { CONTROL_LINE_BYTES_MAX } from '../../../admin/limits.js';
import type { DaemonClient } from '../../../admin/operations.js';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatBytes } from '../../../base/values/size.js';
import { JobCounters } from '../../../engine/durability/jobs/progress.js';
import type { TransferProgress } from '../../../copies/backup/common/backup-report.js';
import type { IncompleteReport } from '../../../copies/backup/common/results.js';
import { BytePipe, writeToStream } from '../../../copies/backup/transfer/byte-pipe.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output } from '../../shared/output.js';
import { present } from '../../shared/values.js';

/** While the input is silent, the command asks the daemon at this interval whether it has output. */
const IDLE_MS = 20;

type Show = (progress: TransferProgress) => void;

export function progressBar(output: Output): Show {
  const rate = new JobCounters(systemClock);
  let cause: string | undefined;
  return ({ step, done_bytes: done, total_bytes: total, fraction, seconds_left: secondsLeft, retrying }) => {
    if (retrying !== undefined && cause === undefined) output.warning(`${retrying}; trying again for some minutes.`);
    cause = retrying;
    // The average would take long to forget the time before the first bytes, or between two batches.
    if (done < rate.doneBytes || rate.doneBytes === 0) rate.restart(done, 0);
    else if (done > rate.doneBytes) rate.advance(done - rate.doneBytes);
    const moves = step === 'sending' || step === 'receiving' || step === 'checking';
    const amount = formatBytes(done) + (total === null ? '' : ` of ${formatBytes(total)}`);
    const details = present(
      moves && amount,
      moves && rate.ratePerSecond > 0 && `${formatBytes(Math.round(rate.ratePerSecond))}/s`,
    );
    output.progress(step, { fraction: fraction ?? undefined, secondsLeft, details });
  };
}

/** Waits for the transfer that the last request has begun. @throws its error */
export async function awaitTransferOutcome(client: DaemonClient, show?: Show): Promise<TransferOutcome> {
  for (;;) {
    const { progress, outcome } = await client.request({ verb: 'backup-more', incomplete: true });
    if (outcome !== null) return outcome;
    show?.(progress);
  }
}

/** Returns the lines that list the files which a transfer has not carried whole. */
export function incompleteLines({ count, paths }: IncompleteReport): string[] {
  const lines = paths.map((path) => `  ${path}`);
  if (count > paths.length) lines.push(`  and ${count - paths.length} more`);
  return lines;
}

/** Names the files that a transfer has not carried whole, and sets the exit code. */
export function reportIncomplete(output: Output, incomplete: IncompleteReport | undefined, remedy: string): void {
  if (incomplete === undefined) return;
  output.warning(`the copy is incomplete, because ${plural(incomplete.count, 'file')} could not be read whole:`);
  for (const line of [...incompleteLines(incomplete), remedy]) output.note(line);
  process.exitCode = exitCodes.incomplete.code;
}

function untilChange(pipe: BytePipe): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      clearTimeout(timer);
      stop();
      resolve();
    };
    const timer = setTimeout(done, IDLE_MS);
    const stop = pipe.watch(done);
  });
}

/** Works like `awaitTransferOutcome`, and carries the transfer's bytes. */
export async function exchange(
  client: DaemonClient,
  { from, to }: { readonly from?: Readable; readonly to?: Writable },
  show?: Show,
): Promise<TransferOutcome> {
  const input = new BytePipe();
  let unreadable: OperatingError | undefined;
  if (from === undefined) {
    input.end();
  } else {
    void input.fill(from).then((failure) => {
      unreadable = failure;
      input.end();
    });
  }
  try {
    let hasRoom = true;
    let written: Promise<unknown> = Promise.resolve();
    for (;;) {
      const pieces: Buffer[] = hasRoom ? input.take(CONTROL_LINE_BYTES_MAX) : [];
      const data = pieces.length > 0 ? pieces : undefined;
      const answer = await client.request({ verb: 'stream-exchange', data, ends: input.isDone, waits: input.isDone });
      // The next piece is fetched while this one is written.
      const failure = await written;
      if (failure instanceof OperatingError) {
        const cause = failure.code === 'EPIPE' ? 'its reader has exited' : failure.message;
        throw new OperatingError(failure.code, `the stream cannot be written: ${cause}`);
      }
      if (answer.ended && answer.data === undefined) break;
      if (answer.data !== undefined && to !== undefined) {
        written = writeToStream(to, answer.data).catch((thrown: unknown) => asOperatingError(thrown));
      }
      show?.(answer.progress);
      hasRoom = answer.has_room;
      if (hasRoom && answer.data === undefined && input.bytes === 0 && !input.isDone) await untilChange(input);
    }
    return await awaitTransferOutcome(client).catch((thrown: unknown) => {
      const { hint } = asOperatingError(thrown);
      throw unreadable === undefined
        ? thrown
        : new OperatingError(unreadable.code, `the input cannot be read: ${unreadable.message}`, { hint });
    });
  } finally {
    from?.destroy();
  }
}
