/** Sums up the losses since earlier states of a backup, and decides which of those states are remembered. */
import type { Ino } from '../../../../engine/namespace/api/namespace.js';
import type { LostAmount, Baseline, GuardRecord, FolderLoss } from '../../common/guard-record.js';
import * as limits from './limits.js';
import type { GuardedFileLoss } from './lost-files.js';

/** Adds two amounts, each a number of files and their size. */
export const plus = (a: LostAmount, b: LostAmount): LostAmount => [a[0] + b[0], a[1] + b[1]];

/** Returns the losses of a folder that has lost nothing. */
export function noLoss(folder: Ino): FolderLoss {
  return { folder, gone: [0, 0], moved: [0, 0], old: [0, 0], rewritten: 0, deleted: [0, 0] };
}

export function addLosses(a: FolderLoss, b: FolderLoss): FolderLoss {
  return {
    ...a,
    gone: plus(a.gone, b.gone),
    moved: plus(a.moved, b.moved),
    old: plus(a.old, b.old),
    rewritten: a.rewritten + b.rewritten,
    encrypted: (a.encrypted ?? 0) + (b.encrypted ?? 0),
    deleted: plus(a.deleted, b.deleted),
  };
}

const countLostFiles = ({ old, rewritten, deleted }: FolderLoss): number => old[0] + rewritten + deleted[0];

const hasRoom = (losses: ReadonlyMap<Ino, FolderLoss>, folder: Ino): boolean =>
  losses.has(folder) || losses.size < limits.COMPARED_FOLDERS_MAX;

function addTo(losses: Map<Ino, FolderLoss>, empty: FolderLoss, counts: Partial<FolderLoss>): void {
  losses.set(empty.folder, addLosses(losses.get(empty.folder) ?? empty, { ...empty, ...counts }));
}

/** Below the top folders, recent files come and go with ordinary work, unless they are replaced as by ransomware. */
function deepCountsOf({ fate }: GuardedFileLoss, counts: Partial<FolderLoss>): Partial<FolderLoss> | undefined {
  if (counts.old !== undefined) return { ...counts, encrypted: Number(fate === 'extended' || fate === 'changed') };
  return fate === 'extended' && counts.rewritten === 1 ? counts : undefined;
}

const largestFirst = (losses: Iterable<FolderLoss>): FolderLoss[] =>
  [...losses].sort((a, b) => countLostFiles(b) + b.moved[0] - countLostFiles(a) - a.moved[0]);

/** The losses since one baseline, to which a run adds. */
export class LossLedger {
  /** By top folder. */
  readonly losses: Map<Ino, FolderLoss>;
  readonly deepLosses: Map<Ino, FolderLoss>;

  /**
   * @param top the backup's directory, which also stands for the folders that are too many to name
   * @param isLast the baseline is the state with which the run compares
   */
  constructor(
    readonly baseline: Baseline,
    private readonly top: Ino,
    readonly isLast: boolean,
  ) {
    const { top: ofTop = [], deep = [] } = Object.groupBy(baseline.losses, ({ isDeep }) =>
      isDeep === true ? 'deep' : 'top',
    );
    this.losses = new Map(ofTop.map((loss) => [loss.folder, loss]));
    this.deepLosses = new Map(deep.map((loss) => [loss.folder, loss]));
  }

  add(file: GuardedFileLoss, nowMs: number): void {
    if (file.ino > this.baseline.snapshot) return;
    const [topFolder, ...deeper] = file.folders;
    const counts = this.#countsOf(file, nowMs);
    addTo(this.losses, noLoss(hasRoom(this.losses, topFolder) ? topFolder : this.top), counts);

    const deepCounts = deepCountsOf(file, counts);
    if (deepCounts === undefined) return;
    for (const folder of deeper) {
      if (hasRoom(this.deepLosses, folder)) addTo(this.deepLosses, { ...noLoss(folder), isDeep: true }, deepCounts);
    }
  }

  #countsOf({ fate, bytes, writtenMs, agedFromMs }: GuardedFileLoss, nowMs: number): Partial<FolderLoss> {
    const one: LostAmount = [1, bytes];
    if (fate === 'moved') return { moved: one };
    const absence = fate === 'changed' ? {} : { gone: one };
    // A file that was written since the baseline has counted then.
    if (!this.isLast && writtenMs >= this.baseline.atMs) return absence;
    if (nowMs - agedFromMs >= limits.OLD_AFTER_MS) return { ...absence, old: one };
    return fate === 'deleted' ? { ...absence, deleted: one } : { ...absence, rewritten: 1 };
  }

  /** Returns the baseline to store. The smallest losses count only for the whole backup from then on. */
  toBaseline(): Baseline {
    const named = largestFirst(this.losses.values()).filter(({ folder }) => folder !== this.top);
    const deep = largestFirst(this.deepLosses.values()).slice(0, limits.FOLDERS_MAX);
    const others = named.slice(limits.FOLDERS_MAX).reduce(addLosses, this.losses.get(this.top) ?? noLoss(this.top));
    const hasOthers = countLostFiles(others) + others.gone[0] > 0;
    return {
      ...this.baseline,
      losses: [...named.slice(0, limits.FOLDERS_MAX), ...(hasOthers ? [others] : []), ...deep],
    };
  }
}

/** Returns the baselines for the run after the one that has sent `last`. */
export function nextBaselines(baselines: readonly Baseline[], last: GuardRecord['last'], isNeeded = false): Baseline[] {
  const newest = baselines.at(-1);
  const isDue = newest === undefined || last.atMs - newest.atMs >= limits.BASELINE_INTERVAL_MS;
  const hasGrown = (last.files ?? 0) > (1 + limits.BASELINE_GROWTH_SHARE) * (newest?.files ?? 0);
  const all = isNeeded || isDue || hasGrown ? [...baselines, { ...last, losses: [] }] : [...baselines];
  const kept = all.filter(({ atMs }) => last.atMs - atMs < limits.BASELINE_AGE_MS);
  // The oldest reaches furthest back.
  if (kept.length > limits.BASELINES_MAX) kept.splice(1, 1);
  return kept;
}
