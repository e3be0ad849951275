/** The messages of a session with `ostraka backup serve`. README.md describes their order. */
import * as v from 'valibot';
import { decimal, flag, type Infer, integer, text, uuid } from '../../../base/data/schemas.js';
import { INCLUDED_PATHS_MAX } from '../../../engine/namespace/api/included-paths.js';
import { positionSchema, transferSchema, treeStateSchema } from '../../../metadata/index/schema/mirror-rows.js';
import { missingFileSchema, missingFilesSchema } from '../../../engine/namespace/api/missing-files.js';
import { privateAncestorsSchema } from '../../../engine/namespace/api/restore-plan.js';

export const PROTOCOL_VERSION = 1;

/** The other machine's words end up in logs and in the index. */
const words = v.pipe(
  text,
  v.transform((all) => all.slice(0, 1000)),
);
const sentences = v.pipe(v.array(words), v.maxLength(1000));
const path = v.pipe(v.array(v.pipe(text, v.regex(/^(?!\.\.?$)[^/\0]{1,255}$/))), v.maxLength(2048));
const whole = integer(0);

/**
 * A state that was just read, and what it lacks. The check of another state skips the intact data that the two share.
 */
const checkedStateSchema = v.object({ state: uuid, missing: missingFilesSchema });
export type CheckedState = Infer<typeof checkedStateSchema>;

const paths = v.pipe(v.array(path), v.maxLength(INCLUDED_PATHS_MAX));

export const requestSchema = v.variant('kind', [
  v.object({ kind: v.literal('hello'), version: whole, pool: words, path }),
  v.object({
    kind: v.literal('receive'),
    transfer: transferSchema,
    adopt: flag,
    force: flag,
    keep: v.optional(words),
    /** The source may be out of date or lack files, so nothing expires, not even by the receiver's own counts. */
    keepsAll: v.optional(flag),
    definitions: v.optional(text),
  }),
  v.object({ kind: v.literal('open'), state: uuid, path, accounts: flag, included: v.optional(paths) }),
  v.object({ kind: v.literal('send'), from: positionSchema, takesShares: v.optional(flag) }),
  v.object({ kind: v.literal('check'), state: uuid, since: v.optional(checkedStateSchema) }),
  v.object({ kind: v.literal('read'), state: uuid, file: missingFileSchema }),
  v.object({ kind: v.literal('ping') }),
]);
export type SshRequest = Infer<typeof requestSchema>;

const progressSchema = v.object({ done_bytes: whole, total_bytes: v.nullable(whole), fraction: v.nullable(decimal) });
/** How far the serving end has come with a long request. */
export type RemoteProgress = Infer<typeof progressSchema>;

export const replySchema = v.variant('kind', [
  v.object({ kind: v.literal('answer'), answer: v.unknown() }),
  v.object({ kind: v.literal('error'), code: words, message: words, hint: v.optional(words) }),
  v.object({ kind: v.literal('progress'), progress: progressSchema }),
]);
export type SshReply = Infer<typeof replySchema>;

export const helloSchema = v.object({
  /** The states of the directory, oldest first. `snapshot` is the name of the snapshot that holds one. */
  states: v.array(
    v.object({ state: treeStateSchema, snapshot: words, isReceived: flag, purged: v.optional(v.array(words)) }),
  ),
  /** The state that the directory shows, if it is a mirror. */
  holds: v.optional(treeStateSchema),
  interrupted: v.optional(transferSchema),
  /** A release that does not send this is refused. */
  isExtended: v.optional(flag),
  /** The source has sent that state without a snapshot, so the mirror takes changes since an earlier one. */
  takesEarlierBase: v.optional(flag),
});
/** What the serving end says about its directory at the start of a session. */
export type SshHello = Infer<typeof helloSchema>;

/** The answer that lets an upload begin, with the position from which the sender continues. */
export const readySchema = v.object({ position: positionSchema, takesShares: v.optional(flag) });
/** The files that a state lacks. */
const missing = v.optional(missingFilesSchema);
export const publishedSchema = v.object({
  expired: whole,
  notes: sentences,
  missing,
  /** The room for the directory, and the `machineMark`. */
  freeBytes: v.optional(whole),
  machine: v.optional(words),
});
/** The answer once an uploaded state is complete in the mirror. */
export type Published = Infer<typeof publishedSchema>;
/** The answer that begins a download. */
export const openedSchema = v.object({
  transfer: transferSchema,
  definitions: v.optional(text),
  /** The private directories above the tree. */
  barriers: v.optional(privateAncestorsSchema),
  /** The transfer has only the paths in `included`. */
  isLimited: v.optional(flag),
  /** The state has no file at all. */
  isEmpty: v.optional(flag),
});
export type SshOpened = Infer<typeof openedSchema>;
export const checkedSchema = v.object({ readBytes: whole, problems: sentences, missing });
/** The answer to the check of one state. */
export type StateChecked = Infer<typeof checkedSchema>;

const time = v.object({ seconds: v.number(), nanoseconds: whole });
/** The answer to `read`: a range of a file, if it was found. The data is in base64. */
export const readSchema = v.object({
  found: v.optional(v.object({ size: whole, mtime: time, ctime: time, data: text })),
});
