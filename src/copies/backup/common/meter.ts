/** Measures how far the present step of a transfer has come, and estimates the time that is left. */
import type { Clock } from '../../../base/async/clock.js';
import type { OperatingError } from '../../../base/errors.js';
import { KiB } from '../../../base/limits.js';
import { JobCounters } from '../../../engine/durability/jobs/progress.js';
import type { TransferAmount, Gauge, TransferPhase } from '../transfer/pump.js';
import type { TransferProgress } from './backup-report.js';

/** A change takes about as long as this much data, so that a tree of small files gets a useful estimate too. */
const CHANGE_WEIGHT = 8 * KiB;
/** A step that reports only a fraction counts this many units. */
const WHOLE = 1e9;

const weightOf = ({ count, bytes }: TransferAmount): number => bytes + count * CHANGE_WEIGHT;

export class TransferMeter implements Gauge {
  /** While a command waits for another run, it shows the progress of that one. */
  follows: TransferMeter | undefined;
  /** The changes to files and names that all steps so far have transferred. */
  changes = 0;
  #step: TransferPhase = 'connecting';
  #progress: JobCounters;
  #isMirror = false;
  #doneBytes = 0;
  #totalBytes: number | null = null;
  #retrying: string | null = null;

  constructor(private readonly clock: Clock) {
    this.#progress = new JobCounters(clock);
  }

  /** Shows why the transfer waits, until it moves again. */
  readonly onRetry = ({ message }: OperatingError): void => {
    this.#retrying = message;
  };

  begin(step: TransferPhase): void {
    this.#retrying = null;
    if (step === 'sending' || step === 'receiving' || step === 'checking') {
      this.#doneBytes = 0;
      this.#totalBytes = null;
    }
    this.#step = step;
    this.#progress = new JobCounters(this.clock);
    this.#isMirror = false;
  }

  expect(total: TransferAmount): void {
    this.#totalBytes = total.bytes;
    this.#progress.totalBytes = weightOf(total);
  }

  advance(done: TransferAmount): void {
    this.#retrying = null;
    this.changes += done.count;
    if (this.#isMirror) return;
    this.#doneBytes += done.bytes;
    this.#progress.advance(weightOf(done));
  }

  reach(fraction: number): void {
    this.#retrying = null;
    this.#progress.totalBytes = WHOLE;
    this.#progress.advance(fraction * WHOLE - this.#progress.doneBytes);
  }

  /** Takes over the counts of a step that is measured elsewhere. `advance` then adds nothing. */
  mirror({
    done_bytes: done,
    total_bytes: total,
    fraction,
  }: Pick<TransferProgress, 'done_bytes' | 'total_bytes' | 'fraction'>): void {
    if (this.#step === 'connecting' || (this.#step === 'publishing' && total !== null)) return;
    this.#isMirror = true;
    if (this.#step !== 'publishing') {
      this.#doneBytes = done;
      this.#totalBytes = total;
    }
    if (fraction !== null) this.reach(Math.max(0, Math.min(1, fraction)));
  }

  report(): TransferProgress {
    if (this.follows !== undefined) return this.follows.report();
    const { doneBytes: done, totalBytes: total, secondsLeft } = this.#progress;
    const fraction = total === 0 ? null : Math.min(1, done / total);
    return {
      step: this.#step,
      done_bytes: this.#doneBytes,
      total_bytes: this.#totalBytes,
      fraction,
      seconds_left: secondsLeft,
      ...(this.#retrying !== null && { retrying: this.#retrying }),
    };
  }
}
