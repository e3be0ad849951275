/** Shows the progress of long work on standard error: as a bar on a terminal, and otherwise as an occasional line. */
import { SingleBar } from 'cli-progress';
import stringWidth from 'fast-string-width';
import { systemClock } from '../../base/async/clock.js';
import { printable } from '../../base/printable.js';
import { formatDuration } from '../../base/values/duration.js';
import { terminalColumns, splitToWidth, type TextSink } from './terminal.js';
import { present } from './values.js';

/** Work that ends within this time needs no progress line. */
const FIRST_LINE_MS = 2000;
const LINE_INTERVAL_MS = 10_000;
const BAR_COLUMNS = 16;

export interface ProgressBarState {
  /** What is being done, in a word or two. */
  readonly label: string;
  /** The state, unless the work is running. */
  readonly state?: string | undefined;
  /** From 0 to 1, or undefined if the total is unknown. */
  readonly fraction?: number | undefined;
  readonly secondsLeft?: number | null;
  /** Amounts and rates, the most important first. */
  readonly details?: readonly string[];
  readonly message?: string | null;
}

function percentText(fraction: number): string {
  // Rounding down keeps unfinished work from showing 100 %.
  if (fraction < 0.1) {
    const tenths = Math.floor(fraction * 1000);
    return `${(tenths / 10).toFixed(1)} %`;
  }
  return `${Math.floor(fraction * 100 + 1e-9)} %`;
}

function joined(parts: readonly string[], message: string | null | undefined): string {
  return [parts.join(', '), message ?? ''].filter((text) => text !== '').join(': ');
}

/** Describes progress in one line, as in "42 %, 3 min 5 s left, 1.2 GiB of 3.0 GiB, 180 MiB/s: disk 2". */
export function describeProgress(progress: ProgressBarState): string {
  return joined(partsOf(progress), progress.message);
}

/**
 * Returns a bar that leaves the last column free, so that the terminal does not wrap. What does not fit is dropped from
 * the end.
 */
export function barLine(progress: ProgressBarState, columns: number): string {
  const filled = Math.floor((progress.fraction ?? 0) * BAR_COLUMNS);
  const bar = progress.fraction === undefined ? '' : ` ${'█'.repeat(filled)}${'░'.repeat(BAR_COLUMNS - filled)}`;
  const line = (parts: readonly string[], message?: string | null): string =>
    printable(`${progress.label}${bar} ${joined(parts, message)}`);
  const parts = partsOf(progress);
  while (parts.length > 1 && stringWidth(line(parts)) >= columns) parts.pop();
  const full = line(parts, progress.message);
  if (stringWidth(full) < columns) return full;

  const hasRoomForMessage = stringWidth(line(parts, 'some…')) < columns;
  if (!hasRoomForMessage) return splitToWidth(line(parts), columns - 1)[0] ?? '';
  const [beginning = ''] = splitToWidth(full, columns - 2);
  return `${beginning}…`;
}

export interface ProgressView {
  show(progress: ProgressBarState): void;
  /** Removes the bar, so that other text can be printed. `show` may be called again afterwards. */
  end(): void;
}

export function progressView(sink: TextSink): ProgressView {
  return sink === process.stderr && sink.isTTY === true && process.env.TERM !== 'dumb' ? barView() : lineView(sink);
}

function barView(): ProgressView {
  // The cursor stays visible and line wrapping stays on, because Ctrl-C would leave the terminal without them.
  const bar = new SingleBar({
    format: (_options, _state, { progress }: { progress: ProgressBarState }) =>
      barLine(progress, terminalColumns(process.stderr, process.env)),
    stream: process.stderr,
    hideCursor: false,
    linewrap: true,
    clearOnComplete: true,
  });
  let started = false;
  return {
    show(progress) {
      if (started) bar.update({ progress });
      else bar.start(1, 0, { progress });
      started = true;
    },
    end() {
      bar.stop();
      started = false;
    },
  };
}

function lineView(sink: TextSink): ProgressView {
  let nextMs = systemClock.monotonicMs() + FIRST_LINE_MS;
  return {
    show(progress) {
      if (systemClock.monotonicMs() < nextMs) return;
      nextMs = systemClock.monotonicMs() + LINE_INTERVAL_MS;
      const line = joined([progress.label], describeProgress(progress));
      sink.write(`${printable(line)}\n`);
    },
    end: () => undefined,
  };
}

function partsOf({ state, fraction, secondsLeft, details = [] }: ProgressBarState): string[] {
  return present(
    state,
    fraction !== undefined && percentText(fraction),
    typeof secondsLeft === 'number' && `${formatDuration(secondsLeft)} left`,
    ...details,
  );
}

/** Calls `tick` at intervals until `work` has ended. */
export function ticking<T>(intervalMs: number, work: Promise<T>, tick: () => unknown): Promise<T> {
  const timer = setInterval(tick, intervalMs);
  return work.finally(() => clearInterval(timer));
}
