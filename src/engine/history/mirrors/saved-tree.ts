/** One directory's tree in a snapshot. It lists the links in that tree, and tells whether an inode belongs to it. */
import { isDeepStrictEqual } from 'node:util';
import { LRUCache } from 'lru-cache';
import type { Clock, Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import type { Row } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import type { BucketRow } from '../../../metadata/index/schema/bucket-rows.js';
import { decodeDirent, decodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import { changedInode, hasName, type InodeRow, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { tableRows } from '../../../metadata/index/schema/table-rows.js';
import { orderRange, TABLES } from '../../../metadata/index/schema/tables.js';
import {
  bucketVersionRange,
  decodeVersion,
  decodeVersionLink,
  versionLinkKey,
  type VersionRow,
} from '../../../metadata/index/schema/version-rows.js';
import { withAclId } from '../../namespace/api/access-settings.js';
import { fileType, isDirectory, S_IFDIR, S_IFREG } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import type { NamePlace, NodeLink, TreePath, VersionPlace } from '../../namespace/api/tree-changes.js';
import { DIRECTORY_DEPTH_MAX } from '../../namespace/limits.js';
import { PATH_DIRECTORIES_MAX } from '../limits.js';
import { olderVersion } from '../../objects/history.js';
import { SavedState, type RowSource } from '../snapshots/saved-state.js';
import { nameInKey, StatePaths } from '../snapshots/state-paths.js';
import { ACCESS_ACL } from '../../namespace/api/acl.js';
import { readStoredXattr } from '../../namespace/tree/private-paths.js';
import { findEntryName } from '../../namespace/transactions/entry-names.js';
import { IdSet } from '../../../base/data/id-set.js';
import { type Included, includedNames } from '../../namespace/api/included-paths.js';
import { type FilterOptions, LinkFilter } from './link-filter.js';
import { withHold } from '../../namespace/api/held-access.js';

/** The links that are visited between two yields. Each takes about ten reads. */
const YIELD_LINKS = 64;

/** A name, an older version or a delete marker. A marker has the inode 0, and a time. */
export interface SavedLink {
  readonly place: NamePlace | VersionPlace;
  readonly ino: Ino;
  readonly type: number;
  readonly deleted?: Time | undefined;
}

/** Returns the directory of a name, or the bucket of a version. */
export const linkDirectory = (place: NamePlace | VersionPlace): Ino =>
  place.kind === 'name' ? place.parent : place.bucket;

function linkOfVersion({ bucket, key, version, order, ino, deleted }: VersionRow): SavedLink {
  return { place: { kind: 'version', bucket, key, version, order }, ino, type: S_IFREG, deleted };
}

/** Decodes a row of the table of names or of versions. */
export function linkOfRow(row: Row): SavedLink {
  if (row.key[0] === TABLES.version) return linkOfVersion(decodeVersion(row));
  return { place: { kind: 'name', ...nameInKey(row.key) }, ...decodeDirent(row.value) };
}

/** Returns 0 if the tree has no such file. */
export async function findLinkedInode(state: SavedState, top: Ino, { path, version }: TreePath): Promise<Ino> {
  let ino = top;
  for (const name of path) ino &&= (await state.dirent(ino, name))?.ino ?? 0;
  if (version !== undefined) ino &&= (await olderVersion(state, ino, version.key, version.id))?.ino ?? 0;
  return ino;
}

export class SavedTree {
  readonly state: SavedState;
  /** The buckets of the whole pool, by their directories. */
  readonly buckets = new Map<Ino, BucketRow>();
  /** The directories that only lead to included paths, each with the names that it keeps. */
  readonly limited = new Map<Ino, ReadonlySet<string>>();
  readonly filter: LinkFilter | undefined;
  /** The directories that have the names in `limited`. */
  readonly #kept = new Set<Ino>();
  readonly #paths: StatePaths;
  readonly #isInside = new LRUCache<Ino, boolean>({ max: PATH_DIRECTORIES_MAX });
  /** All inodes of the tree. They are collected only for a file whose row does not tell where its names are. */
  #members: IdSet | undefined;
  #steps = 0;
  #closedTop: InodeRow | undefined;

  private constructor(
    source: RowSource,
    private readonly clock: Pick<Clock, 'yield'>,
    snapshot: Pick<Snapshot, 'id' | 'full' | 'excluded'>,
    readonly top: Ino,
    filter: FilterOptions | undefined,
  ) {
    this.state = new SavedState(source, snapshot, clock, snapshot.full);
    this.#paths = new StatePaths(this.state, clock);
    this.filter = filter && new LinkFilter(this.#paths, top, filter);
  }

  /** @param snapshot the id Infinity selects the live rows, of a tree that does not change meanwhile */
  static async open(
    source: RowSource,
    clock: Pick<Clock, 'yield'>,
    snapshot: Pick<Snapshot, 'id' | 'full' | 'excluded'>,
    top: Ino,
    { included, filter }: { readonly included?: Included; readonly filter?: FilterOptions | undefined } = {},
  ): Promise<SavedTree> {
    const tree = new SavedTree(source, clock, snapshot, top, filter);
    for await (const bucket of tableRows(tree.state, 'bucket', clock)) {
      tree.buckets.set(bucket.directory, withHold(withAclId(bucket), undefined));
    }
    await tree.#limit(top, [], included);
    return tree;
  }

  /** A bucket that keeps only some of its names becomes a plain directory. */
  async #limit(directory: Ino, path: readonly string[], included: Included): Promise<void> {
    const names = includedNames(included, path);
    if (names === undefined) return;
    this.limited.set(directory, names);
    this.buckets.delete(directory);
    for (const name of names) {
      const entry = await this.state.dirent(directory, name);
      if (entry?.type !== S_IFDIR) continue;
      this.#kept.add(entry.ino);
      await this.#limit(entry.ino, [...path, name], included);
    }
  }

  /** Whether a link in one of the tree's directories belongs to the tree. */
  async admits({ place, type }: Pick<SavedLink, 'place' | 'type'>): Promise<boolean> {
    const names = this.limited.get(linkDirectory(place));
    if (names !== undefined) return place.kind === 'name' && names.has(place.name);
    return this.filter?.admits(place, type === S_IFDIR) ?? true;
  }

  async #holds(place: NamePlace | VersionPlace, { mode }: InodeRow): Promise<boolean> {
    return (await this.contains(linkDirectory(place))) && this.admits({ place, type: fileType(mode) });
  }

  get #isWhole(): boolean {
    return this.limited.size === 0 && this.filter === undefined && !this.state.hasExclusions;
  }

  /** Lets other work run now and then. */
  pause(): Promise<void> | undefined {
    this.#steps++;
    return this.#steps % YIELD_LINKS === 0 ? this.clock.yield() : undefined;
  }

  /** Lets the top stand in for the directories above it, if one of them keeps other users out. */
  async closeTopIfPrivate(): Promise<void> {
    const top = await this.row(this.top);
    // A mode must agree with its ACL.
    if ((await readStoredXattr(this.state, top, ACCESS_ACL)) !== undefined) return;
    let above = top;
    for (let depth = 0; above.ino !== ROOT_INO && depth < DIRECTORY_DEPTH_MAX; depth++) {
      above = await this.row(above.parent);
      if ((above.mode & 0o001) === 0) this.#closedTop = changedInode(top, { mode: top.mode & ~0o077 });
    }
  }

  async linkedInode(ino: Ino): Promise<InodeRow | undefined> {
    return ino === this.#closedTop?.ino ? this.#closedTop : this.state.linkedInode(ino);
  }

  async row(ino: Ino): Promise<InodeRow> {
    return (
      (await this.linkedInode(ino)) ?? refuse('EIO', `inode ${ino} is missing`, 'Run "ostraka check" on the pool.')
    );
  }

  /** Visits the entries of a directory in the order of their creation, and then its versions. */
  eachLink(directory: Ino, visit: (link: SavedLink) => Promise<void>): Promise<void> {
    if (this.#isWhole) return this.eachStoredLink(directory, visit);
    return this.eachStoredLink(directory, async (link) => {
      if (await this.admits(link)) await visit(link);
    });
  }

  /** Visits each link of a directory, including those that the tree leaves out. */
  async eachStoredLink(directory: Ino, visit: (link: SavedLink) => Promise<void>): Promise<void> {
    for await (const rows of pages(this.state, orderRange(directory, 0, CHANGE_STEP_ROWS))) {
      for (const { value } of rows) {
        const { name, ino, type } = decodeOrder(value);
        const place = { kind: 'name', parent: directory, name } as const;
        await visit({ place, ino, type });
        await this.pause();
      }
    }
    if (this.buckets.get(directory)?.versioning === undefined) return;
    for await (const rows of pages(this.state, bucketVersionRange(directory, CHANGE_STEP_ROWS), this.clock)) {
      for (const row of rows) {
        await visit(linkOfRow(row));
        await this.pause();
      }
    }
  }

  /** Whether the snapshot has this very link, even if the tree leaves it out. */
  async stores(link: SavedLink): Promise<boolean> {
    const { place, ino } = link;
    if (place.kind === 'name') return (await this.state.dirent(place.parent, place.name))?.ino === ino;
    const version = await olderVersion(this.state, place.bucket, place.key, place.version);
    return version !== undefined && isDeepStrictEqual(linkOfVersion(version), link);
  }

  /** Visits every link of the tree. */
  async walk(visit: (link: SavedLink) => Promise<void> | void, directory = this.top): Promise<void> {
    await this.eachLink(directory, async (link) => {
      await visit(link);
      if (link.type === S_IFDIR) await this.walk(visit, link.ino);
    });
  }

  /** Returns true if the directory exists, and is the top or lies below it. */
  async contains(directory: Ino): Promise<boolean> {
    const climbed: Ino[] = [];
    let isInside = directory === this.top || this.#isInside.get(directory);
    for (let at = directory; isInside === undefined;) {
      climbed.push(at);
      const row = at === ROOT_INO || climbed.length > DIRECTORY_DEPTH_MAX ? undefined : await this.state.inode(at);
      const isLeftOut = row === undefined || (this.limited.has(row.parent) && !this.#kept.has(at));
      at = row?.parent ?? 0;
      isInside = !isLeftOut && (at === this.top || this.#isInside.get(at));
    }
    for (const ino of climbed.reverse()) {
      const place: NodeLink | undefined =
        isInside && this.filter !== undefined ? await this.placeOfDirectory(ino) : undefined;
      if (place?.kind === 'name') isInside = await this.admits({ place, type: S_IFDIR });
      this.#isInside.set(ino, isInside);
    }
    return isInside;
  }

  /** Returns the row of an inode that has a link in the tree. */
  async member(ino: Ino): Promise<InodeRow | undefined> {
    const row = await this.linkedInode(ino);
    return row !== undefined && (await this.has(row)) ? row : undefined;
  }

  /** Returns true if an inode of the snapshot has a link in the tree. */
  async has(row: InodeRow): Promise<boolean> {
    if (this.top === ROOT_INO && this.#isWhole) return true;
    if (isDirectory(row.mode)) return this.contains(row.ino);
    const place = await this.#knownPlace(row);
    if (place !== undefined && (await this.#holds(place, row))) return true;
    if (place !== undefined && row.links === 1) return false;
    if (this.#members === undefined) {
      const members = new IdSet();
      await this.walk(({ ino }) => members.add(ino));
      this.#members = members;
    }
    return this.#members.has(row.ino);
  }

  /** Returns one link that a member has in the tree, or undefined if only a walk can find one. */
  async placeOf(row: InodeRow): Promise<NamePlace | VersionPlace | undefined> {
    const place = await this.#knownPlace(row);
    return place !== undefined && (await this.#holds(place, row)) ? place : undefined;
  }

  async placeOfDirectory(ino: Ino): Promise<NodeLink> {
    if (ino === this.top) return { kind: 'top' };
    const name = await this.#paths.directory(ino);
    return {
      kind: 'name',
      ...(name ?? refuse('EIO', `directory ${ino} has no name`, 'Run "ostraka check" on the pool.')),
    };
  }

  async pathOf(place: NamePlace | VersionPlace): Promise<TreePath> {
    const path = place.kind === 'name' ? [place.name] : [];
    let at = await this.placeOfDirectory(linkDirectory(place));
    while (at.kind === 'name') {
      path.unshift(at.name);
      at = await this.placeOfDirectory(at.parent);
    }
    return { path, ...(place.kind === 'version' && { version: { key: place.key, id: place.version } }) };
  }

  async #knownPlace(row: InodeRow): Promise<NamePlace | VersionPlace | undefined> {
    if (hasName(row)) {
      const name = await findEntryName(this.state, row);
      return name === undefined ? undefined : { kind: 'name', parent: row.parent, name };
    }
    const key = versionLinkKey(row.ino);
    const value = await this.state.get(key);
    return value && linkOfVersion(decodeVersionLink({ key, value })).place;
  }
}
