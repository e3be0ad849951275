/**
 * Brings one key up to date: it appends the source's newer versions in their order, and updates tags and locks. It
 * never replaces, covers or revives what a client has written or deleted in this pool.
 */
import type { Semaphore } from '../../base/async/semaphore.js';
import { must } from '../../base/assert.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import { percentEncode } from '../../base/values/percent-encoding.js';
import type { Hasher } from '../../frontend/s3/hashing/hasher.js';
import { copiedDescription } from '../../frontend/s3/calls/metadata.js';
import { decodeTags, objectTags, TAGS } from '../../frontend/s3/protocol/tags.js';
import { originDigest, type OriginRow } from '../../metadata/index/schema/origin-rows.js';
import { LockError } from '../../engine/namespace/api/locks.js';
import { MARK_ENTRY, readMigrationMark, markText, parseSourceId } from '../../engine/namespace/api/migration-marks.js';
import {
  ObjectError,
  type Bucket,
  type Metadata,
  type ObjectStore,
  type FileOwner,
} from '../../engine/namespace/api/object-store.js';
import { ABSENT_VERSION, versionIdText } from '../../engine/namespace/api/version-ids.js';
import type {
  ImportedVersion,
  ImportedVersions,
  VersionState,
} from '../../engine/objects/imports/imported-versions.js';
import type { Origins } from '../../engine/objects/imports/origins.js';
import {
  explainConflict,
  HIDDEN,
  findLostOrigins,
  RESTORED,
  unrecorded,
  withoutRestored,
  WRITTEN,
} from './conflicts.js';
import {
  customerKeyNeeded,
  SourceDownload,
  explained,
  IncompleteDownloadError,
  LeftOut,
  lockOfHeaders,
} from './download.js';
import { compareHistories, digestMutableParts, isCopied, mutableParts, msToTime, type OwnVersion } from './history.js';
import { KEY_VERSIONS_MAX, LARGE_BYTES_MIN, PAGE_ENTRIES } from './limits.js';
import {
  etagAtSource,
  historyAtSource,
  NULL_ID,
  withCurrentLast,
  type KeyOnBothSides,
  type SourceBucket,
  type SourceVersion,
} from './listings.js';
import { grantsToOthers } from './settings.js';
import { responseEtag, responseHeader, ifAbsent, Refusal } from './source.js';
import type { MigrationTally } from './tally.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

export interface KeyCopierOptions {
  readonly store: ObjectStore;
  readonly imports: ImportedVersions;
  readonly origins: Origins;
  readonly hasher: Hasher;
  readonly large: Semaphore;
  readonly owner: FileOwner;
  readonly from: SourceBucket;
  readonly hasObjectLock: boolean;
  /** The bucket in this pool. Undefined only in a dry run. */
  readonly bucket: Bucket | undefined;
  readonly dryRun: boolean;
  /** Copied versions that the source no longer has are removed. */
  readonly deletes: boolean;
  /** Returns a reason why they must stay nevertheless, if there is one. */
  readonly doubt: () => string | undefined;
  /** Copies that were deleted in this pool are made again. */
  readonly recopies: boolean;
  /** The versions from before this time were copied, but may have no origin rows. */
  readonly unrecordedMs: number;
  readonly mayHaveAcls: boolean;
  readonly tally: MigrationTally;
}

/** The errors that would fail every other key too. */
const FATAL = new Set(['ENOSPC', 'EDQUOT', 'EROFS', 'ENOTCONN', 'ECANCELED']);

const ARCHIVE_CLASSES = new Set(['GLACIER', 'DEEP_ARCHIVE']);
const FILL_GAP = 'to add it later, delete all versions of the key here and give --recopy';
const SUSPECT = 'it was copied as the source sends it, but those bytes do not match its own ETag or checksum';

export class KeyCopier {
  /** The bucket may have objects that no migration has copied. */
  hasOwnObjects = false;
  readonly #options: KeyCopierOptions;
  #readsAcls: boolean;
  #rightsChecked = Promise.resolve(false);

  constructor(options: KeyCopierOptions) {
    this.#options = options;
    this.#readsAcls = options.mayHaveAcls;
  }

  get #bucket(): Bucket {
    return must(this.#options.bucket, 'only a dry run has no bucket, and then no versions either');
  }

  async copy({ key, there, here }: KeyOnBothSides): Promise<void> {
    const { store, origins, bucket, from, hasObjectLock } = this.#options;
    const sample = there.find(({ isMarker }) => !isMarker);
    if (sample !== undefined) {
      this.#rightsChecked = this.#rightsChecked.then(
        (isDone) => isDone || new SourceDownload(from, sample).checkRights(hasObjectLock),
      );
      await this.#rightsChecked;
    }
    const read: OwnVersion[] = [];
    await this.#attempt(key, null, async () => {
      for (const listed of here) {
        const info = listed.isMarker ? undefined : await store.head(this.#bucket, key, listed.version);
        read.push({ listed, info, mark: info && readMigrationMark(info) });
      }
      const rows = bucket === undefined ? [] : await origins.of(bucket, key);
      await this.#follow(key, await withCurrentLast(from, there), withoutRestored(read, rows), rows);
    });
    this.hasOwnObjects ||= read.length < here.length || read.some((each) => !each.listed.isMarker && !isCopied(each));
  }

  /** Copies a key of the plain listing that the listing of versions has skipped. */
  async copySkipped(current: SourceVersion): Promise<void> {
    const { store, from } = this.#options;
    const { key } = current;
    await this.#attempt(key, null, async () => {
      const there = await historyAtSource(from, key);
      const here = (await store.versions.of(this.#bucket, key, KEY_VERSIONS_MAX)).reverse();
      if (there.length >= PAGE_ENTRIES) {
        refuse(
          'EBADMSG',
          'the source has skipped it in the listing of the bucket, and its history is longer than a page',
        );
      }
      if (there.length > 0) return this.copy({ key, there, here });
      const response = await from.source.head({ path: `/${from.name}/${key}` }).catch(ifAbsent);
      if (response === undefined || responseEtag(response) !== current.etag) return;
      const id = responseHeader(response, 'x-amz-version-id') || NULL_ID;
      await this.copy({ key, there: [{ ...current, id }], here });
      if (id !== NULL_ID) throw new LeftOut('its older versions: the source does not list them');
    });
  }

  async #follow(
    key: string,
    there: readonly SourceVersion[],
    own: readonly OwnVersion[],
    recorded: readonly OriginRow[],
  ): Promise<void> {
    const { origins, dryRun, recopies, tally } = this.#options;
    const comparison = compareHistories(there, own);
    const { matched, newer, gaps, extra } = comparison;
    const added = [
      ...(recorded.length === 0 ? await this.#presumedOrigins(newer, extra) : []),
      ...unrecorded(recorded, own, comparison),
    ];
    const rows = [...new Map([...recorded, ...added].map((row) => [row.origin, row])).values()];
    const lost = own.length < KEY_VERSIONS_MAX ? findLostOrigins(rows, own) : [];
    if (!dryRun) await origins.add(this.#bucket, key, added);
    if (!dryRun && recopies) await origins.forget(this.#bucket, key, lost);
    for (const [version, mine] of matched) {
      if (mine.mark !== undefined) await this.#attempt(key, version.id, () => this.#update(version, mine));
    }
    for (const version of gaps) await this.#attempt(key, version.id, () => this.#explainGap(version));
    for (const version of [...matched.map(([each]) => each), ...gaps]) tally.passed(version);
    const appended = await this.#append(there, newer, own, explainConflict(newer, own, recopies ? [] : lost));
    const current = there.at(-1);
    const top = own.at(-1);
    if (current !== undefined && newer.length > 0 && appended.at(-1) !== current) {
      tally.explain(key);
    } else if (
      current?.isMarker === false &&
      newer.length === 0 &&
      top !== undefined &&
      !isCopied(top) &&
      extra.includes(top)
    ) {
      this.#leaveOut(current, top.listed.isMarker ? HIDDEN : WRITTEN);
      tally.explain(key);
    }
    if (this.#readsAcls && current?.isMarker === false && !tally.isExplained(key)) {
      await this.#attempt(key, current.id, () => this.#checkAcl(current));
    }
    const replaced = appended.some(({ id }) => id === NULL_ID);
    // A client has made this copy current by deleting the newer ones.
    const restored = extra.find(
      (each) => each === top && isCopied(each) && !recopies && explainConflict([], own, lost) !== undefined,
    );
    if (restored !== undefined) {
      tally.problem({ key, version: null, reason: RESTORED, failed: false });
      tally.explain(key);
    }
    const stale = extra.filter(
      (each) => isCopied(each) && each !== restored && !(replaced && each.listed.version === 0),
    );
    if (Math.max(there.length, own.length) >= KEY_VERSIONS_MAX) {
      return tally.problem({
        key,
        version: null,
        reason: `only its newest ${KEY_VERSIONS_MAX} versions are copied`,
        failed: false,
      });
    }
    // A key that has failed keeps what it has, because that may be its only content.
    if (stale.length > 0 && !tally.hasFailed(key)) {
      await this.#remove(key, stale, there, appended.length === 0 ? top : undefined);
    }
  }

  /** Returns origin rows for the versions that a run must have copied without any, and that are gone. */
  async #presumedOrigins(newer: readonly SourceVersion[], extra: readonly OwnVersion[]): Promise<OriginRow[]> {
    const rows: OriginRow[] = [];
    const candidates = extra.length === 0 ? newer : [];
    for (const version of candidates) {
      const { id, modifiedMs, isMarker } = version;
      // Some listings have only whole seconds.
      const isOld = modifiedMs + (modifiedMs % 1000 === 0 ? 1000 : 0) < this.#options.unrecordedMs;
      if (isOld && (isMarker || (await this.#isReadable(version)))) {
        rows.push({ origin: originDigest(id), version: ABSENT_VERSION, modifiedMs });
      }
    }
    return rows;
  }

  async #isReadable(version: SourceVersion): Promise<boolean> {
    return (
      (await new SourceDownload(this.#options.from, version).checkReadable().then(() => true, ignoreAsUnknown)) === true
    );
  }

  /** @throws LeftOut if the object has an ACL that matters */
  async #checkAcl(version: SourceVersion): Promise<void> {
    const acl = await new SourceDownload(this.#options.from, version).acl().catch((thrown: unknown) => {
      const error = asOperatingError(thrown);
      const status = error instanceof Refusal ? error.status : undefined;
      if (status === 403) throw new LeftOut('its ACL: the keys may not read it');
      // A server that does not know the request may call it invalid, or send the object.
      if (![400, 405, 501].includes(status ?? 0) && !['EBADMSG', 'E2BIG'].includes(error.code)) throw error;
      this.#readsAcls = false;
    });
    if (acl !== undefined && grantsToOthers(acl)) throw new LeftOut('its ACL: grant the same with a policy');
  }

  /** Records the error of one item. Returns false if there was one that another run may not have. */
  async #attempt(key: string, id: string | null, act: () => Promise<void>): Promise<boolean> {
    const { from, tally } = this.#options;
    try {
      await act();
      return true;
    } catch (thrown) {
      const error = explained(thrown);
      from.source.signal.throwIfAborted();
      const reason = error instanceof ObjectError ? error.reason : undefined;
      if (FATAL.has(error.code) || reason === 'NoSuchBucket') throw error;
      const failed = !(
        error instanceof LeftOut ||
        error instanceof LockError ||
        reason === 'KeyTooLong' ||
        reason === 'MetadataTooLarge'
      );
      tally.problem({ key, version: id === NULL_ID && !from.isVersioned ? null : id, reason: error.message, failed });
      return !failed;
    }
  }

  #leaveOut({ key, id }: SourceVersion, reason: string): void {
    this.#options.tally.problem({ key, version: this.#options.from.isVersioned ? id : null, reason, failed: false });
  }

  async #explainGap(version: SourceVersion): Promise<void> {
    try {
      if (!version.isMarker) await new SourceDownload(this.#options.from, version).checkReadable();
    } catch (thrown) {
      throw thrown instanceof Refusal ? new LeftOut(explained(thrown).message) : thrown;
    }
    throw new LeftOut(
      `this pool has newer versions of the key without it; it was deleted here or could not be read; ${FILL_GAP}`,
    );
  }

  /**
   * An older version that the source cannot send must not hold back the later ones. Its place in the history is then
   * gone, so another version has to show that the source serves.
   */
  async #skipUnreadable(thrown: unknown, version: SourceVersion, there: readonly SourceVersion[]): Promise<never> {
    const error = explained(thrown);
    const isUnreadable =
      thrown instanceof IncompleteDownloadError ||
      (thrown instanceof Refusal && thrown.status !== 429 && thrown.reason !== 'SlowDown');
    const other = there.findLast((each) => !each.isMarker && each !== version);
    if (error instanceof LeftOut || !isUnreadable || version === there.at(-1) || other === undefined) throw error;
    throw (await this.#isReadable(other)) ? new LeftOut(`it cannot be read: ${error.message}; ${FILL_GAP}`) : error;
  }

  /** Returns the versions that were added. */
  async #append(
    there: readonly SourceVersion[],
    newer: readonly SourceVersion[],
    own: readonly OwnVersion[],
    conflict: string | undefined,
  ): Promise<SourceVersion[]> {
    const { tally, deletes, doubt } = this.#options;
    const nullVersion = own.find(({ listed }) => listed.version === 0)?.listed;
    const appended: SourceVersion[] = [];
    let latest: VersionState | undefined = own.at(-1)?.listed;
    let goesOn = true;
    for (const version of newer) {
      const { key, id } = version;
      const isNull = id === NULL_ID;
      const append = async (): Promise<void> => {
        if (conflict !== undefined) {
          throw new LeftOut(`${conflict}; this version is not copied, and exists only at the source`);
        }
        const removes = isNull && version.isMarker && nullVersion?.isMarker === false;
        if (removes && (!deletes || doubt() !== undefined)) {
          throw new LeftOut('this delete marker would remove the copied null version, which only --delete may do');
        }
        const arrival = { key, id, modified: msToTime(version.modifiedMs), isNull, latest, nullVersion };
        latest = await this.#add(version, arrival).catch((thrown: unknown) =>
          this.#skipUnreadable(thrown, version, there),
        );
        appended.push(version);
        if (removes) tally.report.removed_versions++;
        tally.report.copied_versions++;
        tally.report.copied_bytes += version.size;
      };
      // After a failure the later versions wait too, so that the next run can keep the order.
      goesOn &&= await this.#attempt(key, id, append);
      tally.passed(version);
    }
    return appended;
  }

  async #add(version: SourceVersion, arrival: ImportedVersion): Promise<VersionState | undefined> {
    const { imports, large, from, dryRun } = this.#options;
    if (version.listed?.headers.has('x-amz-server-side-encryption-customer-algorithm') === true) {
      throw customerKeyNeeded();
    }
    if (!version.isMarker && !/^[\x21-\x7e]{1,128}$/.test(version.etag)) {
      throw new LeftOut('the source lists no usable ETag for it');
    }
    if (dryRun && !version.isMarker && ARCHIVE_CLASSES.has(version.storageClass)) {
      await new SourceDownload(from, version).checkReadable();
    }
    if (dryRun) return undefined;
    if (version.isMarker) return imports.addMarker(this.#bucket, arrival);
    // If the source itself has damaged bytes, they are still the only copy. A second read tells that from damage on the
    // way.
    const transfer = async (): Promise<VersionState> => {
      const first = await this.#transfer(version, arrival, undefined);
      const second = typeof first === 'string' ? await this.#transfer(version, arrival, first) : first;
      return typeof second === 'string'
        ? refuse('EBADMSG', 'the bytes from the source do not match its ETag or its checksum')
        : second;
    };
    return version.size < LARGE_BYTES_MIN ? transfer() : large.run(transfer);
  }

  /**
   * Returns the digest of the bytes, and stores nothing, if they contradict the ETag or the checksum.
   * @param accepted such a digest from an earlier read
   */
  async #transfer(
    version: SourceVersion,
    arrival: ImportedVersion,
    accepted: string | undefined,
  ): Promise<VersionState | string> {
    const { store, imports, hasher, from, tally } = this.#options;
    // As with an anonymous write, the quota of the bucket's owner is charged.
    const owner = { ...this.#options.owner, name: this.#bucket.owner };
    const { key, id, etag, size } = version;
    const storageClass = store.classes.numberOf(version.storageClass) || undefined;
    const draft = await store.draft(this.#bucket, key, size, storageClass, undefined, owner);
    let movedBytes = 0;
    try {
      const got = await new SourceDownload(from, version).into(draft, hasher, (bytes) => {
        movedBytes += bytes;
        tally.report.done_bytes += bytes;
      });
      const { metadata, tags, lock, checksum, parts, mismatch } = got;
      if (mismatch !== undefined && mismatch !== accepted) return mismatch;
      const isSuspect = mismatch !== undefined;
      const isShown = copiedDescription(metadata).size === metadata.size;
      if (tags !== '') metadata.set(TAGS, tags);
      metadata.set(
        MARK_ENTRY,
        markText({ ...arrival, etag }, { id: percentEncode(id), ...digestMutableParts(got), isSuspect }),
      );
      const state = await imports.put(this.#bucket, arrival, draft, {
        owner,
        etag,
        metadata,
        lock,
        checksum,
        parts,
        storageClass,
      });
      if (isSuspect) this.#leaveOut(version, SUSPECT);
      else if (!got.isVerified) tally.report.unverified_versions++;
      const reason =
        'it was copied, but S3 cannot show all of its metadata or tags here; the mount shows them as extended attributes';
      if (!isShown || objectTags(metadata).length < decodeTags(tags).length) this.#leaveOut(version, reason);
      if (got.lacksMetadata) {
        this.#leaveOut(version, 'it was copied without some metadata, which the source cannot send');
      }
      return state;
    } finally {
      tally.report.done_bytes -= movedBytes;
      await draft.close();
    }
  }

  /** Follows a change of the tags or the lock at the source, unless a client has changed the same here. */
  async #update(version: SourceVersion, { listed, info, mark }: OwnVersion): Promise<void> {
    const { store, from, hasObjectLock, dryRun, tally } = this.#options;
    if (info === undefined || mark === undefined) return;
    if (mark.isSuspect) this.#leaveOut(version, SUSPECT);
    const isAsMarked = ({ tags, lock }: ReturnType<typeof digestMutableParts>): boolean =>
      tags === mark.tags && lock === mark.lock;
    const hint = version.listed;
    if (
      hint &&
      isAsMarked(digestMutableParts({ tags: hint.tags, lock: lockOfHeaders((name) => hint.headers.get(name)) }))
    ) {
      return;
    }
    const wanted = await new SourceDownload(from, version).mutable(hasObjectLock);
    const theirs = digestMutableParts(wanted);
    const ours = digestMutableParts(mutableParts(info));
    if (isAsMarked(theirs)) return;
    const follows = (part: 'tags' | 'lock'): boolean => theirs[part] !== mark[part] && ours[part] !== theirs[part];
    if ((['tags', 'lock'] as const).some((part) => follows(part) && ours[part] !== mark[part])) {
      throw new LeftOut(
        'its tags or its lock have changed both at the source and in this pool, and stay as they are here',
      );
    }
    const unchanged = (metadata: Metadata): void => {
      if ([MARK_ENTRY, TAGS].some((name) => metadata.get(name) !== info.metadata.get(name))) {
        throw new ObjectError('ObjectChanged', 'a client has changed the key in this pool meanwhile');
      }
    };
    if (!dryRun) {
      const lock = {
        retention: wanted.lock.retention ?? null,
        legalHold: wanted.lock.legalHold,
        bypassGovernance: true,
      };
      if (follows('lock')) await store.versions.lock(this.#bucket, version.key, lock, listed.version, unchanged);
      // The mark comes last, so a run that ends before it repeats the update.
      const changes = new Map<string, string | undefined>([[MARK_ENTRY, markText(info, { ...mark, ...theirs })]]);
      if (follows('tags')) changes.set(TAGS, wanted.tags || undefined);
      await store.updateMetadata(this.#bucket, version.key, changes, listed.version, unchanged);
    }
    tally.report.updated_versions++;
  }

  /** Returns true if the source has a key that it no longer lists. @throws LeftOut if that key has changed there */
  async #isHidden(key: string, copied: readonly OwnVersion[]): Promise<boolean> {
    const { from } = this.#options;
    const etag = await etagAtSource(from, key);
    const id = copied.findLast(({ mark }) => mark !== undefined)?.mark?.id;
    const hasOlder = async (): Promise<boolean> =>
      from.isVersioned && id !== undefined && (await etagAtSource(from, key, parseSourceId(id))) !== undefined;
    if (etag === undefined && !(await hasOlder())) return false;
    if (etag !== copied.at(-1)?.info?.etag) {
      this.#options.tally.explain(key);
      throw new LeftOut('it has changed at the source, which no longer lists it; copy it by its name');
    }
    return true;
  }

  /** @param top the key's newest version in this pool, unless this run has added one */
  async #remove(
    key: string,
    stale: readonly OwnVersion[],
    there: readonly SourceVersion[],
    top: OwnVersion | undefined,
  ): Promise<void> {
    const { imports, origins, from, deletes, doubt, dryRun, tally } = this.#options;
    if (there.length === 0 && ((await historyAtSource(from, key)).length > 0 || (await this.#isHidden(key, stale)))) {
      return;
    }
    const rows = new Map((await origins.of(this.#bucket, key)).map(({ version, origin }) => [version, origin]));
    const kept = new Set(stale);
    for (const each of stale) {
      const { listed, mark } = each;
      const id = mark && parseSourceId(mark.id);
      await this.#attempt(key, id ?? versionIdText(listed.version), async () => {
        const isUnlisted = from.isVersioned && id !== undefined && !there.some((version) => version.id === id);
        if (isUnlisted && deletes && (await etagAtSource(from, key, id)) === each.info?.etag) {
          throw new LeftOut('it stays here despite --delete, because the source still serves it');
        }
        if (!deletes) throw new LeftOut('it was deleted at the source, and stays here unless --delete is given');
        const reason = doubt();
        if (reason !== undefined) throw new LeftOut(`it stays here despite --delete, because ${reason}`);
        if (!dryRun) await imports.remove(this.#bucket, listed, rows.get(listed.version));
        kept.delete(each);
        tally.report.removed_versions++;
      });
    }
    if (top !== undefined && stale.includes(top) && kept.size > 0) tally.explain(key);
  }
}
