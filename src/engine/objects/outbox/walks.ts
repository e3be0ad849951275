/**
 * Raises the events for the keys below a moved directory, and for the names of a file with hard links. One transaction
 * could not hold them, so it writes a row, and the keys are visited in steps. Each step reads the present state, so the
 * last event of a key is always right.
 */
import type { Clock } from '../../../base/async/clock.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { encodeEventWalk, eventWalkKey, type EventWalkRow } from '../../../metadata/index/schema/outbox-rows.js';
import { isDirectory, isRegular } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { DIRECTORY_DEPTH_MAX } from '../../namespace/limits.js';
import { findObject } from '../key-lookup.js';
import {
  type BucketAt,
  pathToObjectKey,
  findNameByHint,
  type BucketPath,
  findBucketPath,
  placeOfFile,
  type PlaceReader,
} from '../key-places.js';
import { KeyWalker } from '../key-walker.js';
import { pastPrefix } from '../keys.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { Emitter } from './emitter.js';

/** The moved directories whose keys still need events. The events of further moves count as dropped. */
const WALKS_MAX = 10_000;
/** No key lies below a longer path in a bucket, not even an escaped one. It bounds the row of a walk. */
const PATH_BYTES_MAX = 4096;

export interface WalksOptions {
  readonly metadataStore: MetadataStore;
  readonly clock: Pick<Clock, 'yield'>;
  /** The committed state. */
  readonly before: PlaceReader;
  /** Finds only the buckets whose events go somewhere. */
  readonly bucketAt: BucketAt;
  readonly onAdded: () => void;
}

/** Returns true if S3 shows the inode as an object: a regular file, or a directory that has an ETag. */
export const isObject = (row: InodeRow): boolean => isRegular(row.mode) || (isDirectory(row.mode) && row.etag !== '');

const below = (place: BucketPath | undefined, names: readonly string[]): BucketPath | undefined =>
  place && { bucket: place.bucket, names: [...place.names, ...names] };

export class Walks {
  readonly #options: WalksOptions;
  /** A walk moves to the end after each step, so that a large tree does not hold up the others. */
  readonly #bySerial = new Map<number, EventWalkRow>();
  readonly #movesOf = new Map<Ino, Set<number>>();
  #searches = 0;

  constructor(options: WalksOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#bySerial.size;
  }

  get isSearching(): boolean {
    return this.#searches > 0;
  }

  async load(): Promise<void> {
    const { metadataStore } = this.#options;
    await metadataStore.eachRow('eventWalk', 'the events of a moved directory', undefined, (row) =>
      this.#remember(row),
    );
  }

  /**
   * Notes that a directory has moved. If it leaves a tree that is still being walked, its keys had another name before
   * that too.
   */
  async moved(
    emitter: Emitter,
    row: InodeRow,
    from: BucketPath | undefined,
    to: BucketPath | undefined,
  ): Promise<void> {
    const name = await findNameByHint(this.#options.before, row);
    const inherited = name === undefined ? [] : await this.#above(row.parent, name);
    const places = [from, ...inherited.map(({ walk, names }) => below(this.#origin(walk), names))];
    const origins = places
      .filter((each) => each !== undefined)
      .filter(({ names }) => names.join('/').length <= PATH_BYTES_MAX);
    if (this.size + origins.length >= WALKS_MAX) {
      for (const place of [...origins, to]) {
        if (place !== undefined) emitter.drop(place.bucket);
      }
    } else if (origins.length === 0 && to !== undefined) {
      this.#add(emitter.change, { directory: row.ino });
    } else {
      for (const { bucket, names } of origins) {
        this.#add(emitter.change, { directory: row.ino, from: { bucket: bucket.directory, names } });
      }
    }
  }

  search(change: MetadataTransaction, bucket: Ino, files: readonly Ino[]): void {
    this.#add(change, { directory: bucket, files });
  }

  /** Raises the events that a walk would have raised for an object, which is about to lose its name. */
  async overtake(emitter: Emitter, parent: Ino, name: string, row: InodeRow): Promise<void> {
    const { before, bucketAt } = this.#options;
    if (!isObject(row)) return;
    for (const { walk, names } of await this.#above(parent, name)) {
      if (names.join('/') + (isDirectory(row.mode) ? '/' : '') >= walk.next) {
        await this.#announce(emitter, walk, names, row, await findBucketPath(before, bucketAt, parent, name));
      }
    }
  }

  /** Visits at most `keys` keys. The transaction must not have changed a name. */
  async step(emitter: Emitter, keys: number): Promise<void> {
    let left = keys;
    for (const walk of this.#bySerial.values()) {
      if (left <= 0) return;
      left -= 1 + (await this.#continue(emitter, walk, left));
    }
  }

  /** Returns the number of keys that have got events. */
  async #continue(emitter: Emitter, walk: EventWalkRow, keys: number): Promise<number> {
    const { metadataStore, clock } = this.#options;
    const { change } = emitter;
    let damaged = 0;
    const skip = (error: unknown): undefined => {
      damaged++;
      return metadataStore.skipDamaged('the event of a key', error);
    };
    const place = await this.#top(walk).catch(skip);
    // If the directory cannot be placed, its keys may be in any bucket.
    const buckets = damaged > 0 ? [...metadataStore.buckets.values()] : [place?.bucket, this.#origin(walk)?.bucket];
    const files = walk.files && new Set(walk.files);
    let raised = 0;
    let visited = 0;
    let next: string | undefined;
    for await (const { key, row } of new KeyWalker(metadataStore, clock, walk.directory, false, skip).paths(
      walk.next,
      pastPrefix(''),
    )) {
      next = key;
      if (raised >= keys || visited >= CHANGE_STEP_ROWS) break;
      visited++;
      next = undefined;
      if (files?.has(row.ino) === false) continue;
      const names = key.replace(/\/$/, '').split('/');
      await this.#announce(emitter, walk, names, row, below(place, names)).catch(skip);
      raised++;
    }
    for (; damaged > 0; damaged--) {
      for (const bucket of new Set(buckets)) {
        if (bucket !== undefined) emitter.drop(bucket);
      }
    }
    const rest = next === undefined ? undefined : { ...walk, next };
    if (rest === undefined) change.delete(eventWalkKey(walk.serial));
    else change.put(eventWalkKey(walk.serial), encodeEventWalk(rest));
    change.onCommit(() => {
      this.#forget(walk);
      if (rest !== undefined) this.#remember(rest);
    });
    return rest === undefined ? raised : keys;
  }

  async #top({ directory, files }: EventWalkRow): Promise<BucketPath | undefined> {
    const { before, bucketAt } = this.#options;
    const bucket = files && bucketAt(directory);
    if (bucket !== undefined) return { bucket, names: [] };
    const row = await before.inode(directory);
    return row && placeOfFile(before, bucketAt, row);
  }

  async #announce(
    emitter: Emitter,
    walk: EventWalkRow,
    names: readonly string[],
    row: InodeRow,
    place: BucketPath | undefined,
  ): Promise<void> {
    // A newer file has had its own event, and never had the old name.
    if (row.ino > walk.serial) return;
    const origin = below(this.#origin(walk), names);
    const [oldKey, newKey] = [origin, place].map((each) => each && pathToObjectKey(each, isDirectory(row.mode)));
    if (
      origin &&
      oldKey !== undefined &&
      (await findObject(emitter.change, origin.bucket.directory, oldKey)) === undefined
    ) {
      await emitter.raise({ name: 'ObjectRemoved:Delete', bucket: origin.bucket, key: oldKey, version: 0, moved: row });
    }
    if (place && newKey !== undefined) {
      await emitter.raise({ name: 'ObjectCreated:Put', bucket: place.bucket, key: newKey, version: row.version, row });
    }
  }

  #origin({ from }: EventWalkRow): BucketPath | undefined {
    const bucket = from && this.#options.bucketAt(from.bucket);
    return bucket && { bucket, names: from.names };
  }

  /** Returns the moves of the directories above a name, each with the path from its directory. */
  async #above(parent: Ino, name: string): Promise<{ walk: EventWalkRow; names: string[] }[]> {
    const { before } = this.#options;
    const found: { walk: EventWalkRow; names: string[] }[] = [];
    const passed: InodeRow[] = [];
    let row = this.#movesOf.size === 0 ? undefined : await before.inode(parent);
    while (row !== undefined) {
      for (const serial of this.#movesOf.get(row.ino) ?? []) {
        const walk = this.#bySerial.get(serial);
        const names = [name];
        for (const each of passed) names.unshift((await findNameByHint(before, each)) ?? '');
        if (walk !== undefined) found.push({ walk, names });
      }
      if (row.parent === row.ino || passed.length >= DIRECTORY_DEPTH_MAX) break;
      passed.push(row);
      row = await before.inode(row.parent);
    }
    return found;
  }

  #add(change: MetadataTransaction, fields: Omit<EventWalkRow, 'serial' | 'next'>): void {
    const walk = { ...fields, serial: change.newIno(), next: '' };
    change.put(eventWalkKey(walk.serial), encodeEventWalk(walk));
    change.onCommit(() => {
      this.#remember(walk);
      this.#options.onAdded();
    });
  }

  #remember(walk: EventWalkRow): void {
    this.#bySerial.set(walk.serial, walk);
    if (walk.files !== undefined) this.#searches++;
    else this.#movesOf.set(walk.directory, (this.#movesOf.get(walk.directory) ?? new Set<number>()).add(walk.serial));
  }

  #forget({ serial, directory, files }: EventWalkRow): void {
    this.#bySerial.delete(serial);
    if (files !== undefined) this.#searches--;
    const moves = this.#movesOf.get(directory);
    const wasListed = moves?.delete(serial) === true;
    if (wasListed && moves.size === 0) this.#movesOf.delete(directory);
  }
}
