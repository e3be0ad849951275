/** The control requests of `ostraka class` and `ostraka disk group`, and the parts of the status that describe storage classes. */
import * as v from 'valibot';
import { integer } from '../../base/data/schemas.js';
import { COMPRESSION_LEVEL_MAX } from '../../base/values/compression.js';

export const classRequestSchemas = [
  /** An omitted value is unchanged, or has its default in a new class. `disks` is a group, or empty for all. → ClassChange */
  v.strictObject({
    verb: v.literal('class-define'),
    name: v.string(),
    code: v.optional(v.string()),
    compression: v.optional(integer(0, COMPRESSION_LEVEL_MAX)),
    disks: v.optional(v.string()),
  }),
  /** → {} */
  v.strictObject({ verb: v.literal('class-remove'), name: v.string() }),
  /** Gives a file or a tree a class. → PathClass */
  v.strictObject({ verb: v.literal('class-set'), ino: integer(1), name: v.string() }),
  /** → PathClass */
  v.strictObject({ verb: v.literal('class-show'), ino: integer(1) }),
  /** Begins a search of the whole pool for data that does not match its class. → {} */
  v.strictObject({ verb: v.literal('class-search') }),
  /** Puts disks into a group, or with an empty name into none. → GroupChange */
  v.strictObject({ verb: v.literal('class-group'), group: v.string(), disks: v.array(v.string()) }),
] as const;

export type ClassRequest = v.InferOutput<(typeof classRequestSchemas)[number]>;

export interface ClassDescription {
  readonly name: string;
  /** K+M */
  readonly code: string;
  /** off, or zstd:LEVEL */
  readonly compression: string;
  /** The group of disks that holds its data, or null for all disks. */
  readonly group: string | null;
}

export interface ClassChange extends ClassDescription {
  readonly created: boolean;
  /** Whether a conversion is under way or waiting. */
  readonly converting: boolean;
  readonly warnings: readonly string[];
}

export interface GroupChange {
  readonly group: string | null;
  readonly disks: readonly number[];
  readonly converting: boolean;
}

export interface PathClass {
  readonly class: ClassDescription;
  /** For a file: whether it awaits conversion. For a directory: whether anything in the pool does. */
  readonly converting: boolean;
  /** Some change of class has not reached all of its files yet. */
  readonly applying: boolean;
  /** The inodes that changes of class have visited since the pool was opened. */
  readonly visited: number;
}

/** How many disks can be lost without losing data. */
export interface Survival {
  /** With all disks online and all shards intact. */
  readonly survives: number;
  /** In addition to what is missing now. */
  readonly survives_now: number;
}

/** A class survives no more than the index, and no more than its weakest blob. */
export interface ClassReport extends ClassDescription, Survival {
  /** The number of disks that take its new blobs. */
  readonly disks: number;
  /** The size of its blobs, before redundancy. It is null before the first count. */
  readonly stored_bytes: number | null;
  /** Classes that share disks share this space too. */
  readonly free_bytes: number;
}

export interface AwaitingReport {
  readonly files: number;
  /** Data that files share counts once for each. */
  readonly bytes: number;
  /** False if there is more: the queue is too long to count, or the search for such data is still running. */
  readonly complete: boolean;
}

export interface ClassesStatus {
  /** STANDARD comes first. */
  readonly classes: readonly ClassReport[];
  readonly index: Survival;
  readonly awaiting_conversion: AwaitingReport;
}
