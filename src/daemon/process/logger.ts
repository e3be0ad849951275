/** Log lines on standard error: one JSON object each for the daemon's log file or a terminal, words with a priority for the system's journal. */
import { Buffer } from 'node:buffer';
import { closeSync, fstatSync, ftruncateSync, openSync, readSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import pino from 'pino';
import { systemClock } from '../../base/async/clock.js';
import { crashOnBug, ignoreFailure } from '../../base/errors.js';
import { KiB, MiB } from '../../base/limits.js';
import type { Log } from '../../base/log.js';

/** The same message is written at most so often; the next line says how many were left out. A failing disk fails thousands of times a second. */
const REPEAT_MS = 1000;
/** Messages that are remembered for that. */
const REMEMBERED_MAX = 256;

/** Wraps a log so that a message that comes again and again is written once in a while. @param nowMs monotonic */
export function withoutRepeats(log: Log, nowMs: () => number): Log {
  const seen = new Map<string, { writtenMs: number; left: number }>();
  return (level, message, detail) => {
    const last = seen.get(message);
    const now = nowMs();
    if (last !== undefined && now - last.writtenMs < REPEAT_MS) {
      last.left++;
      return;
    }
    seen.delete(message);
    seen.set(message, { writtenMs: now, left: 0 });
    for (const oldest of seen.keys()) {
      if (seen.size <= REMEMBERED_MAX) break;
      seen.delete(oldest);
    }
    log(level, message, last === undefined || last.left === 0 ? detail : { ...detail, leftOut: last.left });
  };
}

/** What cannot be written, since the log file's disk is full, comes with a later line, or never: nobody stops working for that. */
const LATE_BYTES_MAX = 64 * KiB;

function toStandardError(): pino.DestinationStream {
  const stream = pino.destination({ fd: 2, sync: true, maxLength: LATE_BYTES_MAX });
  stream.on('error', () => undefined);
  return stream;
}

/** syslog(3)'s priorities, as sd-daemon(3) has them at the beginning of a line. */
const PRIORITIES = { error: '<3>', warn: '<4>', info: '<6>' } as const;

/** A line for the journal, which adds time and process by itself: the message, and what belongs to it as JSON. */
export function journalLine(level: keyof typeof PRIORITIES, message: string, detail: Readonly<Record<string, unknown>> = {}): string {
  const said = Object.values(detail).some((value) => value !== undefined);
  // A line feed would begin an entry of its own, without a priority; JSON has none.
  return `${PRIORITIES[level]}${message.replaceAll('\n', ' ')}${said ? ` ${JSON.stringify(detail)}` : ''}\n`;
}

/** Does standard error lead into the journal? $JOURNAL_STREAM is device:inode of the stream that the service manager made. */
async function isJournal(env: NodeJS.ProcessEnv): Promise<boolean> {
  if (env.JOURNAL_STREAM === undefined) return false;
  const found = await stat('/proc/self/fd/2').catch(ignoreFailure);
  return found !== undefined && env.JOURNAL_STREAM === `${found.dev}:${found.ino}`;
}

/** A log file longer than this is put aside (as .1). */
const LOG_BYTES_MAX = 8 * MiB;
/** Its length is looked at with the first line, and each time that so many more were written. */
const LINES_A_LOOK = 256;

/** As much as a log file holds: one that an earlier version let grow may be larger than what is free, and everybody waits meanwhile. */
function lastBytes(path: string, size: number): Buffer {
  const file = openSync(path, 'r');
  try {
    const bytes = Buffer.alloc(Math.min(size, 2 * LOG_BYTES_MAX));
    return bytes.subarray(0, readSync(file, bytes, 0, bytes.length, size - bytes.length));
  } finally {
    closeSync(file);
  }
}

/** Puts aside what is in the log file if standard error leads there. It is copied and cut, since whoever starts the next daemon has it open, too. */
function keepShort(path: string): void {
  try {
    const [written, found] = [fstatSync(2), statSync(path)];
    if (written.dev !== found.dev || written.ino !== found.ino || found.size <= LOG_BYTES_MAX) return;
    rmSync(`${path}.1`, { force: true });
    writeFileSync(`${path}.1`, lastBytes(path, found.size), { mode: 0o600 });
    ftruncateSync(2);
  } catch (thrown) {
    crashOnBug(thrown);
    // It stays as it is until the next look.
  }
}

/**
 * Lines are written at once: the last words of a dying process matter most.
 * @param pool stands in each line
 * @param path the daemon's log file, where it has one
 */
export async function stderrLog(pool: string, path?: string, env: NodeJS.ProcessEnv = process.env): Promise<Log> {
  return withoutRepeats((await isJournal(env)) ? journalLog() : jsonLog(pool, path), () => systemClock.monotonicMs());
}

function journalLog(): Log {
  const stream = toStandardError();
  return (level, message, detail) => {
    stream.write(journalLine(level, message, detail));
  };
}

function jsonLog(pool: string, path: string | undefined): Log {
  const logger = pino(
    { base: { pool, pid: process.pid }, timestamp: pino.stdTimeFunctions.isoTime, formatters: { level: (label) => ({ level: label }) } },
    toStandardError(),
  );
  let lines = 0;
  return (level, message, detail = {}) => {
    logger[level](detail, message);
    if (path !== undefined && lines++ % LINES_A_LOOK === 0) keepShort(path);
  };
}
