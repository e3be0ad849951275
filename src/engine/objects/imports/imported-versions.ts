/**
 * Appends versions and delete markers that come from another server to the history of a key. Each transaction runs at
 * the time of its version, so the version gets that modification time, and the one before it counts as noncurrent since
 * then. Lifecycle rules therefore see the ages that they had at the source. The bucket's default retention does not
 * apply.
 *
 * A commit is not durable yet. The caller must call `ObjectStore.settled` now and then, and at its end.
 */
import type { Time } from '../../../base/async/clock.js';
import { encodeObjectParts, objectPartsKey } from '../../../metadata/index/schema/object-rows.js';
import { encodeOrigin, originDigest, originKey } from '../../../metadata/index/schema/origin-rows.js';
import type { Activity } from '../../namespace/api/activity.js';
import { toMs } from '../../namespace/api/locks.js';
import { isDirectory } from '../../namespace/api/modes.js';
import {
  ObjectError,
  type Bucket,
  type Draft,
  type ListedVersion,
  type ObjectPart,
  type PutOptions,
  type VersionId,
} from '../../namespace/api/object-store.js';
import { sealed } from '../content-draft.js';
import { inodeOfVersion, newestOlder, olderVersion, type KeyTransaction } from '../history.js';
import { findObject, summariseObject } from '../key-lookup.js';
import { keyBytes } from '../keys.js';
import { checkMetadataSize } from '../metadata.js';
import type { PoolObjects } from '../pool-objects.js';

/** Identifies the content of a version. A delete marker has no ETag. */
export interface VersionState {
  readonly version: VersionId;
  readonly modified: Time;
  readonly etag?: string;
}

/** A version or delete marker from another server that is to be appended to a key's history. */
export interface ImportedVersion {
  readonly key: string;
  readonly modified: Time;
  /** The version's id at the source. */
  readonly id: string;
  /** True if the version becomes the null version, and replaces the one that the key has. */
  readonly isNull: boolean;
  /** The newest version of the key, as the caller has seen it. */
  readonly latest: VersionState | undefined;
  /** The key's null version, as the caller has seen it. */
  readonly nullVersion: VersionState | undefined;
}

/** The options and the parts with which an imported version is stored. */
export type ImportedContent = Omit<PutOptions, 'precondition' | 'encryption'> & {
  readonly parts: readonly ObjectPart[];
};

function isSameState(a: VersionState | undefined, b: VersionState | undefined): boolean {
  const [first, second] = [a, b].map(
    (each) => each && `${each.version} ${each.modified.seconds} ${each.modified.nanoseconds} ${each.etag}`,
  );
  return first === second;
}

/** @throws ObjectError ObjectChanged if a client has written to the key since the caller looked at it */
async function checkUnchanged({ change, bucket, key }: KeyTransaction, arrival: ImportedVersion): Promise<void> {
  const older = async (row: Awaited<ReturnType<typeof newestOlder>>): Promise<VersionState | undefined> =>
    row &&
    (row.deleted
      ? { version: row.version, modified: row.deleted }
      : summariseObject(key, await inodeOfVersion(change, row)));
  const row = (await findObject(change, bucket.directory, key))?.row;
  const current = row && { ...summariseObject(key, row), version: bucket.versioning === undefined ? 0 : row.version };
  const latest = current ?? (bucket.versioning && (await older(await newestOlder(change, bucket.directory, key))));
  const nullVersion = async (): Promise<VersionState | undefined> =>
    latest === undefined || latest.version === 0 ? latest : older(await olderVersion(change, bucket.directory, key, 0));
  if (
    !isSameState(latest, arrival.latest) ||
    (arrival.isNull && !isSameState(await nullVersion(), arrival.nullVersion))
  ) {
    throw new ObjectError('ObjectChanged', 'a client has changed the key in this pool meanwhile');
  }
}

export class ImportedVersions {
  constructor(
    private readonly objects: Pick<PoolObjects, 'changes' | 'keyTree' | 'keyMover'>,
    private readonly activity: Pick<Activity, 'during'>,
  ) {}

  /** @throws ObjectError ObjectChanged */
  async put(
    bucket: Bucket,
    arrival: ImportedVersion,
    draft: Draft,
    { parts, ...options }: ImportedContent,
  ): Promise<VersionState> {
    checkMetadataSize(options.metadata);
    const content = await sealed(draft);
    return this.#commit(bucket, arrival, async (at) => {
      const { change, key, now } = at;
      const mayBeDirectory = content.isEmpty && !options.etag.includes('-');
      // A reader looks for parts only if the object names an upload.
      const upload = parts.length > 0 ? change.newPublicId() : 0;
      const row = await this.objects.keyTree.put(at, () => content.take(change), mayBeDirectory, options, upload);
      if (parts.length > 0) change.put(objectPartsKey(row.ino), encodeObjectParts(parts));
      // Without versioning, a directory that exists would keep its own time.
      if (isDirectory(row.mode)) change.putInode({ ...row, btime: now });
      return { ...summariseObject(key, row), modified: now };
    });
  }

  /** @throws ObjectError ObjectChanged */
  addMarker(bucket: Bucket, arrival: ImportedVersion): Promise<VersionState> {
    return this.#commit(bucket, arrival, async (at) => {
      if (at.bucket.versioning === undefined) {
        throw new ObjectError('InvalidBucketState', 'a delete marker needs a bucket with versioning');
      }
      return { version: (await this.objects.keyTree.delete(at, {})).marker ?? 0, modified: at.now };
    });
  }

  /**
   * Removes a copy with its origin row, so that it does not count as deleted by a client.
   * @throws ObjectError ObjectChanged; LockError
   */
  async remove(bucket: Bucket, listed: ListedVersion, origin: string | undefined): Promise<void> {
    const { changes, keyTree, keyMover } = this.objects;
    const key = keyBytes(listed.key);
    const { version } = listed;
    const precondition = (now: VersionState | undefined): void => {
      if (!isSameState(now && { ...now, version }, listed.isMarker ? undefined : listed)) {
        throw new ObjectError('ObjectChanged', 'a client has changed the key in this pool meanwhile');
      }
    };
    await changes.run(async (change, now) => {
      await keyTree.delete(
        { change, now, bucket: changes.checkKey(bucket, key, change), key },
        { version, precondition },
      );
      if (origin !== undefined) change.delete(originKey(bucket.directory, listed.key, origin));
    });
    await keyMover.afterDeletion(bucket);
  }

  async #commit(
    given: Bucket,
    arrival: ImportedVersion,
    body: (at: KeyTransaction) => Promise<VersionState>,
  ): Promise<VersionState> {
    const { changes } = this.objects;
    const key = keyBytes(arrival.key);
    return this.activity.during(() =>
      changes.commit(async (change) => {
        const bucket = { ...changes.checkKey(given, key, change) };
        delete bucket.defaultRetention;
        if (bucket.versioning !== undefined) {
          bucket.versioning = arrival.isNull ? 'suspended' : 'enabled';
        } else if (!arrival.isNull) {
          throw new ObjectError('InvalidBucketState', 'a version with an id needs a bucket with versioning');
        }
        const at = { change, now: arrival.modified, bucket, key, isImported: true };
        await checkUnchanged(at, arrival);
        const state = await body(at);
        const row = encodeOrigin({ version: arrival.isNull ? 0 : state.version, modifiedMs: toMs(arrival.modified) });
        change.put(originKey(bucket.directory, arrival.key, originDigest(arrival.id)), row);
        return state;
      }),
    );
  }
}
