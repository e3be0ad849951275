/**
 * Delays the event of a file that the mount writes until the file is closed. The first commit leaves a row for the
 * file, so its event follows after a crash too. Whatever else happens to the file raises that event first, which keeps
 * the order of its key.
 */
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { hasName, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { unannouncedKey } from '../../../metadata/index/schema/outbox-rows.js';
import { parseNumberKey, tableRange, TABLES } from '../../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../../metadata/index/schema/work-rows.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { ActiveInodes } from '../../namespace/inodes/active-inodes.js';
import { olderVersion } from '../history.js';
import { pathToObjectKey, type BucketPath, findBucketPath } from '../key-places.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { Emitter } from './emitter.js';
import type { Walks, WalksOptions } from './walks.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** A file that stays open gets its event once it has not changed for this long. */
export const QUIET_MS = 60_000;
/** The files with hard links whose names one walk searches. */
const LINKED_FILES_MAX = 1024;

interface Written {
  readonly atMs: number;
  /** The inode's `endedVersion` at the last change. Each open and close of a writer replaces that. */
  readonly session: InodeRow | undefined;
}

/** Stands for a file that is closed, and whose names must be searched. */
const LINKED: Written = { atMs: -Infinity, session: undefined };

export interface WrittenFilesOptions extends WalksOptions {
  readonly clock: Pick<Clock, 'yield' | 'monotonicMs'>;
  readonly activeInodes: ActiveInodes;
  readonly walks: Walks;
}

/** Returns true for an empty file without an ETag whose content has no recorded change. */
export const isBlank = ({ size, changes, etag }: InodeRow): boolean => size === 0 && changes === 0 && etag === '';

export class WrittenFiles {
  readonly #options: WrittenFilesOptions;
  /** The open files bound these, apart from the closed ones that the next sweep takes. */
  readonly #files = new Map<Ino, Written>();

  constructor(options: WrittenFilesOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#files.size;
  }

  has(ino: Ino): boolean {
    return this.#files.has(ino);
  }

  async load(): Promise<void> {
    const { metadataStore, clock } = this.#options;
    for await (const rows of pages(metadataStore.index, tableRange(TABLES.unannounced, CHANGE_STEP_ROWS), clock)) {
      for (const { key } of rows) {
        try {
          this.#files.set(parseNumberKey(key), { atMs: clock.monotonicMs(), session: undefined });
        } catch (error) {
          metadataStore.skipDamaged('the event of a file', error);
        }
      }
    }
  }

  /** Notes that the transaction creates a file. */
  created(change: MetadataTransaction, ino: Ino): void {
    change.put(unannouncedKey(ino), encodeNumber(0));
    this.#note(change, ino);
  }

  /** Notes that the transaction changes the content of a file, whose row was `old`. */
  async changed(emitter: Emitter, old: InodeRow, row: InodeRow): Promise<void> {
    const { activeInodes } = this.#options;
    const written = this.#files.get(old.ino);
    const isNewSession = written?.session !== activeInodes.get(old.ino)?.endedVersion && !isBlank(old);
    const isNewVersion = row.version !== old.version;
    const place = written === undefined || isNewSession || isNewVersion ? await this.#placeOf(old) : undefined;
    if (place !== undefined && place !== 'linked') {
      const key = isNewVersion ? pathToObjectKey(place) : undefined;
      // Even the empty state of a new file stays as a version if a client has seen it.
      const isKept =
        key !== undefined &&
        (await olderVersion(emitter.change, place.bucket.directory, key, old.version)) !== undefined;
      if (written !== undefined && (isNewSession || isKept)) await raiseCreated(emitter, place, old);
      if (key !== undefined && !isKept) await emitter.forget({ bucket: place.bucket, key, version: old.version });
    }
    if (written !== undefined) this.#note(emitter.change, old.ino);
    else if (place !== undefined) this.created(emitter.change, old.ino);
  }

  /**
   * Raises the event that a file is waiting for, with its committed state.
   * @param lost the name that the transaction takes from it, if that is known
   */
  async announce(emitter: Emitter, old: InodeRow, lost?: BucketPath): Promise<void> {
    const place = await this.#placeOf(old);
    await raiseCreated(emitter, place === 'linked' ? lost : place, old);
    if (place !== 'linked') this.#end(emitter.change, old.ino);
  }

  /** Returns at most `limit` files that are closed, or have been quiet for long. */
  due(limit: number): Ino[] {
    const { activeInodes, clock, walks } = this.#options;
    const quietMs = clock.monotonicMs() - QUIET_MS;
    const due: Ino[] = [];
    for (const [ino, written] of this.#files) {
      if (due.length === limit) break;
      if (written === LINKED ? !walks.isSearching : written.atMs < quietMs || !activeInodes.mayBeDirty(ino)) {
        due.push(ino);
      }
    }
    return due;
  }

  /** Raises the events of at most `limit` files. */
  async sweep(emitter: Emitter, limit: number): Promise<void> {
    const { metadataStore, activeInodes, before, bucketAt, walks } = this.#options;
    const { change } = emitter;
    const due = this.due(LINKED_FILES_MAX);
    const linked = due.filter((ino) => this.#files.get(ino) === LINKED);
    for (const ino of due.filter((each) => this.#files.get(each) !== LINKED).slice(0, limit)) {
      // A damaged row must not hold up the other files. `check` reports it.
      const row = await (async () => before.inode(ino))().catch(ignoreReportedElsewhere);
      const place = row && (await this.#placeOf(row).catch(ignoreReportedElsewhere));
      if (place === 'linked') {
        change.onCommit(() => this.#files.set(ino, LINKED));
      } else {
        if (row !== undefined) await raiseCreated(emitter, place, row);
        this.#end(change, ino);
        // The event names a version, which a later write through the open file must keep.
        change.onCommit(() => activeInodes.get(ino)?.endVersion());
      }
    }
    if (linked.length === 0) return;
    for (const { directory, versioning } of metadataStore.buckets.values()) {
      if (versioning === undefined && bucketAt(directory) !== undefined) walks.search(change, directory, linked);
    }
    for (const ino of linked) this.#end(change, ino);
  }

  /** Returns `linked` if the row does not lead to all names of the file. */
  async #placeOf(row: InodeRow): Promise<BucketPath | 'linked' | undefined> {
    const { before, bucketAt } = this.#options;
    if (!hasName(row)) return undefined;
    const name = row.links > 1 ? undefined : await findEntryName(before, row);
    return name === undefined ? 'linked' : findBucketPath(before, bucketAt, row.parent, name);
  }

  #note(change: MetadataTransaction, ino: Ino): void {
    const { activeInodes, clock, onAdded } = this.#options;
    change.onCommit(() => {
      this.#files.set(ino, { atMs: clock.monotonicMs(), session: activeInodes.get(ino)?.endedVersion });
      onAdded();
    });
  }

  #end(change: MetadataTransaction, ino: Ino): void {
    change.delete(unannouncedKey(ino));
    change.onCommit(() => this.#files.delete(ino));
  }
}

/** Raises the event ObjectCreated:Put for a file, if its path is a key. */
export async function raiseCreated(
  emitter: Emitter,
  place: BucketPath | undefined,
  row: InodeRow,
  isDir = false,
): Promise<void> {
  const key = place && pathToObjectKey(place, isDir);
  if (place && key !== undefined) {
    await emitter.raise({ name: 'ObjectCreated:Put', bucket: place.bucket, key, version: row.version, row });
  }
}
