/**
 * Brings one key up to date: it appends the source's newer versions in their order, and updates tags and locks. It never replaces or
 * removes content that a client has written in this pool, and never puts an older version on top of it.
 */
import type { Semaphore } from '../base/async/semaphore.js';
import { must } from '../base/assert.js';
import { asOperatingError, refuse } from '../base/errors.js';
import type { Hasher } from '../frontend/s3/hashing/hasher.js';
import { copiedDescription } from '../frontend/s3/operations/metadata.js';
import { decodeTags, objectTags, TAGS } from '../frontend/s3/protocol/tags.js';
import { parseQuery, percentEncode } from '../frontend/s3/protocol/request-uri.js';
import { LockError, toMs } from '../namespace/api/locks.js';
import { ObjectError, type Bucket, type Metadata, type ObjectStore, type Owner } from '../namespace/api/object-store.js';
import { versionIdText } from '../namespace/api/version-ids.js';
import { isSameState, type Arrival, type ImportedVersions, type VersionState } from '../objects/imports/imported-versions.js';
import { customerKeyNeeded, Download, explained, LeftOut, lockOfHeaders } from './download.js';
import {
  compareHistories,
  digestsOf,
  isCopied,
  MARK_ENTRY,
  markerConflict,
  markOf,
  markText,
  mutableOf,
  timeOf,
  type OwnVersion,
} from './history.js';
import { KEY_VERSIONS_MAX, LARGE_BYTES_MIN } from './limits.js';
import { etagAtSource, NULL_ID, sourceLists, type KeyPair, type SourceBucket, type SourceVersion } from './listings.js';
import { grantsToOthers } from './settings.js';
import { Refusal } from './source.js';
import type { Tally } from './tally.js';

export interface KeyCopierOptions {
  readonly store: ObjectStore;
  readonly imports: ImportedVersions;
  readonly hasher: Hasher;
  readonly large: Semaphore;
  readonly owner: Owner;
  readonly from: SourceBucket;
  readonly hasObjectLock: boolean;
  /** It is undefined only in a dry run. */
  readonly bucket: Bucket | undefined;
  readonly dryRun: boolean;
  /** Copied versions that the source no longer has are removed. */
  readonly deletes: boolean;
  /** Returns a reason why they must stay nevertheless, if there is one. */
  readonly doubt: () => string | undefined;
  readonly mayHaveAcls: boolean;
  readonly tally: Tally;
}

/** These would fail every other key too. */
const FATAL = new Set(['ENOSPC', 'EDQUOT', 'EROFS', 'ENOTCONN', 'ECANCELED']);

const SUSPECT = 'it was copied as the source sends it, but those bytes do not match its own ETag or checksum';

export class KeyCopier {
  /** The bucket may have objects that no migration has copied. */
  hasOwnObjects = false;
  readonly #options: KeyCopierOptions;
  #readsAcls: boolean;
  #rightsChecked: Promise<void> | undefined;

  constructor(options: KeyCopierOptions) {
    this.#options = options;
    this.#readsAcls = options.mayHaveAcls;
  }

  get #bucket(): Bucket {
    return must(this.#options.bucket, 'only a dry run has no bucket, and then no versions either');
  }

  async copy({ key, there, here }: KeyPair): Promise<void> {
    const { store, from, hasObjectLock, tally } = this.#options;
    const sample = there.find(({ isMarker }) => !isMarker);
    if (sample !== undefined) await (this.#rightsChecked ??= new Download(from, sample).checkRights(hasObjectLock));
    const own: OwnVersion[] = [];
    const isRead = await this.#attempt(key, null, async () => {
      for (const listed of here) {
        const info = listed.isMarker ? undefined : await store.head(this.#bucket, key, listed.version);
        own.push({ listed, info, mark: info && markOf(info) });
      }
    });
    this.hasOwnObjects ||= own.length < here.length || own.some((each) => !each.listed.isMarker && !isCopied(each));
    if (!isRead) return;
    const { matched, newer, gaps, extra } = compareHistories(there, own);
    for (const [version, mine] of matched)
      if (mine.mark !== undefined) await this.#attempt(key, version.id, () => this.#update(version, mine));
    for (const version of gaps) await this.#attempt(key, version.id, () => this.#explainGap(version));
    for (const version of [...matched.map(([each]) => each), ...gaps]) tally.passed(version);
    const replaced = await this.#append(key, newer, own);
    const current = there.at(-1);
    const conflict = markerConflict(there, here.at(-1), newer);
    if (current !== undefined && conflict !== undefined) this.#leaveOut(current, conflict);
    if (this.#readsAcls && current?.isMarker === false && !tally.hasFailed(key))
      await this.#attempt(key, current.id, () => this.#checkAcl(current));
    const stale = extra.filter((each) => isCopied(each) && !(replaced && each.listed.version === 0));
    if (Math.max(there.length, here.length) >= KEY_VERSIONS_MAX)
      return tally.problem({ key, version: null, reason: `only its newest ${KEY_VERSIONS_MAX} versions are copied`, failed: false });
    // A key that has failed keeps what it has, because that may be its only content.
    if (stale.length > 0 && !tally.hasFailed(key)) await this.#attempt(key, null, () => this.#remove(key, stale, there.length > 0));
  }

  /** @throws LeftOut if the object has an ACL that matters */
  async #checkAcl(version: SourceVersion): Promise<void> {
    const acl = await new Download(this.#options.from, version).acl().catch((thrown: unknown) => {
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
      const failed = !(error instanceof LeftOut || error instanceof LockError || reason === 'KeyTooLong' || reason === 'MetadataTooLarge');
      tally.problem({ key, version: id === NULL_ID && !from.isVersioned ? null : id, reason: error.message, failed });
      return !failed;
    }
  }

  #leaveOut({ key, id }: SourceVersion, reason: string): void {
    this.#options.tally.problem({ key, version: this.#options.from.isVersioned ? id : null, reason, failed: false });
  }

  async #explainGap(version: SourceVersion): Promise<void> {
    if (!version.isMarker) await new Download(this.#options.from, version).head();
    throw new LeftOut('this pool has newer versions of the key without it; it may have been deleted here');
  }

  /** Returns true if the null version was replaced. */
  async #append(key: string, newer: readonly SourceVersion[], own: readonly OwnVersion[]): Promise<boolean> {
    const { tally, deletes, doubt } = this.#options;
    const [top, ownNull] = [own.at(-1), own.find(({ listed }) => listed.version === 0)];
    const written = own.findLast((each) => !each.listed.isMarker && !isCopied(each));
    let latest: VersionState | undefined = top?.listed;
    let [isReplaced, goesOn] = [false, true];
    for (const version of newer) {
      const isNull = version.id === NULL_ID;
      const append = async (): Promise<void> => {
        const hides = written !== undefined && toMs(written.listed.modified) >= version.modifiedMs;
        if (hides || (isNull && ownNull !== undefined && !ownNull.listed.isMarker && !isCopied(ownNull)))
          throw new LeftOut('a client has written this key in this pool, and its content stays');
        const removes = isNull && version.isMarker && ownNull?.listed.isMarker === false;
        if (removes && (!deletes || doubt() !== undefined))
          throw new LeftOut('this delete marker would remove the copied null version, which only --delete may do');
        latest = await this.#add(version, { key, modified: timeOf(version.modifiedMs), isNull, latest, nullVersion: ownNull?.listed });
        isReplaced ||= isNull;
        if (removes) tally.report.removed_versions++;
        tally.report.copied_versions++;
        tally.report.copied_bytes += version.size;
      };
      // After a failure the later versions wait too, so that the next run can keep the order.
      goesOn &&= await this.#attempt(key, version.id, append);
      tally.passed(version);
    }
    return isReplaced;
  }

  async #add(version: SourceVersion, arrival: Arrival): Promise<VersionState | undefined> {
    const { imports, large, dryRun } = this.#options;
    if (version.listed?.headers.has('x-amz-server-side-encryption-customer-algorithm') === true) throw customerKeyNeeded();
    if (!version.isMarker && !/^[\x21-\x7e]{1,128}$/.test(version.etag)) throw new LeftOut('the source lists no usable ETag for it');
    if (dryRun) return undefined;
    if (version.isMarker) return imports.addMarker(this.#bucket, arrival);
    // If the source itself has damaged bytes, they are still the only copy. A second read tells that from damage on the way.
    const transfer = async (): Promise<VersionState> => {
      const first = await this.#transfer(version, arrival, undefined);
      const second = typeof first === 'string' ? await this.#transfer(version, arrival, first) : first;
      return typeof second === 'string' ? refuse('EBADMSG', 'the bytes from the source do not match its ETag or its checksum') : second;
    };
    return version.size < LARGE_BYTES_MIN ? transfer() : large.run(transfer);
  }

  /**
   * Returns the digest of the bytes, and stores nothing, if they contradict the ETag or the checksum.
   * @param accepted such a digest from an earlier read
   */
  async #transfer(version: SourceVersion, arrival: Arrival, accepted: string | undefined): Promise<VersionState | string> {
    const { store, imports, hasher, from, tally } = this.#options;
    // As with an anonymous write, the quota of the bucket's owner is charged.
    const owner = { ...this.#options.owner, name: this.#bucket.owner };
    const { key, id, etag, size } = version;
    const storageClass = store.classes.numberOf(version.storageClass) || undefined;
    const draft = await store.draft(this.#bucket, key, size, storageClass, undefined, owner);
    let movedBytes = 0;
    try {
      const got = await new Download(from, version).into(draft, hasher, (bytes) => {
        movedBytes += bytes;
        tally.report.done_bytes += bytes;
      });
      const { metadata, tags, lock, checksum, parts, mismatch } = got;
      if (mismatch !== undefined && mismatch !== accepted) return mismatch;
      const isSuspect = mismatch !== undefined;
      const isShown = copiedDescription(metadata).size === metadata.size;
      if (tags !== '') metadata.set(TAGS, tags);
      metadata.set(MARK_ENTRY, markText({ ...arrival, etag }, { id: percentEncode(id), ...digestsOf(got), isSuspect }));
      const state = await imports.put(this.#bucket, arrival, draft, { owner, etag, metadata, lock, checksum, parts, storageClass });
      if (isSuspect) this.#leaveOut(version, SUSPECT);
      else if (!got.isVerified) tally.report.unverified_versions++;
      const reason = 'it was copied, but S3 cannot show all of its metadata or tags here; the mount shows them as extended attributes';
      if (!isShown || objectTags(metadata).length < decodeTags(tags).length) this.#leaveOut(version, reason);
      if (got.lacksMetadata) this.#leaveOut(version, 'it was copied without some metadata, which the source cannot send');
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
    const isAsMarked = ({ tags, lock }: ReturnType<typeof digestsOf>): boolean => tags === mark.tags && lock === mark.lock;
    const hint = version.listed;
    if (hint && isAsMarked(digestsOf({ tags: hint.tags, lock: lockOfHeaders((name) => hint.headers.get(name)) }))) return;
    const wanted = await new Download(from, version).mutable(hasObjectLock);
    const [theirs, ours] = [digestsOf(wanted), digestsOf(mutableOf(info))];
    if (isAsMarked(theirs)) return;
    const follows = (part: 'tags' | 'lock'): boolean => theirs[part] !== mark[part] && ours[part] !== theirs[part];
    if ((['tags', 'lock'] as const).some((part) => follows(part) && ours[part] !== mark[part]))
      throw new LeftOut('its tags or its lock have changed both at the source and in this pool, and stay as they are here');
    const unchanged = (metadata: Metadata): void => {
      if ([MARK_ENTRY, TAGS].some((name) => metadata.get(name) !== info.metadata.get(name)))
        throw new ObjectError('ObjectChanged', 'a client has changed the key in this pool meanwhile');
    };
    if (!dryRun) {
      const lock = { retention: wanted.lock.retention ?? null, legalHold: wanted.lock.legalHold, bypassGovernance: true };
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
      from.isVersioned && id !== undefined && (await etagAtSource(from, key, parseQuery(`id=${id}`).get('id'))) !== undefined;
    if (etag === undefined && !(await hasOlder())) return false;
    if (etag !== copied.at(-1)?.info?.etag)
      throw new LeftOut('it has changed at the source, which no longer lists it; copy it by its name');
    return true;
  }

  /** @param isListed the source has listed the key */
  async #remove(key: string, stale: readonly OwnVersion[], isListed: boolean): Promise<void> {
    const { store, from, deletes, doubt, dryRun, tally } = this.#options;
    if (!isListed && ((await sourceLists(from, key)) || (await this.#isHidden(key, stale)))) return;
    for (const { listed, mark } of stale)
      await this.#attempt(key, mark?.id ?? versionIdText(listed.version), async () => {
        if (!deletes) throw new LeftOut('it was deleted at the source, and stays here unless --delete is given');
        const reason = doubt();
        if (reason !== undefined) throw new LeftOut(`it stays here despite --delete, because ${reason}`);
        const precondition = (now: VersionState | undefined): void => {
          if (!isSameState(now && { ...now, version: listed.version }, listed.isMarker ? undefined : listed))
            throw new ObjectError('ObjectChanged', 'a client has changed the key in this pool meanwhile');
        };
        if (!dryRun) await store.delete(this.#bucket, key, { version: listed.version, precondition });
        tally.report.removed_versions++;
      });
  }
}
