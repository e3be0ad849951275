/**
 * The lines of the audit log and the names of their files. docs/reference/audit.md describes the fields, whose names
 * are stable.
 */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Time } from '../../../base/async/clock.js';
import { printableJson } from '../../../base/printable.js';

/**
 * The kinds of lines. Each kind has its own files and its own budget. `untrusted` are the requests that were anonymous,
 * denied or throttled.
 */
export const KINDS = ['admin', 'authenticated', 'untrusted'] as const;
export type AuditLineKind = (typeof KINDS)[number];

/**
 * How a request or an action has ended. `aborted`: the client did not get the complete answer. `started`: a later line
 * with the same request id has the outcome.
 */
export type AuditResult = 'ok' | 'denied' | 'throttled' | 'failed' | 'aborted' | 'started';

/**
 * One line of the audit log, which records an S3 request or an administrative action. A field that is undefined is left
 * out.
 */
export interface AuditLine {
  /**
   * As in 2031-05-17T14:30:00.000Z. It is the first field, so that a search can compare it without parsing the line.
   */
  readonly time: string;
  readonly kind: AuditLineKind;
  readonly request_id?: string | undefined;
  readonly address?: string | undefined;
  readonly user?: string | undefined;
  readonly uid?: number | undefined;
  readonly sudo_user?: string | undefined;
  readonly pid?: number | undefined;
  readonly access_key?: string | undefined;
  readonly claimed_key?: string | undefined;
  /** The user of that key. */
  readonly claimed_user?: string | undefined;
  readonly session_key?: string | undefined;
  readonly role?: string | undefined;
  readonly session?: string | undefined;
  readonly method?: string | undefined;
  readonly operation?: string | undefined;
  readonly bucket?: string | undefined;
  readonly key?: string | undefined;
  readonly version?: string | undefined;
  readonly source?: string | undefined;
  readonly result: AuditResult;
  readonly status?: number | undefined;
  readonly error?: string | undefined;
  readonly reason?: string | undefined;
  readonly bytes_in?: number | undefined;
  readonly bytes_out?: number | undefined;
  readonly duration_ms?: number | undefined;
  readonly user_agent?: string | undefined;
  readonly details?: unknown;
  readonly deletions?: readonly unknown[];
  /** The line holds more of the `deletions` of the line before. */
  readonly continued?: true | undefined;
  readonly dropped?: number;
  /** A search sets this on an unencrypted line of an encrypted pool. */
  readonly unauthenticated?: true;
}

/** The operation of the line that counts dropped lines. */
export const LINES_DROPPED = 'lines-dropped';

/** Returns a line as it is stored. Control characters are escaped, so that the files are safe to show with cat(1). */
export function lineText(line: AuditLine): string {
  return `${printableJson(JSON.stringify(line))}\n`;
}

let lastMs = NaN;
let lastText = '';

/**
 * Returns a time in ISO 8601. The last result is cached, because formatting a date costs as much as the rest of a line,
 * and many lines in a row have the same time.
 */
export function timeText({ seconds, nanoseconds }: Time): string {
  const ms = seconds * 1000 + Math.floor(nanoseconds / 1e6);
  if (ms !== lastMs) {
    lastMs = ms;
    lastText = new Date(ms).toISOString();
  }
  return lastText;
}

/** Shortens a text that is too long, and marks the cut. An empty text becomes undefined. */
export function bounded(text: string | undefined, lengthMax: number): string | undefined {
  if (text === undefined || text === '') return undefined;
  // Half of a surrogate pair would make some JSON parsers reject the line.
  return text.length <= lengthMax ? text : `${text.slice(0, lengthMax).replace(/[\ud800-\udbff]$/, '')}…`;
}

export const AUDIT_FILE_NAME = new RegExp(`^(${KINDS.join('|')})-(\\d{8,15})\\.jsonl$`);

/**
 * Returns the path of one file of the audit log. Files are numbered from 1 and never renamed, so several processes can
 * write and read them without a lock.
 */
export function filePath(folder: string, kind: AuditLineKind, file: number): string {
  return join(folder, `${kind}-${String(file).padStart(8, '0')}.jsonl`);
}

/** Returns the numbers of a kind's files, oldest first. @throws the errors of readdir(3) as Node throws them */
export async function listFiles(folder: string, kind: AuditLineKind): Promise<number[]> {
  const matches = (await readdir(folder, { withFileTypes: true })).map((entry) =>
    entry.isFile() ? AUDIT_FILE_NAME.exec(entry.name) : null,
  );
  return matches.flatMap((match) => (match?.[1] === kind ? [Number(match[2])] : [])).sort((a, b) => a - b);
}
