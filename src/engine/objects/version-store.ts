/**
 * Finds, lists, restores and locks the versions of keys. Every id that a caller learns here stays valid until it is
 * deleted by id (I12).
 */
import { must } from '../../base/assert.js';
import type { Clock } from '../../base/async/clock.js';
import { spanOfKey, type KeySpan } from '../../base/data/bucket-layout.js';
import { pages } from '../../metadata/index/kv/pages.js';
import { type InodeRow, hasName } from '../../metadata/index/schema/inode-row.js';
import {
  bucketVersionRange,
  decodeVersion,
  versionKey,
  versionRange,
  type VersionRow,
} from '../../metadata/index/schema/version-rows.js';
import { type LockChange, addsLock, withLock } from '../namespace/api/locks.js';
import { isDirectory } from '../namespace/api/modes.js';
import type { Ino } from '../namespace/api/namespace.js';
import type * as api from '../namespace/api/object-store.js';
import { ObjectError } from '../namespace/api/object-store.js';
import type { Cause } from '../namespace/api/outbox.js';
import type { LockedFiles } from '../namespace/files/locked-files.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';
import { readSteadily } from '../namespace/tree/mirror-directories.js';
import { restoreAccess } from '../namespace/tree/restored-access.js';
import { ContentDraft, type DraftOptions } from './content-draft.js';
import { committedRows, FileAccess } from './file-access.js';
import { fileOfDirectory, inodeOfVersion, newestContent, newestOlder, olderVersion } from './history.js';
import { findObject, summariseObject, type TreeReader } from './key-lookup.js';
import type { KeyTree } from './key-tree.js';
import { KeyWalker } from './key-walker.js';
import { keyBytes, toText } from './keys.js';
import { collect, inBytes, keyRange, type ListedKey, listedRange, keysInSpans } from './listing.js';
import { readMetadata } from './metadata.js';
import type { MountVersions } from './mount-versions.js';
import type { ObjectChanges } from './object-changes.js';
import { findBySourceId } from './source-ids.js';
import { checkObjectLock } from './versioning-rules.js';

/** The version rows that one scan reads to find keys. A listing skips the remaining rows of the last key. */
const KEY_SCAN_ROWS = 16;
/** The version rows that are read at a time for one key. */
const VERSION_SCAN_ROWS = 256;
/** A listing yields to the event loop after this many keys. */
const YIELD_KEYS = 32;

export interface VersionStoreOptions extends DraftOptions {
  readonly clock: Pick<Clock, 'now' | 'yield' | 'sleep'>;
  readonly changes: ObjectChanges;
  readonly tree: KeyTree;
  readonly mountVersions: MountVersions;
  readonly lockedFiles: LockedFiles;
}

/** Returns the inode of a version, by default the current one. The caller holds the lock. */
export async function findVersion(
  tree: TreeReader,
  rows: Pick<MetadataTransaction, 'get' | 'scan'>,
  { directory, versioning }: api.Bucket,
  key: string,
  version: api.VersionId | undefined,
): Promise<InodeRow | undefined> {
  const current = (await findObject(tree, directory, key))?.row;
  if (version === undefined || version === (versioning === undefined ? 0 : current?.version)) return current;
  const older = await olderVersion(rows, directory, key, version);
  return older === undefined || older.ino === 0 ? undefined : inodeOfVersion(tree, older);
}

function markerOf({ key, version, deleted }: VersionRow): api.DeleteMarker | undefined {
  return deleted && { isMarker: true, key: toText(key), version, modified: deleted };
}

export class VersionStore implements api.BucketVersions {
  readonly #options: VersionStoreOptions;

  constructor(options: VersionStoreOptions) {
    this.#options = options;
  }

  #accessOf(given: api.Bucket): FileAccess | undefined {
    const { metadataStore, changes } = this.#options;
    return given.requester && FileAccess.of(committedRows(metadataStore), changes.checkBucket(given), given.requester);
  }

  list(bucket: api.Bucket, options: Parameters<api.BucketVersions['list']>[1]): Promise<api.VersionListing> {
    return readSteadily(this.#options, listedRange(bucket, options), () =>
      this.#options.changes.listing(bucket, options.span, (spans) => this.#list(bucket, options, spans)),
    );
  }

  async #list(
    bucket: api.Bucket,
    given: api.ObjectListOptions & { readonly afterVersion?: api.VersionId | undefined },
    spans: readonly KeySpan[],
  ): Promise<api.VersionListing> {
    const options = inBytes(given);
    const { limit } = options;
    const items: (api.ListedVersion | { readonly key: string; readonly version: undefined })[] = [];
    // A key that was found may have no versions left to list, so a page can take several rounds.
    for (let after: string | undefined = options.after; after !== undefined && items.length <= limit;) {
      const continues = after === options.after && given.afterVersion !== undefined;
      const keys = await this.#keys(
        bucket,
        spans,
        { ...options, after, limit: limit + 1 - items.length },
        continues ? after : undefined,
      );
      for (const [at, { key, row }] of keys.found.entries()) {
        if (items.length > limit) break;
        const afterVersion = key === options.after ? given.afterVersion : undefined;
        if (row === undefined) items.push({ key: toText(key), version: undefined });
        else items.push(...(await this.#of(bucket, key, limit + 1 - items.length, afterVersion)));
        if (at % YIELD_KEYS === YIELD_KEYS - 1) await this.#options.clock.yield();
      }
      after = keys.hasMore ? keys.found.at(-1)?.key : undefined;
    }
    const page = items.slice(0, limit);
    const last = page.at(-1);
    return {
      versions: await this.#settled(page.filter((item) => item.version !== undefined)),
      prefixes: page.flatMap(({ key, version }) => (version === undefined ? key : [])),
      next: last !== undefined && items.length > limit ? { key: last.key, version: last.version } : undefined,
    };
  }

  /** Returns the first keys and common prefixes that have a file or a version row. It takes no lock. */
  async #keys(
    bucket: api.Bucket,
    spans: readonly KeySpan[],
    options: api.ObjectListOptions,
    first: string | undefined,
  ): Promise<{ found: ListedKey<unknown>[]; hasMore: boolean }> {
    const { metadataStore, clock, changes } = this.#options;
    const { directory } = changes.checkBucket(bucket);
    const access = this.#accessOf(bucket);
    const walker = new KeyWalker(metadataStore, clock, directory).visibleTo(access);
    const older = (from: string, end: string): AsyncGenerator<{ key: string; row: unknown }, void, undefined> =>
      this.#olderKeys(directory, from, end, access);
    const byKey = new Map<string, ListedKey<unknown>>();
    // A key can move between the table and the tree in both directions. In this order, one of the walks finds it.
    for (const keys of [older, walker.escaped, walker.paths, older]) {
      for (const item of await collect(keysInSpans<unknown>(spans, keys), options, first)) byKey.set(item.key, item);
    }
    const found = [...byKey.values()].sort((a, b) => (a.key < b.key ? -1 : 1));
    return { found: found.slice(0, options.limit), hasMore: found.length > options.limit };
  }

  async *#olderKeys(
    bucket: Ino,
    from: string,
    end: string,
    access: FileAccess | undefined,
  ): AsyncGenerator<{ key: string; row: unknown }, void, undefined> {
    const { metadataStore, clock } = this.#options;
    for (let start: Uint8Array = versionKey(bucket, from, 0), scans = 1; ; scans++) {
      const rows = await metadataStore.index.scan({ ...bucketVersionRange(bucket, KEY_SCAN_ROWS), start });
      const keys = [...new Set(rows.map((row) => decodeVersion(row).key))];
      for (const key of keys) {
        if (key >= end) return;
        if (access === undefined || (await access.may('list', key))) yield { key, row: true };
      }
      if (rows.length < KEY_SCAN_ROWS) return;
      start = versionRange(bucket, must(keys.at(-1), 'the scan was full'), 1).end;
      if (scans % YIELD_KEYS === 0) await clock.yield();
    }
  }

  async of(bucket: api.Bucket, key: string, limit: number, after?: api.VersionId): Promise<api.ListedVersion[]> {
    const read = (): Promise<api.ListedVersion[]> =>
      this.#options.changes.listing(bucket, spanOfKey(keyBytes(key)), () =>
        this.#of(bucket, keyBytes(key), limit, after),
      );
    return this.#settled(await readSteadily(this.#options, keyRange(bucket, key), read));
  }

  async #settled(versions: api.ListedVersion[]): Promise<api.ListedVersion[]> {
    await this.#options.mountVersions.settled(versions.reduce((highest, { version }) => Math.max(highest, version), 0));
    return versions;
  }

  /** If the version `after` is gone and its place is unknown, this repeats versions rather than omit any. */
  async #of(
    given: api.Bucket,
    key: string,
    limit: number,
    after: api.VersionId | undefined,
  ): Promise<api.ListedVersion[]> {
    const { metadataStore, changes, mountVersions } = this.#options;
    const { index } = metadataStore;
    return metadataStore.exclusively(async () => {
      const { directory, versioning } = changes.checkBucket(given);
      const access = this.#accessOf(given);
      if (access !== undefined && !(await access.may('list', key))) return [];
      const current = (await findObject(metadataStore, directory, key))?.row;
      const previous = after === undefined ? undefined : await olderVersion(index, directory, key, after);
      const below = previous?.order ?? (after === undefined || after === 0 ? Number.MAX_SAFE_INTEGER : after);
      const found: api.ListedVersion[] = [];
      const version = versioning === undefined ? 0 : current?.version;
      if (current !== undefined && previous === undefined && version !== after && (version ?? 0) < below) {
        mountVersions.shown(current);
        found.push({ ...summariseObject(key, current), version: version ?? 0, isMarker: false, isLatest: true });
      }
      const latest = current === undefined ? await newestOlder(index, directory, key) : undefined;
      const olderRows = versioning === undefined ? [] : await this.#olderRows(directory, key, below, limit, access);
      for (const row of olderRows) {
        // An older version can become the current one again.
        mountVersions.shown(row);
        const shown = markerOf(row) ?? {
          ...summariseObject(key, await inodeOfVersion(metadataStore, row)),
          isMarker: false as const,
        };
        found.push({ ...shown, isLatest: row.version === latest?.version });
      }
      return found.slice(0, limit);
    });
  }

  /** Returns at most `limit` rows whose order is less than `below`, the newest first. */
  async #olderRows(
    bucket: Ino,
    key: string,
    below: number,
    limit: number,
    access: FileAccess | undefined,
  ): Promise<VersionRow[]> {
    const { metadataStore } = this.#options;
    const { index } = metadataStore;
    const isHidden = async (row: VersionRow): Promise<boolean> =>
      row.ino !== 0 && (await access?.may('list', key, await inodeOfVersion(metadataStore, row))) === false;
    const rows: VersionRow[] = [];
    const range = versionRange(bucket, key, Math.max(1, Math.min(limit, VERSION_SCAN_ROWS)));
    if (below > 1) {
      for await (const page of pages(index, { ...range, start: versionKey(bucket, key, below - 1) })) {
        for (const row of page.map(decodeVersion)) {
          if (access === undefined || !(await isHidden(row))) rows.push(row);
        }
        if (rows.length >= limit) break;
      }
    }
    const nullVersion = await olderVersion(index, bucket, key, 0);
    if (nullVersion !== undefined && nullVersion.order < below && !(await isHidden(nullVersion))) {
      rows.push(nullVersion);
    }
    return rows.sort((a, b) => b.order - a.order).slice(0, limit);
  }

  marker(bucket: api.Bucket, key: string, version?: api.VersionId): Promise<api.DeleteMarker | undefined> {
    return readSteadily(this.#options, keyRange(bucket, key), () => this.#marker(bucket, key, version));
  }

  async #marker(bucket: api.Bucket, text: string, version?: api.VersionId): Promise<api.DeleteMarker | undefined> {
    const { metadataStore, changes, mountVersions } = this.#options;
    const key = keyBytes(text);
    const row = await metadataStore.exclusively(async () => {
      const { directory, versioning } = changes.checkKey(bucket, key);
      if (versioning === undefined) return undefined;
      await this.#accessOf(bucket)?.check('read', key);
      if (version !== undefined) return olderVersion(metadataStore.index, directory, key, version);
      return (await findObject(metadataStore, directory, key))
        ? undefined
        : newestOlder(metadataStore.index, directory, key);
    });
    await mountVersions.settled(row?.version ?? 0);
    return row && markerOf(row);
  }

  async bySourceId(bucket: api.Bucket, key: string, id: string): Promise<api.VersionId | undefined> {
    const find = (): Promise<api.VersionId | undefined> => findBySourceId(this.#options, bucket.directory, key, id);
    return readSteadily(this.#options, keyRange(bucket, key), () =>
      this.#options.changes.listing(bucket, spanOfKey(keyBytes(key)), find),
    );
  }

  async restore(bucket: api.Bucket, text: string, version: api.VersionId): Promise<api.ObjectSummary | undefined> {
    const { metadataStore, changes, tree } = this.#options;
    const key = keyBytes(text);
    const find = (change: MetadataTransaction): Promise<InodeRow | undefined> =>
      findVersion(change, change, changes.checkKey(bucket, key, change), key, version);
    const source = await changes.run(find);
    if (source === undefined) return undefined;
    const unchanged = async (change: MetadataTransaction): Promise<InodeRow> => {
      const row = await find(change);
      if (row?.ino === source.ino && row.changes === source.changes) return row;
      throw new ObjectError('ObjectChanged', 'the version was deleted or moved while it was being restored');
    };
    const draft = new ContentDraft(this.#options, undefined);
    try {
      if (!isDirectory(source.mode)) await draft.copyFile(source, unchanged);
      return await changes.run(async (change, now) => {
        const row = await unchanged(change);
        const copy = isDirectory(row.mode)
          ? await fileOfDirectory(change, metadataStore.index, row)
          : await draft.takeCopy(change, row);
        const at = { change, now, bucket: changes.checkBucket(bucket), key };
        const { directory } = at.bucket;
        const latest = (await findObject(change, directory, key))?.row ?? (await newestContent(change, directory, key));
        const limits =
          latest === undefined || isDirectory(latest.mode) ? undefined : { present: [latest], isExposed: false };
        const limited = await restoreAccess(change, change, { source: copy, row: copy }, limits);
        return summariseObject(key, await tree.restore(at, limited.row));
      });
    } finally {
      await draft.close();
    }
  }

  async lock(
    given: api.Bucket,
    text: string,
    lock: LockChange,
    version?: api.VersionId,
    check?: api.MetadataCheck,
    cause?: Cause,
  ): Promise<boolean> {
    const { changes, tree, mountVersions, lockedFiles } = this.#options;
    const key = keyBytes(text);
    /**
     * Returns the row with its future lock if the mount is writing the file, whose changes must then be committed
     * first.
     */
    const attempt = (flushed: Ino | undefined): Promise<boolean | InodeRow> =>
      changes.run(async (change, now) => {
        const bucket = changes.checkKey(given, key, change);
        checkObjectLock(bucket);
        const row = await findVersion(change, change, bucket, key, version);
        await FileAccess.of(change, bucket, given.requester)?.check(row === undefined ? 'read' : 'modify', key, row);
        if (row === undefined) return false;
        check?.(await readMetadata(change, row));
        mountVersions.shown(row);
        if (row.ino !== flushed && hasName(row) && addsLock(lock) && lockedFiles.needsFlush(row.ino)) {
          return withLock(row, lock, change.clockWatch.trustedMs);
        }
        await tree.lock({ change, now, bucket, key }, row, lock, cause);
        return true;
      });
    let result = await attempt(undefined);
    while (typeof result !== 'boolean') {
      const locked = result;
      result = await lockedFiles.whileLocking(
        locked.ino,
        () => locked,
        changes.flushKernel,
        () => attempt(locked.ino),
      );
    }
    return result;
  }
}
