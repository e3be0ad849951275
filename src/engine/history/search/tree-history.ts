/**
 * Walks the live tree and all snapshots at once. Each link comes with the set of states in which its path leads to its
 * inode, so a file that no snapshot differs in costs no more than in a walk of one tree.
 */
import type { Buffer } from 'node:buffer';
import { CHANGE_STEP_ROWS, KEY_BYTES_MAX } from '../../../base/limits.js';
import type { IndexRange } from '../../../metadata/index/api/index-store.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { decodeBucket } from '../../../metadata/index/schema/bucket-rows.js';
import { decodeDirent } from '../../../metadata/index/schema/dirent-row.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import { decodeInode, type InodeRow, ROOT_INO } from '../../../metadata/index/schema/inode-row.js';
import { SAVED_GENERATION } from '../../../metadata/index/schema/snapshot-rows.js';
import {
  direntKey,
  direntRange,
  extentKey,
  inodeKey,
  parseExtentKey,
  tableRange,
  TABLES,
} from '../../../metadata/index/schema/tables.js';
import { bucketVersionRange, decodeVersion, versionKey } from '../../../metadata/index/schema/version-rows.js';
import { S_IFDIR, S_IFREG } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { OnExamined } from '../../namespace/api/path-history.js';
import { extentOfRow } from '../../namespace/content/content.js';
import type { RowHistory, States, Timeline } from '../../namespace/transactions/timeline.js';
import { CONTINUED, ESCAPED_KEYS_DIRECTORY, escapeKey, pastPrefix } from '../../objects/keys.js';
import type { Clock } from '../../../base/async/clock.js';
import type { RestorePath } from '../snapshots/restore-run.js';
import { nameInKey } from '../snapshots/state-paths.js';

/** The rows that are examined between two yields. Each takes a few reads. */
const YIELD_ROWS = 128;
/** The extents that are read at a time. Inline ones have up to 128 KiB each. */
const EXTENT_ROWS = 32;

/** An inode in some states. */
export interface InodeInStates {
  readonly ino: Ino;
  readonly type: number;
  readonly states: States;
}

/** A name in a directory, with the states of the tree in which it leads to its inode. */
export interface NameLink extends InodeInStates {
  readonly kind: 'name';
  readonly parent: Ino;
  readonly name: string;
  readonly cookie: number;
}

/** An older version of a key, or with the inode 0 a delete marker. */
export interface VersionLink extends InodeInStates {
  readonly kind: 'version';
  readonly rowKey: Buffer;
  readonly key: string;
}

export type HistoryLink = NameLink | VersionLink;

/** What a path leads to in all states. */
export interface ResolvedPath {
  /** The directories on the way, each with the number of names that lead to it. */
  readonly above: readonly (InodeInStates & { readonly depth: number })[];
  /** The links that the path's last name has had. Empty for the root. */
  readonly links: readonly NameLink[];
}

export interface TreeHistoryOptions {
  readonly clock: Pick<Clock, 'yield'>;
  /** Skips what snapshots have excluded, as their readers do. */
  readonly hidesExcluded?: boolean;
  readonly onExamined?: OnExamined | undefined;
}

/** The row of a bucket in some states. */
export interface BucketInStates {
  readonly rowKey: Buffer;
  readonly states: States;
}

export class TreeHistory {
  /** By their directories. */
  readonly #buckets = new Map<Ino, BucketInStates[]>();
  #examined = 0;

  private constructor(
    readonly timeline: Timeline,
    private readonly options: TreeHistoryOptions,
  ) {}

  static async open(timeline: Timeline, options: TreeHistoryOptions): Promise<TreeHistory> {
    const tree = new TreeHistory(timeline, options);
    for await (const { key, versions } of timeline.histories(tableRange(TABLES.bucket, CHANGE_STEP_ROWS))) {
      for (const { states, value } of versions) {
        if (value === undefined) continue;
        const { directory } = decodeBucket({ key, value });
        tree.#buckets.set(directory, [...tree.bucketsAt(directory), { rowKey: key, states }]);
      }
      await tree.pause();
    }
    return tree;
  }

  get clock(): Pick<Clock, 'yield'> {
    return this.options.clock;
  }

  bucketsAt(directory: Ino): readonly BucketInStates[] {
    return this.#buckets.get(directory) ?? [];
  }

  /** Counts one row, and lets other work run now and then. */
  pause(): Promise<void> | undefined {
    this.#examined++;
    return this.#examined % YIELD_ROWS === 0 ? this.#yield() : undefined;
  }

  async #yield(): Promise<void> {
    await this.options.clock.yield();
    await this.options.onExamined?.(this.#examined);
  }

  root(states = this.timeline.all): InodeInStates {
    return { ino: ROOT_INO, type: S_IFDIR, states };
  }

  async resolve(path: RestorePath, states = this.timeline.all): Promise<ResolvedPath> {
    const above: ResolvedPath['above'][number][] = [];
    let directories = [this.root(states)];
    let links: NameLink[] = [];
    for (const [depth, name] of path.entries()) {
      links = [];
      for (const directory of directories) {
        above.push({ ...directory, depth });
        const key = direntKey(directory.ino, name);
        links.push(...this.#namesIn(directory, { key, versions: await this.timeline.history(key) }));
        await this.pause();
      }
      directories = links.filter(({ type }) => type === S_IFDIR);
    }
    return { above, links };
  }

  /** Returns one link for each inode that a name has led to. */
  #namesIn(directory: InodeInStates, { key, versions }: RowHistory): NameLink[] {
    const hidden = this.options.hidesExcluded === true ? this.timeline.excluding(directory.ino) : 0n;
    const shown = directory.states & ~hidden;
    const { name } = nameInKey(key);
    const links: NameLink[] = [];
    for (const version of versions) {
      const states = version.states & shown;
      if (version.value === undefined || states === 0n) continue;
      const { ino, type, cookie } = decodeDirent(version.value);
      const last = links.at(-1);
      const isSame = last?.ino === ino && last.cookie === cookie;
      if (isSame) links[links.length - 1] = { ...last, states: last.states | states };
      else links.push({ kind: 'name', parent: directory.ino, name, ino, type, cookie, states });
    }
    return links;
  }

  /** Visits the entries of a directory, in the order of their names. */
  async eachName(directory: InodeInStates, visit: (link: NameLink) => Promise<void>): Promise<void> {
    for await (const history of this.timeline.histories(direntRange(directory.ino, CHANGE_STEP_ROWS))) {
      for (const link of this.#namesIn(directory, history)) await visit(link);
      await this.pause();
    }
  }

  /**
   * Visits the older versions of a bucket, if the directory is one.
   * @param names limits them to the key with this path, and the keys below it
   */
  async eachVersion(
    bucket: InodeInStates,
    names: RestorePath,
    visit: (link: VersionLink) => Promise<void>,
  ): Promise<void> {
    if (!this.#buckets.has(bucket.ino)) return;
    for (const range of versionRanges(bucket.ino, names)) {
      for await (const { key: rowKey, versions } of this.timeline.histories(range)) {
        for (const version of versions) {
          const states = version.states & bucket.states;
          if (version.value === undefined || states === 0n) continue;
          const { ino, key } = decodeVersion({ key: rowKey, value: version.value });
          await visit({ kind: 'version', rowKey, key, ino, type: S_IFREG, states });
        }
        await this.pause();
      }
    }
  }

  /** Visits the older versions that the buckets above a path have of its keys. */
  async eachVersionAt(
    path: RestorePath,
    { above }: ResolvedPath,
    visit: (link: VersionLink, below: RestorePath) => Promise<void>,
  ): Promise<void> {
    for (const directory of above) {
      const names = path.slice(directory.depth);
      await this.eachVersion(directory, names, (link) => visit(link, link.key.split('/').slice(names.length)));
    }
  }

  /** Visits what the buckets above a path keep of its keys outside it: older versions, then the files in `.s3-keys`. */
  async eachKeyAt(
    path: RestorePath,
    resolved: ResolvedPath,
    visit: (link: HistoryLink, below: RestorePath) => Promise<void>,
  ): Promise<void> {
    await this.eachVersionAt(path, resolved, visit);
    for (const bucket of resolved.above) {
      const names = path.slice(bucket.depth);
      if (!this.#buckets.has(bucket.ino) || names[0] === ESCAPED_KEYS_DIRECTORY) continue;
      const key = direntKey(bucket.ino, ESCAPED_KEYS_DIRECTORY);
      const links = this.#namesIn(bucket, { key, versions: await this.timeline.history(key) });
      for (const directory of links.filter(({ type }) => type === S_IFDIR)) {
        await this.#eachEscaped(directory, '', names.join('/'), (link) => visit(link, []));
      }
    }
  }

  /** @param start the part of the escaped keys that the names of the directories hold */
  #eachEscaped(
    directory: InodeInStates,
    start: string,
    key: string,
    visit: (link: NameLink) => Promise<void>,
  ): Promise<void> {
    return this.eachName(directory, async (link) => {
      const escaped = start + link.name;
      if (link.type !== S_IFDIR) {
        if (escaped === escapeKey(key) || escaped.startsWith(escapeKey(`${key}/`))) await visit(link);
      } else if (link.name.endsWith(CONTINUED)) {
        await this.#eachEscaped(link, escaped.slice(0, -CONTINUED.length), key, visit);
      }
    });
  }

  /** Visits all that lies below a link, and then the link itself. The versions of a bucket precede its files. */
  async walk(
    link: NameLink,
    path: RestorePath,
    visit: (link: HistoryLink, path: RestorePath) => Promise<void>,
  ): Promise<void> {
    if (link.type === S_IFDIR) {
      await this.eachVersion(link, [], (version) => visit(version, [...path, ...version.key.split('/')]));
      await this.eachName(link, (entry) => this.walk(entry, [...path, entry.name], visit));
    }
    await visit(link, path);
  }

  /** Returns the rows that an inode has had, oldest first. */
  async inodeRows(ino: Ino): Promise<{ row: InodeRow; states: States }[]> {
    const versions = await this.timeline.history(inodeKey(ino));
    return versions.flatMap(({ states, value }) =>
      value === undefined || states === 0n ? [] : { row: decodeInode(ino, value), states },
    );
  }

  /** Visits the extents that are saved for a file, with the id of the snapshot that keeps each. */
  async eachSavedExtent(ino: Ino, visit: (extent: Extent, id: number) => Promise<void> | void): Promise<void> {
    const range = { start: extentKey(ino, SAVED_GENERATION, 0), end: extentKey(ino + 1, 0, 0), limit: EXTENT_ROWS };
    for await (const rows of pages(this.timeline.source, range, this.options.clock)) {
      for (const row of rows) await visit(extentOfRow(row), parseExtentKey(row.key).generation - SAVED_GENERATION);
    }
  }
}

function versionRanges(bucket: Ino, names: RestorePath): IndexRange[] {
  if (names.length === 0) return [bucketVersionRange(bucket, CHANGE_STEP_ROWS)];
  const key = names.join('/');
  const between = (first: string, past: string): IndexRange => ({
    start: versionKey(bucket, first, 0),
    end: versionKey(bucket, past, 0),
    limit: CHANGE_STEP_ROWS,
  });
  // A path may be longer than any key.
  if (key.length > KEY_BYTES_MAX) return [];
  return [between(key, `${key}\0`), between(`${key}/`, pastPrefix(`${key}/`))];
}
