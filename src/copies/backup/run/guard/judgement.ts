/** Decides whether the losses since a baseline are most of a backup, or of one of its folders. */
import { IdSet } from '../../../../base/data/id-set.js';
import type { SavedTree } from '../../../../engine/history/mirrors/saved-tree.js';
import type { Ino } from '../../../../engine/namespace/api/namespace.js';
import type { LostAmount, FolderLoss } from '../../common/guard-record.js';
import { type LossLedger, noLoss, plus, addLosses } from './baselines.js';
import * as limits from './limits.js';
import { FolderChains, isNamedFile } from './lost-files.js';

/** The losses of one folder since one baseline, and what a walk of the folder has found so far. */
interface Suspicion {
  readonly ledger: LossLedger;
  readonly loss: FolderLoss;
  readonly isWhole: boolean;
  /** The files of the whole backup. */
  readonly allFiles: number;
  /** The files that the baseline had too, and the newer ones. */
  left: LostAmount;
  added: LostAmount;
}

/** A loss of most files of the backup or of one folder, since one baseline. */
export interface MassLoss {
  readonly ledger: LossLedger;
  /** The folder that has lost the files. Undefined for the whole backup. */
  readonly folder: Ino | undefined;
  /** The number of files at the baseline, and the share of them or of their bytes that is lost. */
  readonly files: number;
  readonly share: number;
  readonly isOfBytes: boolean;
}

/** Ends a walk whose outcome is certain. */
class Cleared extends Error {}

/** Returns the loss if it is one of most files. More files in `left` or `added` never turn a no into a yes. */
function weigh({ ledger, loss, isWhole, allFiles, left, added }: Suspicion): MassLoss | undefined {
  const [files, bytes] = plus(plus(left, loss.gone), isWhole ? [0, 0] : loss.moved);
  // In a folder that rotates, new files take the place of recent ones. A whole backup does not do so at once.
  const offsetFiles = isWhole && ledger.isLast ? 0 : added[0];
  const lostFiles = loss.old[0] + loss.rewritten + Math.max(0, loss.deleted[0] - offsetFiles);
  const lostBytes = loss.old[1] + Math.max(0, loss.deleted[1] - added[1]);

  const encrypted = loss.rewritten + (loss.encrypted ?? 0);
  const isNoticeable = encrypted >= limits.LOST_FILES_MIN || lostFiles >= limits.DEEP_FILES_SHARE * allFiles;
  if (loss.isDeep === true && !isNoticeable) return undefined;

  const areLarge = lostFiles >= limits.FEW_FILES_MIN && lostBytes >= limits.LARGE_BYTES_MIN;
  const areMany = lostFiles >= limits.LOST_FILES_MIN || areLarge;
  const areMost = lostFiles > limits.LOST_FILES_SHARE * files;
  const hasLessOld = isWhole && Math.min(loss.old[1], loss.gone[1] - added[1]) > limits.SHRUNK_BYTES_SHARE * bytes;
  const haveMostBytes = lostBytes > limits.LOST_BYTES_SHARE * bytes || hasLessOld;
  const isEmptied = isWhole && hasShrunk(files, files - loss.gone[0] + added[0], loss.gone[1]);
  if (!isEmptied && !(areMany && (areMost || haveMostBytes))) return undefined;

  const isOfBytes = !areMost && !isEmptied;
  const share = isOfBytes ? lostBytes / bytes : Math.max(lostFiles, loss.gone[0] - added[0]) / files;
  return { ledger, folder: isWhole ? undefined : loss.folder, files, share: Math.min(1, share), isOfBytes };
}

/** Whether a backup has lost most of its files, and got nothing in their place. */
export function hasShrunk(filesBefore: number, filesAfter: number, goneBytes: number): boolean {
  const isEnough = filesBefore - filesAfter >= limits.FEW_FILES_MIN || goneBytes >= limits.LARGE_BYTES_MIN;
  return filesAfter < (1 - limits.LOST_FILES_SHARE) * filesBefore && isEnough;
}

type Level = 'losses' | 'deepLosses';

export class Judgement {
  readonly #found: MassLoss[] = [];
  readonly #chains: FolderChains;

  constructor(
    private readonly tree: SavedTree,
    private readonly allFiles: number,
    private readonly ledgers: readonly LossLedger[],
    private readonly busyFolders: ReadonlySet<Ino>,
    private readonly signal: AbortSignal,
  ) {
    this.#chains = new FolderChains(tree);
  }

  /** Returns one loss at most for each folder that `latest` has, after that of the whole backup. */
  async find(latest: LossLedger): Promise<MassLoss[]> {
    const folders = [...latest.losses.keys()];
    for (const folder of folders.length === 0 ? [] : new Set([this.tree.top, ...folders])) {
      await this.#judge(folder, 'losses');
    }
    // A folder follows those above it. One that has gone as a whole was removed on purpose, as in a rotation.
    for (const folder of latest.deepLosses.keys()) {
      if ((await this.tree.contains(folder)) && !(await this.isReported(folder))) {
        await this.#judge(folder, 'deepLosses');
      }
    }
    return this.#found;
  }

  /** Returns true if a loss was found in the folder, or in one above it. */
  async isReported(folder: Ino): Promise<boolean> {
    if (this.#found.length === 0) return false;
    const chain = (await this.tree.contains(folder)) ? await this.#chains.of(folder) : [folder];
    return this.#found.some((loss) => loss.folder === undefined || chain.includes(loss.folder));
  }

  async #judge(folder: Ino, level: Level): Promise<void> {
    const found = await this.#examine(folder, level);
    // An attack may have begun before the newest baseline that shows it.
    const largest = Math.max(...found.map(({ share, files }) => share * files));
    const chosen = found.findLast(({ share, files }) => share * files >= (1 - limits.SAME_LOSS_SHARE) * largest);
    if (chosen !== undefined) this.#found.push(chosen);
  }

  #suspicion(ledger: LossLedger, folder: Ino, level: Level): Suspicion {
    const isWhole = folder === this.tree.top;
    const all = isWhole ? [...ledger.losses.values()] : [ledger[level].get(folder) ?? noLoss(folder)];
    const isUsual = (loss: FolderLoss): boolean => this.busyFolders.has(loss.folder) && !(isWhole && ledger.isLast);
    const counted = all.map((loss) => (isUsual(loss) ? { ...loss, rewritten: 0 } : loss));
    const loss = counted.reduce(addLosses, { ...noLoss(folder), isDeep: level === 'deepLosses' });
    return { ledger, loss, isWhole, allFiles: this.allFiles, left: [0, 0], added: [0, 0] };
  }

  async #examine(folder: Ino, level: Level): Promise<MassLoss[]> {
    const { tree } = this;
    let open = this.ledgers.map((ledger) => this.#suspicion(ledger, folder, level)).filter(weigh);
    const seen = new IdSet();
    const count = async (ino: Ino): Promise<void> => {
      this.signal.throwIfAborted();
      seen.add(ino);
      const { allocatedBytes } = await tree.row(ino);
      for (const each of open) {
        const side = ino < each.ledger.baseline.snapshot ? 'left' : 'added';
        each[side] = plus(each[side], [1, allocatedBytes]);
      }
      open = open.filter(weigh);
      if (open.length === 0) throw new Cleared();
    };
    if (open.length > 0 && (await tree.contains(folder))) {
      try {
        await tree.walk((link) => (isNamedFile(link) && !seen.has(link.ino) ? count(link.ino) : undefined), folder);
      } catch (thrown) {
        if (!(thrown instanceof Cleared)) throw thrown;
      }
    }
    return open.flatMap((each) => weigh(each) ?? []);
  }
}
