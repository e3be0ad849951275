/** Adds up the live data and the history of each entry of a directory. */
import { IdSet } from '../../../base/data/id-set.js';
import { refuse } from '../../../base/errors.js';
import { decodeInode } from '../../../metadata/index/schema/inode-row.js';
import { inodeKey } from '../../../metadata/index/schema/tables.js';
import { S_IFDIR } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { EntrySpace, PathSpace, SpaceSums } from '../../namespace/api/path-history.js';
import type { States } from '../../namespace/transactions/timeline.js';
import { SURVEYED_LINKS_MAX } from '../limits.js';
import type { RestorePath } from '../snapshots/restore-run.js';
import { SharedData } from './shared-data.js';
import type { HistoryLink, InodeInStates, TreeHistory, VersionLink } from './tree-history.js';

/** The entries of one directory for which `du` keeps sums. The smallest of further ones are added up. */
const SPACE_ENTRIES_MAX = 100_000;

const noSpace = (): SpaceSums => ({ files: 0, liveBytes: 0, snapshotBytes: 0, versionBytes: 0 });
const bytesIn = (sums: SpaceSums): number => sums.liveBytes + sums.snapshotBytes + sums.versionBytes;

function addTo(total: SpaceSums, sums: SpaceSums): void {
  total.files += sums.files;
  total.liveBytes += sums.liveBytes;
  total.snapshotBytes += sums.snapshotBytes;
  total.versionBytes += sums.versionBytes;
}

export class SpaceCount {
  /** The saved data that is not counted as history, because it takes no space of its own. */
  sharedBytes = 0;
  readonly #shared: SharedData;
  #entries = new Map<string, EntrySpace>();
  readonly #rest = { ...noSpace(), entries: 0 };
  /** What belongs to the path itself, as when it is a file. */
  readonly #own = noSpace();
  /** The live files with several names that are counted. */
  readonly #counted = new IdSet();
  /** For each file with several names, the snapshots whose saved data is counted. */
  readonly #countedHistory = new Map<Ino, States>();

  /** @param marked the directories that are excluded from snapshots */
  constructor(
    private readonly tree: TreeHistory,
    private readonly marked: ReadonlySet<Ino>,
  ) {
    this.#shared = new SharedData(tree);
  }

  /** @throws OperatingError ENOENT */
  async run(path: RestorePath, entriesMax: number): Promise<Omit<PathSpace, 'unnamed'>> {
    const { tree } = this;
    const resolved = await tree.resolve(path);
    let versions = 0;
    await tree.eachVersionAt(path, resolved, async (link, below) => {
      versions++;
      await this.#countVersion(link, below);
    });
    if (path.length === 0) await this.#countDirectory(tree.root());
    else if (resolved.links.length + versions === 0) refuse('ENOENT', 'neither the pool nor a snapshot has this path');
    for (const link of resolved.links) {
      if (link.type === S_IFDIR) await this.#countDirectory(link);
      else await this.#count(link, this.#own);
    }
    const entries = this.#keepLargest(entriesMax);
    const total = noSpace();
    for (const sums of [this.#own, this.#rest, ...entries]) addTo(total, sums);
    return { total, entries, rest: this.#rest };
  }

  async #countDirectory(directory: InodeInStates): Promise<void> {
    const { tree } = this;
    await tree.eachVersion(directory, [], (link) => this.#countVersion(link, link.key.split('/')));
    await tree.eachName(directory, async (link) => {
      const entry = this.#entry(link.name);
      const isPresent = (link.states & tree.timeline.live) !== 0n;
      entry.isDirectory ||= link.type === S_IFDIR;
      entry.isPresent ||= isPresent;
      entry.isExcluded ||= isPresent && this.marked.has(link.ino);
      await tree.walk(link, [], (each) => this.#count(each, entry));
    });
  }

  /** @param below the rest of its key, from the directory that is listed */
  #countVersion(link: VersionLink, [name = '', ...deeper]: RestorePath): Promise<void> {
    if (name === '') return this.#count(link, this.#own);
    const entry = this.#entry(name);
    entry.isDirectory ||= deeper.length > 0;
    return this.#count(link, entry);
  }

  #entry(name: string): EntrySpace {
    const known = this.#entries.get(name);
    if (known !== undefined) return known;
    if (this.#entries.size >= SPACE_ENTRIES_MAX) this.#keepLargest(SPACE_ENTRIES_MAX / 2);
    const entry = { name, isDirectory: false, isPresent: false, isExcluded: false, ...noSpace() };
    this.#entries.set(name, entry);
    return entry;
  }

  /** Adds the other entries to the rest, and returns these in order. */
  #keepLargest(count: number): EntrySpace[] {
    const sorted = [...this.#entries.values()].sort((a, b) => bytesIn(b) - bytesIn(a));
    for (const entry of sorted.splice(count)) {
      addTo(this.#rest, entry);
      this.#rest.entries++;
    }
    this.#entries = new Map(sorted.map((entry) => [entry.name, entry]));
    return sorted;
  }

  async #count(link: HistoryLink, sums: SpaceSums): Promise<void> {
    if (link.type === S_IFDIR || link.ino === 0) return;
    const { live } = this.tree.timeline;
    if ((link.states & live) !== 0n) await this.#countLive(link, sums);
    if (link.states !== live) await this.#countSaved(link, sums);
  }

  async #countLive({ kind, ino }: HistoryLink, sums: SpaceSums): Promise<void> {
    const value = await this.tree.timeline.source.get(inodeKey(ino));
    if (value === undefined || this.#counted.has(ino)) return;
    const { links, allocatedBytes } = decodeInode(ino, value);
    if (links > 1) this.#counted.add(ino);
    if (kind === 'version') {
      sums.versionBytes += allocatedBytes;
    } else {
      sums.files++;
      sums.liveBytes += allocatedBytes;
    }
  }

  async #countSaved({ ino, states }: HistoryLink, sums: SpaceSums): Promise<void> {
    const { tree } = this;
    const counted = this.#countedHistory.get(ino) ?? 0n;
    let savedBytes = 0;
    await tree.eachSavedExtent(ino, async (extent, id) => {
      if ((tree.timeline.of(id) & states & ~counted) === 0n) return;
      const sharedBytes = await this.#shared.bytesOf(ino, id, extent);
      savedBytes += extent.bytes;
      sums.snapshotBytes += extent.bytes - sharedBytes;
      this.sharedBytes += sharedBytes;
    });
    if (savedBytes === 0 || (counted === 0n && this.#countedHistory.size >= SURVEYED_LINKS_MAX)) return;
    const rows = await tree.inodeRows(ino);
    if (rows.some(({ row }) => row.links > 1)) this.#countedHistory.set(ino, counted | states);
  }
}
