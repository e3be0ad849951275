/**
 * Repairs for rows that cannot be decoded. No repair discards data. A row is removed or rewritten only if its key or
 * other rows imply its content, or if losing it costs no more than a search or a setting. Other rows have no repair
 * here.
 */
import { tryDecode } from '../../../base/data/bytes.js';
import { OPTIONAL_FEATURES } from '../../../data/disk/identity/features.js';
import { encodeDeletedUser, encodeUser, parseAccountKey } from '../../../metadata/index/schema/account-rows.js';
import { encodeTrustPolicy } from '../../../metadata/index/schema/sso-rows.js';
import { decodeInode } from '../../../metadata/index/schema/inode-row.js';
import {
  cleanStopKey,
  encodeSetting,
  keepUnknownKey,
  lastSearchKey,
  parseSettingKey,
  restoredKey,
  restoringKey,
  featureKey,
  unstatedLoansKey,
  unverifiedLoansKey,
} from '../../../metadata/index/schema/pool-rows.js';
import { encodeMirror } from '../../../metadata/index/schema/mirror-rows.js';
import { encodePurge } from '../../../metadata/index/schema/purge-rows.js';
import {
  inodeKey,
  parseGarbageKey,
  parseStagedBlobKey,
  parseNumberKey,
} from '../../../metadata/index/schema/tables.js';
import { type TableName, type TablesWith, findTableTraits } from '../../../metadata/index/schema/traits.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import { lostTrustPolicy, lostUser } from '../../objects/accounts/account-store.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { unknownSnapshot } from '../../namespace/transactions/snapshot-set.js';
import type { IndexRepair } from './finding.js';
import { verifyRow } from '../survey/rows.js';
import { recreateSnapshot } from './snapshots.js';
import { parseLoanKey } from '../../../metadata/index/schema/blob-rows.js';

/** The repair of a damaged row, with its description. */
export interface Remedy {
  /** The description of the repair for the operator. */
  readonly repair: string;
  readonly apply: IndexRepair;
}

/** A text describes the removal of the row. */
type Rule = string | ((key: Buffer) => Remedy | undefined);
/** A repair here would lose data, or another rule makes it. */
type Unrepaired = 'inode' | 'dirent' | 'extent' | 'symlink' | 'xattr' | 'blob' | 'savedRow' | 'counters' | 'job';

const QUOTA_LOST = 'the quota is removed; you must set it again';
const permissionsLost = (key: Buffer): Remedy =>
  dropped(
    key,
    `"${parseAccountKey(key)}" is removed; S3 refuses the users and roles that need it until you create it again`,
  );
const CHECKSUM_LOST = 'the object loses its S3 checksum or its list of parts, and keeps its content';
const EVENTS_LOST =
  'the row is removed, and its events are lost; "ostraka target resync" finds what replication has missed';
const fromKey = (key: Buffer): Remedy => rewritten(key, 'the row is rebuilt from its key', async () => encodeNumber(0));

const RULES: Partial<Record<TableName, Rule>> = {
  writeBack: 'the unfinished write-back is removed, and its staged blobs are checked next',
  stagedBlob: (key) => (tryDecode(() => parseStagedBlobKey(key)) === undefined ? undefined : fromKey(key)),
  lent: (key) =>
    tryDecode(() => parseLoanKey(key)) === undefined
      ? dropped(key, 'the row is removed, and the other partitions are asked what they borrow')
      : fromKey(key),
  free: (key) =>
    dropped(key, 'the row is removed, and the next mount searches the disks for unused records', [
      cleanStopKey(),
      lastSearchKey(),
    ]),
  garbage,
  setting,
  quota: QUOTA_LOST,
  ownerQuota: QUOTA_LOST,
  preallocation: 'the row is removed, and the file loses the space that fallocate had promised to it',
  quotaWalk: 'the row is removed, and quota usage is checked next',
  bucket: 'the bucket is removed and its files stay; publish them again with "ostraka bucket create --path"',
  user: (key) =>
    rewritten(
      key,
      `the user "${parseAccountKey(key)}" stays disabled, without its policies, groups, uid and gid`,
      async () => encodeUser(lostUser(parseAccountKey(key))),
    ),
  deletedUser: (key) => rewritten(key, 'the row is rebuilt from its key', async () => encodeDeletedUser()),
  group: permissionsLost,
  policy: permissionsLost,
  role: (key) => dropped(key, `the role "${parseAccountKey(key)}" is removed; you must create it again`),
  provider: (key) => dropped(key, `the provider "${parseAccountKey(key)}" is removed; you must add it again`),
  trustPolicy: (key) =>
    rewritten(
      key,
      `nobody can assume the role "${parseAccountKey(key)}" with a token until you set its trust policy`,
      async () => encodeTrustPolicy(lostTrustPolicy(parseAccountKey(key))),
    ),
  accessKey: 'the row is removed; make a new access key with "ostraka key create"',
  object: CHECKSUM_LOST,
  objectParts: CHECKSUM_LOST,
  upload: 'the unfinished multipart upload is removed, and its parts are checked next',
  part: 'the part is removed from its multipart upload, and its content is moved to /lost+found',
  version: 'the row is removed; an older version is restored from its inode, and a delete marker is lost',
  storageClass:
    'the definition of a storage class is removed; its data stays as it is, and its files belong to STANDARD',
  diskGroup: 'the disk leaves its group; put it back with "ostraka disk group"',
  conversion: 'the row is removed; "ostraka class convert" finds the data that still has to be converted',
  classWalk: 'the row is removed; you must repeat the last "ostraka class set"',
  snapshot,
  purge,
  replica: mirror,
  received: 'the snapshot stays, but no later transfer can continue from it',
  binding: 'the row is removed; a transfer that needs it is undone, and must be sent again',
  target: 'the target is removed; add it again under the same name, and it receives its backlog',
  queued: EVENTS_LOST,
  eventWalk: EVENTS_LOST,
  replication: 'the version loses its replication status; "ostraka target resync" copies it again',
  origin: 'a migrated version cannot be found by its id at the source until "ostraka migrate" runs again',
  unannounced: (key) =>
    tryDecode(() => parseNumberKey(key)) === undefined
      ? dropped(key, 'the row is removed, and the event of a file is lost')
      : fromKey(key),
  savedRange: 'the range is rebuilt from its saved data; where the file had a hole, the snapshot may show later data',
} satisfies Record<Exclude<TableName, TablesWith<'derived', true> | Unrepaired>, Rule>;

/** Returns the repair for a damaged row, or undefined if any repair would lose data. */
export function chooseRowRemedy(key: Buffer): Remedy | undefined {
  const table = findTableTraits(key);
  const rule = table?.derived
    ? 'the row is removed, and rebuilt from other rows if it is needed'
    : table && RULES[table.name];
  return typeof rule === 'string' ? dropped(key, rule) : rule?.(key);
}

/** Whether the row still exists and is still damaged. */
async function isDamaged(tx: MetadataTransaction, key: Buffer): Promise<boolean> {
  const value = await tx.get(key);
  return value !== undefined && tryDecode(() => verifyRow({ key, value })) === undefined;
}

function dropped(key: Buffer, repair: string, also: readonly Buffer[] = []): Remedy {
  return {
    repair,
    apply: async (change) => {
      if (!(await isDamaged(change, key))) return false;
      for (const each of [key, ...also]) change.delete(each);
      return true;
    },
  };
}

/** @param value computes the new value; if it returns undefined, the row is removed */
function rewritten(
  key: Buffer,
  repair: string,
  value: (change: MetadataTransaction) => Promise<Buffer | undefined>,
): Remedy {
  return {
    repair,
    apply: async (change) => {
      if (!(await isDamaged(change, key))) return false;
      const newValue = await value(change);
      if (newValue === undefined) change.delete(key);
      else change.put(key, newValue);
      return true;
    },
  };
}

/**
 * Rebuilds a garbage row. For a file's current content, it stood for an unfinished truncation, so data past the end is
 * freed. A replaced content is freed entirely. The data of a lost file is kept.
 */
function garbage(key: Buffer): Remedy {
  const content = tryDecode(() => parseGarbageKey(key));
  if (content === undefined) return dropped(key, 'the row is removed, and the data that it described is checked next');
  const repair = 'the row is rebuilt from the inode, so that truncated or replaced data is freed';
  return rewritten(key, repair, async (tx) => {
    const value = await tx.get(inodeKey(content.ino));
    const row = value === undefined ? undefined : tryDecode(() => decodeInode(content.ino, value));
    if (row === undefined) return undefined;
    if (row.generation !== content.generation) return encodeNumber(0);
    // Truncation to zero replaces the content, so the current content has no such row.
    return row.size === 0 ? undefined : encodeNumber(row.size);
  });
}

function snapshot(key: Buffer): Remedy {
  const id = tryDecode(() => parseNumberKey(key));
  if (id === undefined) {
    return dropped(key, 'the row is removed, and the data that was saved for the snapshot is checked next');
  }
  return {
    repair: `the snapshot is named "${unknownSnapshot(id).name}", and loses its time and its hold`,
    apply: recreateSnapshot(id),
  };
}

function purge(key: Buffer): Remedy {
  const id = tryDecode(() => parseNumberKey(key));
  if (id === undefined) return dropped(key, 'the row is removed');
  const repair =
    'the record of a purge loses its path, and no transfer continues from a snapshot that is older than it';
  return rewritten(key, repair, async ({ snapshots }) => encodePurge(snapshots.unknownPurge(id)));
}

/** The directory stays read-only, because it may be a mixture of two states. */
function mirror(key: Buffer): Remedy {
  const directory = tryDecode(() => parseNumberKey(key));
  if (directory === undefined) {
    return dropped(key, 'the row is removed, and what its transfer has left is checked next');
  }
  const repair = `mirror ${directory} forgets which state it holds, and may hold a mixture of two; receive a stream with --force`;
  return rewritten(key, repair, async () => encodeMirror({ directory, adopted: true }));
}

function setting(key: Buffer): Remedy | undefined {
  if (key.equals(restoringKey())) return undefined;
  if (OPTIONAL_FEATURES.some((feature) => key.equals(featureKey(feature)))) {
    return rewritten(key, 'the marker of the feature is written again', async () => encodeSetting('yes'));
  }
  if (key.equals(cleanStopKey())) {
    return dropped(key, 'the clean-stop marker is removed, and the next mount searches the disks for unused records');
  }
  if (key.equals(restoredKey())) {
    return rewritten(key, 'the marker of a recovery is written again', async () => encodeSetting('0'));
  }
  if (key.equals(unverifiedLoansKey()) || key.equals(unstatedLoansKey())) {
    return rewritten(key, 'the loans are compared with the other partitions', async () =>
      encodeSetting(String(Number.MAX_SAFE_INTEGER)),
    );
  }
  if (key.equals(keepUnknownKey())) {
    return rewritten(
      key,
      'all data that belongs to no file is kept until you run "ostraka recover --discard-unknown"',
      async () => encodeSetting(String(Number.MAX_SAFE_INTEGER)),
    );
  }
  return dropped(key, `the setting ${tryDecode(() => parseSettingKey(key)) ?? ''} is reset to its default`);
}
