/**
 * Joins the parts of a directory in a bucket whose keys are in several partitions. A file comes from the partition that
 * owns its key, and a sub-directory from the first that has keys in it.
 */
import { sha256Of } from '../../../base/crypto/sha256.js';
import {
  holds,
  intersection,
  overlaps,
  ALL_KEYS,
  KEYS_END,
  type KeySpan,
  type OwnedSpan,
} from '../../../base/data/bucket-layout.js';
import { isErrno, refuse } from '../../../base/errors.js';
import { isDirectory } from '../../../engine/namespace/api/modes.js';
import type { Attributes, DirectoryEntry } from '../../../engine/namespace/api/namespace.js';
import { ESCAPED_KEYS_DIRECTORY } from '../../../engine/objects/keys.js';
import type { SplitPath } from '../protocol.js';
import type { MountedPartitions } from './partitions.js';
import type { RemotePartition } from './remote-partition.js';

/** An offset in a listing has the offset in one partition, that partition's place among the owners, and a signature. */
const OWNER_UNIT = 2 ** 36;
export const SIGNATURE_UNIT = 2 ** 44;
const SIGNATURES = 255;

export function refuseMovedListing(): never {
  return refuse('ESTALE', 'keys of the directory have moved to another partition while it was listed');
}

/** The names below `.s3-keys` are escaped, so any partition may have any of them. */
const isEscaped = (path: readonly string[]): boolean => path[0] === ESCAPED_KEYS_DIRECTORY;

function keysBelow(path: readonly string[]): KeySpan {
  const prefix = path.map((name) => `${name}/`).join('');
  return isEscaped(path) ? ALL_KEYS : { start: prefix, end: prefix + KEYS_END };
}

export class SplitDirectory {
  /** The ranges that have keys in the directory, cut to it. */
  readonly #ranges: readonly OwnedSpan[];

  private constructor(
    private readonly partitions: MountedPartitions,
    private readonly place: SplitPath,
    ranges: readonly OwnedSpan[],
  ) {
    const span = keysBelow(place.path);
    this.#ranges = ranges
      .filter((range) => overlaps(range, span))
      .map((range) => ({ ...range, ...intersection(range, span) }));
  }

  /** @param asked reads the layout */
  static async open(partitions: MountedPartitions, asked: RemotePartition, place: SplitPath): Promise<SplitDirectory> {
    const { ok: layout } = await asked.link.ask('layout', [place.bucket]);
    return new SplitDirectory(partitions, place, layout?.ranges ?? refuse('ESTALE', 'the bucket has been deleted'));
  }

  /** Changes, almost certainly, when a key of the directory gets another owner. It is never 0. */
  get signature(): number {
    return 1 + (sha256Of(JSON.stringify(this.#ranges)).readUInt32LE() % SIGNATURES);
  }

  hasSameOwners(other: SplitDirectory): boolean {
    return JSON.stringify(this.#ranges) === JSON.stringify(other.#ranges);
  }

  async lookup(name: string): Promise<Attributes | undefined> {
    for (const owner of this.#owners(name)) {
      const found = await this.#inOwner(owner, (partition, { ino }) => partition.lookup(ino, name));
      if (found?.found !== undefined && this.#mayHave(owner, name, found.found.mode)) return found.found;
    }
    return undefined;
  }

  /** Returns the next entries, or none at the end. @throws OperatingError ESTALE */
  async readdir(offset: number): Promise<DirectoryEntry[]> {
    const { signature } = this;
    if (offset > 0 && Math.floor(offset / SIGNATURE_UNIT) !== signature) refuseMovedListing();
    const owners = this.#owners();
    let after = offset % OWNER_UNIT;
    for (let at = Math.floor((offset % SIGNATURE_UNIT) / OWNER_UNIT); at < owners.length;) {
      const from = after;
      const owner = owners[at] ?? 0;
      const listed = await this.#inOwner(owner, (partition, { ino }) => partition.readdir(ino, from));
      const entries: DirectoryEntry[] = [];
      for (const entry of listed?.found ?? []) {
        const nextOffset = signature * SIGNATURE_UNIT + at * OWNER_UNIT + entry.nextOffset;
        const isDots = entry.name === '.' || entry.name === '..';
        // The first partition that has the directory is at offset 0 of the whole listing.
        const isShown = isDots ? offset === 0 || from > 0 : await this.#isShown(owner, entry);
        if (isShown) entries.push({ ...entry, nextOffset, lastOffset: undefined });
      }
      if (entries.length > 0) return entries;
      after = listed?.found.at(-1)?.nextOffset ?? 0;
      if (after === 0) at++;
    }
    return [];
  }

  /** Returns the partitions that may have a name, or any name, in the order of their keys. */
  #owners(name?: string): number[] {
    const path = name === undefined ? undefined : [...this.place.path, name];
    const mayHave = (range: OwnedSpan): boolean =>
      path === undefined || holds(range, path.join('/')) || overlaps(range, keysBelow(path));
    return [...new Set(this.#ranges.filter(mayHave).map(({ partition }) => partition))];
  }

  /** A partition may still have, or already have, copies of keys that belong to another. */
  #mayHave(owner: number, name: string, mode: number): boolean {
    const path = [...this.place.path, name];
    const own = this.#ranges.filter(({ partition }) => partition === owner);
    if (isDirectory(mode) || isEscaped(path)) return own.some((range) => overlaps(range, keysBelow(path)));
    return own.some((range) => holds(range, path.join('/')));
  }

  async #isShown(owner: number, { name, ino, type }: DirectoryEntry): Promise<boolean> {
    if (!this.#mayHave(owner, name, type)) return false;
    return this.#owners(name)[0] === owner || (await this.lookup(name))?.ino === ino;
  }

  /** Resolves with undefined if the partition lacks the directory. */
  async #inOwner<T>(
    owner: number,
    read: (partition: RemotePartition, directory: Attributes) => Promise<T>,
  ): Promise<T | undefined> {
    const partition = this.partitions.get(owner);
    const directory = await partition.bucketDirectory(this.place.bucket, this.place.path);
    try {
      return directory && (await read(partition, directory));
    } catch (thrown) {
      if (!isErrno(thrown, 'ESTALE')) throw thrown;
      return undefined;
    }
  }
}
