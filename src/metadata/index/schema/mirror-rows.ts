/** The rows of mirrors, which are directories that hold a copy of another tree. README.md has the layout. */
import type { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { flag, type Infer, integer, text, uuid } from '../../../base/data/schemas.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { startKey, KeyReader } from '../kv/keys.js';
import { parseNumberKey, TABLES } from './tables.js';
import { decodeJson, encodeJson } from './values.js';

const whole = integer(0);
const words = v.pipe(text, v.maxLength(8192));

/**
 * One state of a tree. Its id is the same in every pool that has it. `name` and `createdSeconds` are those of the
 * sender's snapshot.
 */
export const treeStateSchema = v.object({ id: uuid, name: words, createdSeconds: integer(0, 2 ** 40) });
export type TreeState = Infer<typeof treeStateSchema>;

/**
 * What a list of changes does. `source` is the id of the sending pool, and `path` is the tree's path there, for
 * messages.
 */
export const transferSchema = v.object({
  source: uuid,
  path: words,
  base: v.optional(treeStateSchema),
  target: treeStateSchema,
});
export type TreeTransfer = Infer<typeof transferSchema>;

export const positionSchema = v.object({ count: whole, offset: whole, hash: whole });

/** How far the changes are applied. */
const cursorSchema = v.object({
  /** `clear` takes the live rows to the state from which the records begin. */
  stage: v.picklist(['clear', 'records']),
  /**
   * The offset of the next record in the spool, the bytes of its content that are done, and the offset of the next
   * data.
   */
  record: whole,
  within: whole,
  data: whole,
  /** The inode of the last `node` or `update`, the inode that `keep` refers to, and the end of the content so far. */
  node: whole,
  base: whole,
  offset: whole,
  /** The size of that inode's extended attributes. */
  xattrBytes: whole,
  /** The directory that holds inodes between two links, or 0. */
  holding: whole,
});
export type ApplyCursor = Infer<typeof cursorSchema>;

/** A transfer that has begun and is not cleaned up yet. */
const receiptSchema = v.object({
  transfer: transferSchema,
  phase: v.picklist(['staging', 'applying', 'undoing', 'cleaning']),
  /** The orphans that hold the records and the data, or 0. */
  records: whole,
  data: whole,
  position: positionSchema,
  /** `MetadataStore.changesMin` at the start. If it differs, the index was recovered since. */
  recovery: whole,
  /** The directory becomes an ordinary one afterwards. */
  promotes: flag,
  /**
   * From `applying` on: the spool of the records has the plan of a restore, which makes a plain copy or brings back
   * everything.
   */
  restores: v.optional(v.picklist(['copy', 'all'])),
  /** The directory was made for this transfer. */
  madeDirectory: v.optional(flag),
  /** From `applying` on: the snapshot that readers see, and whether it outlasts the transfer. */
  before: whole,
  keepsBefore: v.optional(flag),
  /** The snapshot to which the stage `clear` returns. Without one, that stage empties the directory. */
  reverts: v.optional(whole),
  /** A snapshot of the live rows during the transfer, which serves as the base in place of `before`. */
  work: v.optional(whole),
  cursor: v.optional(cursorSchema),
  /** Why the changes are being undone. */
  refusal: v.optional(words),
});
export type Receipt = Infer<typeof receiptSchema>;

const mirrorSchema = v.object({
  /** The transfer that was published last, and when. `snapshot` has the same inodes as the live rows. */
  holds: v.optional(
    v.object({
      source: uuid,
      path: words,
      state: treeStateSchema,
      receivedSeconds: whole,
      snapshot: v.optional(whole),
    }),
  ),
  /** The directory was writable before, so its files may have names outside it. */
  adopted: flag,
  receipt: v.optional(receiptSchema),
});
/** The row of a mirror: the state that it holds, and the transfer that it is receiving. */
export type MirrorRow = Infer<typeof mirrorSchema> & { readonly directory: number };

/** Says that a directory in a snapshot is a state that was received. */
export interface ReceivedRow {
  readonly directory: number;
  readonly snapshot: number;
  readonly state: TreeState;
  /** What the sender has defined outside the tree, for a restore. */
  readonly definitions?: string | undefined;
}

const receivedSchema = v.object({ ...treeStateSchema.entries, definitions: v.optional(text) });

export const mirrorKey = (directory: number): Buffer => startKey(TABLES.replica).number(directory).end();
export const encodeMirror = ({ holds, adopted, receipt }: MirrorRow): Buffer => encodeJson({ holds, adopted, receipt });

/** @throws DecodeError */
export function decodeMirror({ key, value }: Row): MirrorRow {
  return { ...decodeJson(value, 'replica', mirrorSchema), directory: parseNumberKey(key) };
}

/** The key of a `ReceivedRow`. */
export const receivedKey = (directory: number, snapshot: number): Buffer =>
  startKey(TABLES.received).number(directory).number(snapshot).end();
export const receivedRange = (directory: number, limit: number): IndexRange =>
  startKey(TABLES.received).number(directory).range(limit);
export const encodeReceived = ({ state, definitions }: ReceivedRow): Buffer => encodeJson({ ...state, definitions });

/** @throws DecodeError */
export function parseReceivedKey(key: Uint8Array): Omit<ReceivedRow, 'state'> {
  const parsed = new KeyReader(key);
  const directory = parsed.number();
  const snapshot = parsed.number();
  parsed.end();
  return { directory, snapshot };
}

/**
 * Decodes a `ReceivedRow`.
 * @throws DecodeError
 */
export function decodeReceived({ key, value }: Row): ReceivedRow {
  const { definitions, ...state } = decodeJson(value, 'received state', receivedSchema);
  return { ...parseReceivedKey(key), state, ...(definitions !== undefined && { definitions }) };
}

/**
 * The key of the row that maps a sender's id to an inode while changes are applied: the inode that the id has in the
 * base, or the one that it has been given since.
 */
export const bindingKey = (id: number, when: 'base' | 'now'): Buffer =>
  startKey(TABLES.binding)
    .number(id)
    .number(Number(when === 'now'))
    .end();
