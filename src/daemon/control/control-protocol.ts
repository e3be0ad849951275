/**
 * What the command and the daemon of a pool say to each other over the daemon's socket: one JSON object a line, one answer for each request, in
 * order. Also how an operating error travels between processes.
 */
import * as v from 'valibot';
import { OperatingError, type ErrnoName } from '../../base/errors.js';
import { integer } from '../../base/data/schemas.js';
import { settingsSchema } from '../config/settings.js';

/** A request or answer longer than this ends the connection. Status of 256 disks takes about 100 KiB. */
export const CONTROL_LINE_BYTES_MAX = 1024 * 1024;
/** Connections that one daemon serves at a time: commands by hand and a monitor or two. */
export const CONTROL_CONNECTIONS_MAX = 32;

/** Program, options of V8, main module. */
const COMMAND_WORDS_MAX = 64;

const inoSchema = integer(1);
const limitSchema = v.optional(v.nullable(integer(0, Number.MAX_SAFE_INTEGER - 1)));

export const requestSchema = v.variant('verb', [
  /** → StatusReport */
  v.strictObject({ verb: v.literal('status') }),
  /** → { paths }: files, by path below the mount point, whose writers may have unsaved pages in the kernel. */
  v.strictObject({ verb: v.literal('writers') }),
  /** Where an inode's content is. → WhereAnswer: a page from the offset `from` on. */
  v.strictObject({ verb: v.literal('where'), ino: inoSchema, from: integer(0) }),
  /** Commits and makes durable everything that has reached the daemon. → {} */
  v.strictObject({ verb: v.literal('sync') }),
  /** Takes over changed settings. → { pending }: those that wait for the next mount. */
  v.strictObject({ verb: v.literal('settings'), settings: settingsSchema }),
  /** Of a pool that is open without a mount: its starter needs it no more. → { stays }: others are connected; it ends when they are gone. */
  v.strictObject({ verb: v.literal('release') }),
  /** Long-running jobs: scrub, heal, drain and the like. → JobAnswer: how it stands after that. */
  v.strictObject({
    verb: v.literal('job'),
    kind: v.string(),
    action: v.picklist(['start', 'pause', 'resume', 'cancel', 'status']),
    options: v.optional(v.record(v.string(), v.unknown())),
  }),
  /** What the last check found. → { findings, total }: a page of the list from there on. */
  v.strictObject({ verb: v.literal('findings'), list: v.picklist(['found', 'steps', 'repaired', 'left']), from: integer(0) }),
  /** Makes an empty directory one more disk. → DiskAnswer */
  v.strictObject({ verb: v.literal('disk-add'), directory: v.string(), zone: v.nullable(v.string()) }),
  /** Begins (`on`) to move what a disk holds to the others, or ends that. `disk`: its path, number or the beginning of its id. → DiskAnswer */
  v.strictObject({ verb: v.literal('disk-drain'), disk: v.string(), on: v.boolean() }),
  /** A new disk for an old one. → DiskAnswer: the new one */
  v.strictObject({ verb: v.literal('disk-replace'), disk: v.string(), directory: v.string(), force: v.boolean() }),
  /** Takes a disk out for good. → DiskAnswer */
  v.strictObject({ verb: v.literal('disk-remove'), disk: v.string(), force: v.boolean() }),
  /** Limits what is below a directory; null: no limit, not given: as it is. → QuotaAnswer: as quota-show */
  v.strictObject({ verb: v.literal('quota-set'), ino: inoSchema, bytes: limitSchema, inodes: limitSchema }),
  /** Takes a directory's own quota away. → QuotaAnswer: empty */
  v.strictObject({ verb: v.literal('quota-clear'), ino: inoSchema }),
  /** The quotas that something counts in, the innermost first. → QuotaAnswer */
  v.strictObject({ verb: v.literal('quota-show'), ino: inoSchema }),
  /** All quotas, a page of them from there on. → QuotaAnswer */
  v.strictObject({ verb: v.literal('quota-list'), from: integer(0) }),
  /** How far a stop is, while it goes on, over a connection that was there before. → StopProgress */
  v.strictObject({ verb: v.literal('stop-progress') }),
  /** Makes everything durable and becomes another process (`command`, then its own arguments), which goes on with the mount. → { pid } just before */
  v.strictObject({ verb: v.literal('restart'), command: v.pipe(v.array(v.string()), v.minLength(2), v.maxLength(COMMAND_WORDS_MAX)) }),
  /** Unmounts (`lazy`: also when busy), makes everything durable, ends. → {} just before the process exits. */
  v.strictObject({ verb: v.literal('stop'), lazy: v.boolean() }),
]);

/** A stop that is under way, and what is left to be written. */
export interface StopProgress {
  /** serving: no stop was asked for; unmounting: the kernel writes back what it holds; closing: what was written is made durable. */
  readonly step: 'serving' | 'unmounting' | 'closing';
  /** Written by programs, not stored yet. Of what the kernel holds nobody knows. */
  readonly dirty_bytes: number;
  /** Stored, and waiting for a sync. */
  readonly unsynced_bytes: number;
  /** Changes of the index that are not durable. */
  readonly changes: number;
  /** Disks that have not answered for a while, by path. */
  readonly late_disks: readonly string[];
  /** What the pool is open for: its mount, a command without one, or a command that wants nothing changed meanwhile. */
  readonly opened_for: 'mount' | 'command' | 'reading';
}

export type ControlRequest = v.InferOutput<typeof requestSchema>;

export const errorSchema = v.object({
  code: v.string(),
  message: v.string(),
  disk: v.optional(v.string()),
  path: v.optional(v.string()),
  hint: v.optional(v.string()),
});

/** An operating error as it travels. */
export type ErrorMessage = v.InferOutput<typeof errorSchema>;

export const answerSchema = v.union([v.object({ ok: v.unknown() }), v.object({ error: errorSchema })]);

export type ControlAnswer = v.InferOutput<typeof answerSchema>;

export function errorMessage(error: OperatingError): ErrorMessage {
  const { code, message, disk, path, hint } = error;
  return { code, message, ...(disk !== undefined && { disk }), ...(path !== undefined && { path }), ...(hint !== undefined && { hint }) };
}

export function errorFrom(message: ErrorMessage): OperatingError {
  const { code, message: text, ...detail } = message;
  return new OperatingError(code as ErrnoName, text, detail);
}
