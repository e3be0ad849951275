/**
 * Writes log lines to standard error: as JSON for a log file or a terminal, and as text with a priority for the systemd
 * journal.
 */
import { Buffer } from 'node:buffer';
import { closeSync, fstatSync, ftruncateSync, openSync, readSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { stat } from 'node:fs/promises';
import pino from 'pino';
import { systemClock } from '../../base/async/clock.js';
import { crashOnBug } from '../../base/errors.js';
import { KiB, MiB } from '../../base/limits.js';
import type { Log } from '../../base/log.js';
import { printable, printableJson } from '../../base/printable.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** The shortest interval between identical messages. A failing disk can fail thousands of times a second. */
const REPEAT_MS = 1000;
/** How many different messages are tracked for repeats. */
const REMEMBERED_MAX = 256;

/**
 * Wraps a log so that repeats of a message are dropped. The next line that is written counts them in `leftOut`.
 * @param nowMs a monotonic clock
 */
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

/**
 * If the log's disk is full, this much output is kept for a later write and the rest is dropped. The daemon keeps
 * working.
 */
const LATE_BYTES_MAX = 64 * KiB;

function toStandardError(): pino.DestinationStream {
  const stream = pino.destination({ fd: 2, sync: true, maxLength: LATE_BYTES_MAX });
  stream.on('error', () => undefined);
  return stream;
}

/** The priorities of syslog(3), as the line prefixes of sd-daemon(3). */
const PRIORITIES = { error: '<3>', warn: '<4>', info: '<6>' } as const;

/**
 * Formats a line for the systemd journal, which adds the time and the process: the message, then its details as JSON.
 */
export function journalLine(
  level: keyof typeof PRIORITIES,
  message: string,
  detail: Readonly<Record<string, unknown>> = {},
): string {
  const hasDetail = Object.values(detail).some((value) => value !== undefined);
  // A line feed would start a new entry without a priority. The JSON contains none.
  return `${PRIORITIES[level]}${printable(message.replaceAll('\n', ' '))}${hasDetail ? ` ${printableJson(JSON.stringify(detail))}` : ''}\n`;
}

/**
 * Returns whether standard error goes to the systemd journal. $JOURNAL_STREAM is the device:inode of the journal's
 * stream.
 */
async function isJournal(env: NodeJS.ProcessEnv): Promise<boolean> {
  if (env.JOURNAL_STREAM === undefined) return false;
  const found = await stat('/proc/self/fd/2').catch(ignoreAsUnknown);
  return found !== undefined && env.JOURNAL_STREAM === `${found.dev}:${found.ino}`;
}

/** A longer log file is rotated to NAME.log.1. */
const LOG_BYTES_MAX = 8 * MiB;
/** The file's size is checked at the first line, and then after each run of this many lines. */
const LINES_PER_SIZE_CHECK = 256;

/**
 * Reads a bounded tail of the log. An earlier version may have let it outgrow the free space, and the copy blocks the
 * event loop.
 */
function lastBytes(path: string, size: number): Buffer {
  const file = openSync(path, 'r');
  try {
    const bytes = Buffer.alloc(Math.min(size, 2 * LOG_BYTES_MAX));
    return bytes.subarray(0, readSync(file, bytes, 0, bytes.length, size - bytes.length));
  } finally {
    closeSync(file);
  }
}

/**
 * Rotates the log file if standard error goes to it. It is copied and truncated, not renamed, because the keeper has it
 * open too.
 */
function rotateIfLarge(path: string): void {
  try {
    const written = fstatSync(2);
    const found = statSync(path);
    if (written.dev !== found.dev || written.ino !== found.ino || found.size <= LOG_BYTES_MAX) return;
    rmSync(`${path}.1`, { force: true });
    writeFileSync(`${path}.1`, lastBytes(path, found.size), { mode: 0o600, flag: 'wx' });
    ftruncateSync(2);
  } catch (thrown) {
    crashOnBug(thrown);
    // The next check tries again.
  }
}

/**
 * Creates the daemon's log. Lines are written synchronously, because the last lines before a crash matter most.
 * @param pool is included in each JSON line
 * @param path the daemon's log file, if it has one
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
    {
      hooks: { streamWrite: printableJson },
      base: { pool, pid: process.pid },
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
    },
    toStandardError(),
  );
  let lines = 0;
  return (level, message, detail = {}) => {
    logger[level](detail, message);
    const isCheckDue = lines % LINES_PER_SIZE_CHECK === 0;
    lines++;
    if (path !== undefined && isCheckDue) rotateIfLarge(path);
  };
}
