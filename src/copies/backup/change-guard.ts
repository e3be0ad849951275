/**
 * Notices that most files of a backup have vanished or changed since its last run, as after ransomware or a careless
 * `rm`. The definition keeps a census: the number of files, and a random sample of them. The comparison therefore needs
 * neither the base nor the destination, and is done before a mirror could let anything expire.
 */
import { ignoreFailure } from '../../base/errors.js';
import { GiB } from '../../base/limits.js';
import { SavedTree } from '../../engine/history/mirrors/saved-tree.js';
import { rowAt } from '../../engine/history/mirrors/tree-states.js';
import { S_IFREG } from '../../engine/namespace/api/modes.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import type { MassChange } from './backup-report.js';
import { stateAt } from './carried-definitions.js';
import { type Backup, type Census, exclusionsOf } from './definitions.js';
import type { Destination } from './destination.js';
import { type Site, stored } from './site.js';
import type { Verification } from './verification.js';

/** The estimate is then within 9 points in 19 of 20 cases, and the sample takes about 4 KiB. */
const SAMPLE_FILES = 128;
/** A few files that all change, such as the dumps of databases, are no cause for alarm. */
const CHANGED_FILES_MIN = 50;
/** It takes less if nothing has come in their place. */
const VANISHED_FILES_MIN = 10;
const VANISHED_BYTES_MIN = 1 * GiB;
/** Fewer than half of the files count if they had nearly all the data, as photos do beside their sidecar files. */
const LARGE_FILES_SHARE = 0.25;
const LARGE_BYTES_SHARE = 0.9;
/** The tree is walked again once the changes amount to this share of its files, so the cost follows the changes. */
const DRIFT_SHARE = 0.1;
/** Each further change that is not confirmed keeps another snapshot of the backup, up to this number. */
const HELD_BASES_MAX = 16;

type Sample = Census['sample'];

/** Whether a snapshot is from before a change that the operator has not confirmed. */
export const isHeldBy = ({ massChange }: Backup, { id }: Snapshot): boolean => id < (massChange?.snapshot ?? 0);

function hasShrunk(before: number, after: number, bytes: number): boolean {
  return 2 * after < before && (before - after >= VANISHED_FILES_MIN || bytes >= VANISHED_BYTES_MIN);
}

/** Describes those of the files that the tree still has, under any name. */
async function sampleOf(tree: SavedTree, inodes: readonly number[]): Promise<Sample> {
  const sample: Sample[number][] = [];
  for (const ino of inodes) {
    const row = await tree.state.inode(ino);
    if (row === undefined || !(await tree.has(row))) continue;
    sample.push([ino, row.size, row.mtime.seconds + row.mtime.nanoseconds / 1e9]);
  }
  return sample;
}

const inodesOf = ({ sample }: Census): number[] => sample.map(([ino = 0]) => ino);

const bytesOf = (sample: Sample): number => sample.reduce((sum, [, size = 0]) => sum + size, 0);

function isMost(part: Sample, all: Sample): boolean {
  if (2 * part.length > all.length) return true;
  return part.length >= LARGE_FILES_SHARE * all.length && bytesOf(part) > LARGE_BYTES_SHARE * bytesOf(all);
}

export class ChangeGuard {
  constructor(
    private readonly site: Site,
    private readonly record: Pick<Verification, 'backup' | 'update'>,
    private readonly destination: Pick<Destination, 'points'>,
    private readonly signal: AbortSignal,
  ) {}

  /** Precedes the transfer of a snapshot, and records a mass change. */
  async compare(snapshot: Snapshot, base: Snapshot | undefined): Promise<void> {
    const { census: last, guardsChanges } = this.record.backup;
    if (guardsChanges === false) return;
    const before = last ?? (base && (await this.#count(base)).census);
    if (before === undefined) return this.#compareWithPoint(snapshot);

    const present = await sampleOf(await this.#tree(snapshot), inodesOf(before));
    const unchanged = new Set(present.map(String));
    const changed = before.sample.filter((file) => !unchanged.has(String(file)));
    if (!isMost(changed, before.sample)) return;

    const { files, at: since } = before;
    const share = changed.length / before.sample.length;
    const bytes = bytesOf(changed);
    const { census } = await this.#count(snapshot);
    if (share * files >= CHANGED_FILES_MIN || hasShrunk(files, census.files, bytes)) {
      await this.#hold(census, { since, files, percent: Math.round(100 * share) });
    }
  }

  /**
   * Follows the transfer of a snapshot.
   * @param changes the number of changes since `base`, if all were seen
   */
  async advance(snapshot: Snapshot, base: Snapshot | undefined, changes: number | undefined): Promise<void> {
    const { census: last, guardsChanges } = this.record.backup;
    if (guardsChanges === false || last?.snapshot === snapshot.id) return;
    const drift = (last?.drift ?? 0) + (changes ?? Infinity);
    if (last === undefined || last.snapshot !== base?.id || drift > DRIFT_SHARE * last.files) {
      const { census } = await this.#count(snapshot);
      return this.record.update({ census });
    }
    const sample = await sampleOf(await this.#tree(snapshot), inodesOf(last));
    await this.record.update({
      census: { ...last, snapshot: snapshot.id, at: snapshot.created.seconds, drift, sample },
    });
  }

  /** A backup that was just added, perhaps to an empty pool, knows only the size and time of the point before. */
  async #compareWithPoint(snapshot: Snapshot): Promise<void> {
    const points = await this.destination.points();
    const last = points.findLast(({ pool }) => this.record.backup.expiresOthers || pool === this.site.id);
    if (!last?.files) return;
    // The point counts its top directory too.
    const files = last.files - 1;
    const { census, links } = await this.#count(snapshot);
    const newer = census.sample.filter(([, , modified = 0]) => Math.floor(modified) > last.at);
    const left = links - (census.files * newer.length) / Math.max(1, census.sample.length);
    const isRewritten = 2 * left < files && files - left >= CHANGED_FILES_MIN;
    if (isRewritten || hasShrunk(files, links, last.bytes ?? 0)) {
      await this.#hold(census, { since: last.at, files, percent: Math.round(100 * (1 - left / files)) });
    }
  }

  /** The new census keeps a run that fails from reporting the same change again after its confirmation. */
  async #hold(census: Census, change: Omit<MassChange, 'at'>): Promise<void> {
    const { massChange: earlier, snapshots } = this.record.backup;
    const report = { ...change, ...earlier?.report, at: census.at };
    const { snapshot } = earlier !== undefined && snapshots.length > HELD_BASES_MAX ? earlier : census;
    await this.record.update({ census, massChange: { report, snapshot } });
  }

  async #tree(snapshot: Snapshot): Promise<SavedTree> {
    const { site } = this;
    const { path, included } = this.record.backup;
    const top = await rowAt(stateAt(site, snapshot), stored(path)).catch(ignoreFailure);
    const exclusions = exclusionsOf(this.record.backup);
    // An estimate is not worth reading the tags.
    const filter = exclusions && { exclusions, hasSignature: async () => true };
    return SavedTree.open(site.pool.index, site.clock, snapshot, top?.ino ?? 0, {
      included: included?.map(stored),
      filter,
    });
  }

  /** It reads only the names of the tree. */
  async #count(snapshot: Snapshot): Promise<{ census: Census; links: number }> {
    const tree = await this.#tree(snapshot);
    const chosen: number[] = [];
    let links = 0;
    let files = 0;
    await tree.walk(({ place, ino, type }) => {
      this.signal.throwIfAborted();
      links++;
      if (type !== S_IFREG || place.kind !== 'name') return;
      const slot = files < SAMPLE_FILES ? files : this.site.random.below(files + 1);
      if (slot < SAMPLE_FILES) chosen[slot] = ino;
      files++;
    });
    const sample = await sampleOf(tree, chosen);
    return { census: { snapshot: snapshot.id, at: snapshot.created.seconds, files, drift: 0, sample }, links };
  }
}
