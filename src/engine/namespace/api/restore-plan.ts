/**
 * What the restore of a backup knows and decides beyond its changes. Names and paths have one character for each byte.
 */
import * as v from 'valibot';
import type { Time } from '../../../base/async/clock.js';
import { flag, type Infer, integer, text, texts } from '../../../base/data/schemas.js';
import { BUCKETS_MAX, DIRECTORY_DEPTH_MAX, QUOTAS_MAX } from '../limits.js';
import { notificationRuleSchema } from './outbox.js';
import type { NodeAttributes } from './tree-changes.js';

/** The directories above a tree that keep some users out, each as `ancestorIdentity` returns it. */
export const privateAncestorsSchema = v.pipe(v.array(text), v.maxLength(DIRECTORY_DEPTH_MAX));
export type PrivateAncestors = readonly string[];

/**
 * Returns an inode's creation time as text, which identifies the inode in every pool that has received it. The text is
 * empty if there is no such time.
 */
export const inodeIdentity = ({ btime }: { readonly btime: Time | undefined }): string =>
  btime === undefined ? '' : `${btime.seconds}.${btime.nanoseconds}`;

/**
 * Returns a text that identifies a directory by its creation time, owner, group and mode. Two directories can have the
 * same creation time, so one stands for the other only with the same permissions.
 */
export const ancestorIdentity = (row: Pick<NodeAttributes, 'btime' | 'uid' | 'gid' | 'mode'>): string =>
  [inodeIdentity(row), row.uid, row.gid, row.mode].join(' ');

/** Returns the uid in a result of `ancestorIdentity`. */
export const ownerOfAncestor = (ancestor: string): number => Number(ancestor.split(' ')[1]);

const limit = v.nullable(integer(0, Number.MAX_SAFE_INTEGER - 1));
/** A list of quotas. Each has its holder, and the limits of the bytes and of the inodes. */
export const quotasSchema = v.pipe(v.array(v.tuple([text, limit, limit])), v.maxLength(QUOTAS_MAX));

/**
 * The settings of a tree's directories that no change carries. A path leads from the top, and each of its names follows
 * a slash.
 */
export const treeSettingsSchema = v.object({
  topClass: text,
  quotas: quotasSchema,
  rules: v.pipe(
    v.array(v.object({ path: text, notification: v.array(notificationRuleSchema), replicates: flag })),
    v.maxLength(BUCKETS_MAX),
  ),
});
export type TreeSettings = Infer<typeof treeSettingsSchema>;

export const restorePlanSchema = v.object({
  /** A plain copy has no locks, buckets, older versions or S3 ACLs. */
  isCopy: flag,
  /** The operator wants everything as it was, so no bucket is held. */
  isExact: v.optional(flag),
  /** A later state may have ended what the policies grant, so a hold trusts only the owner. */
  isEarlier: v.optional(flag),
  /** The new place may admit users whom the originals keep out, so the top directory is closed. */
  isExposed: flag,
  /** The files are to join another directory, so nothing is noted about the permissions of the top. */
  isStaged: v.optional(flag),
  /** The users who may own a closed top. It goes to the first, unless it belongs to one of them. */
  keepers: v.array(integer(0)),
  /** The `accessFingerprint` of the private directory that the top replaces. A top with another one is closed. */
  replaced: v.optional(text),
  /** The Block Public Access settings that each bucket gets, as it stores them. */
  publicBlocks: v.optional(text),
  /**
   * The directory of this pool that the top may be a copy of, or 0. The originals limit the permissions of their
   * copies.
   */
  original: integer(0),
  /** The S3 users of this pool who must not get what the source gave to users of their names. */
  strangers: texts,
  settings: v.optional(treeSettingsSchema),
});
export type RestorePlan = Infer<typeof restorePlanSchema>;
