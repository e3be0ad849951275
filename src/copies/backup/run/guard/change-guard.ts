/**
 * Notices that most files of a backup or of a top folder have vanished or changed, as after ransomware or a careless
 * `rm`. It compares before the transfer, because a mirror lets points expire as soon as that has ended.
 */
import { isDeepStrictEqual } from 'node:util';
import { must } from '../../../../base/assert.js';
import { IdSet } from '../../../../base/data/id-set.js';
import { ignoreCodes } from '../../../../base/expected-errors.js';
import { nameFromStored } from '../../../../base/printable.js';
import { SavedTree } from '../../../../engine/history/mirrors/saved-tree.js';
import { findPathRow } from '../../../../engine/history/mirrors/tree-states.js';
import type { Ino } from '../../../../engine/namespace/api/namespace.js';
import type { Snapshot } from '../../../../engine/namespace/api/snapshots.js';
import type { MassChange } from '../../common/backup-report.js';
import { parseDefinitions, openSavedState } from '../../common/carried-definitions.js';
import { allChanges } from '../../common/damage-text.js';
import { type BackupRecord, backupExclusions } from '../../common/definitions.js';
import type { GuardRecord } from '../../common/guard-record.js';
import { shown, type BackupContext, stored } from '../../common/backup-context.js';
import type { BackupDestination } from '../../destinations/destination.js';
import { LossLedger, nextBaselines } from './baselines.js';
import { hasShrunk, Judgement, type MassLoss } from './judgement.js';
import * as limits from './limits.js';
import { isNamedFile, LostFiles, timeToMs, lastWrittenMs } from './lost-files.js';

type Change = Omit<MassChange, 'at' | 'further'>;

interface Comparison {
  /** What the backup must store once the snapshot has arrived. */
  readonly next: GuardRecord;
  readonly changes: readonly Change[];
}

/** An earlier state of which only the size is known. */
interface CountedState {
  readonly snapshot: number;
  readonly atMs: number;
  readonly files: number;
  readonly bytes: number;
  /** The count includes the directories, the special files and the older versions. */
  readonly hasAllTypes: boolean;
}

export class ChangeGuard {
  constructor(
    private readonly backupContext: BackupContext,
    private readonly record: BackupRecord,
    private readonly destination: Pick<BackupDestination, 'points' | 'download'>,
    private readonly signal: AbortSignal,
  ) {}

  /** Records a mass change at once. Returns what the backup must store once the snapshot has arrived. */
  async compare(snapshot: Snapshot, base: Snapshot | undefined): Promise<GuardRecord | undefined> {
    const { guard, guardsChanges } = this.record.backup;
    if (guardsChanges === false) return undefined;
    if (guard !== undefined && guard.last.snapshot >= snapshot.id) return guard;

    const tree = await this.#treeOf(snapshot);
    const all = this.backupContext.pool.namespace.snapshots.all();
    const last = guard === undefined ? base : all.find(({ id }) => id === guard.last.snapshot);
    // A damaged row must not stop the backup.
    const exact = last && (await this.#compareTrees(last, snapshot, tree).catch(ignoreCodes('EIO')));
    const { next, changes } = exact ?? (await this.#compareCounts(snapshot, tree));
    if (changes.length > 0) await this.#hold(snapshot, next, changes);
    return next;
  }

  /** Returns the record that begins with a snapshot, whatever came before it. */
  async restart(snapshot: Snapshot): Promise<GuardRecord | undefined> {
    if (this.record.backup.guardsChanges === false) return undefined;
    const files = await this.#countFiles(await this.#treeOf(snapshot));
    return this.#firstRecord(snapshot, files);
  }

  #firstRecord({ id, created }: Snapshot, files: number): GuardRecord {
    const last = { snapshot: id, atMs: timeToMs(created), files };
    return { last, baselines: nextBaselines([], last), busyFolders: this.record.backup.guard?.busyFolders ?? [] };
  }

  /** Returns undefined if the backup's directory, or one above its paths, was replaced. */
  async #compareTrees(last: Snapshot, snapshot: Snapshot, after: SavedTree): Promise<Comparison | undefined> {
    const { backupContext, signal } = this;
    const before = await this.#treeOf(last);
    if (before.top !== after.top || !isDeepStrictEqual(before.limited, after.limited)) return undefined;

    const { guard } = this.record.backup;
    const nowMs = timeToMs(snapshot.created);
    const baselines = guard?.baselines ?? [];
    const ledgers = baselines.map((baseline) => new LossLedger(baseline, after.top, baseline.snapshot === last.id));
    const sinceLast = new LossLedger({ snapshot: last.id, atMs: timeToMs(last.created), losses: [] }, after.top, true);
    const compared = baselines.at(-1)?.snapshot === last.id ? ledgers : [...ledgers, sinceLast];
    const lost = new LostFiles(before, after, (file) => {
      for (const ledger of compared) ledger.add(file, nowMs);
    });
    const { index, classes } = backupContext.pool.namespace.metadataStore;
    await lost.list({ index, classes, clock: backupContext.clock }, signal);

    const stillBusy = guard?.busyFolders.filter(({ atMs }) => nowMs - atMs < limits.OLD_AFTER_MS) ?? [];
    const busy = new Set(stillBusy.map(({ folder }) => folder));
    const touched = new Set(compared.at(-1)?.losses.keys());
    const losses = await new Judgement(after, compared, busy, signal).find(touched);
    const isReported = (folder: Ino): boolean => losses.some((loss) => (loss.folder ?? folder) === folder);
    const rewritten = rewrittenFolders(compared).filter((folder) => isReported(folder) || busy.has(folder));
    const busyFolders = [
      ...rewritten.map((folder) => ({ folder, atMs: nowMs })),
      ...stillBusy.filter(({ folder }) => !rewritten.includes(folder)),
    ].slice(0, limits.FOLDERS_MAX);

    const known = guard?.last.files;
    const files = known === undefined ? await this.#countFiles(after) : Math.max(0, known + lost.growth);
    const first = { ...this.#firstRecord(snapshot, files), busyFolders };
    // The reported losses would raise the alert again after its confirmation. The others still count.
    const summed = ledgers.map((ledger) => ledger.toBaseline());
    const open = summed.map((each) => ({ ...each, losses: each.losses.filter(({ folder }) => !isReported(folder)) }));
    const changes: Change[] = [];
    for (const loss of losses.slice(0, limits.FURTHER_CHANGES_MAX)) {
      changes.push(await this.#describe(loss, [before, after]));
    }
    // The files that replace the lost ones need a baseline of their own.
    const next = nextBaselines(open, first.last, losses.length > 0);
    return { next: { ...first, baselines: next }, changes };
  }

  async #describe({ ledger, folder, files, share, isOfBytes }: MassLoss, trees: SavedTree[]): Promise<Change> {
    const since = Math.floor(ledger.baseline.atMs / 1000);
    const change = { since, files, percent: Math.round(100 * share), ...(isOfBytes && { is_of_bytes: true }) };
    for (const tree of trees) {
      const place = folder !== undefined && (await tree.contains(folder)) && (await tree.placeOfDirectory(folder));
      if (place === false || place.kind !== 'name') continue;
      return { ...change, folder: shown([...this.record.backup.path, nameFromStored(place.name)]) };
    }
    return change;
  }

  /** Counts the files that are older than the last state. */
  async #compareCounts(snapshot: Snapshot, tree: SavedTree): Promise<Comparison> {
    const before = await this.#countedState();
    let left = 0;
    let otherNodes = 0;
    const files = await this.#countFiles(tree, async (ino, isFile) => {
      if (before === undefined) return;
      if (!isFile) otherNodes += Number(before.hasAllTypes);
      else if (ino < before.snapshot && lastWrittenMs(await tree.row(ino)) < before.atMs) left++;
    });
    const next = this.#firstRecord(snapshot, files);
    if (before === undefined) return { next, changes: [] };

    const lostFiles = before.files - left - otherNodes;
    const isRewritten = lostFiles > limits.LOST_FILES_SHARE * before.files && lostFiles >= limits.LOST_FILES_MIN;
    if (!isRewritten && !hasShrunk(before.files, files + otherNodes, before.bytes)) return { next, changes: [] };
    const percent = Math.round((100 * lostFiles) / before.files);
    return { next, changes: [{ since: Math.floor(before.atMs / 1000), files: before.files, percent }] };
  }

  /** A backup that was just added, perhaps to an empty pool, knows only the size and time of the point before. */
  async #countedState(): Promise<CountedState | undefined> {
    const { guard, expiresOthers } = this.record.backup;
    if (guard?.last.files !== undefined) {
      return { ...guard.last, files: guard.last.files, bytes: 0, hasAllTypes: false };
    }
    const points = await this.destination.points();
    const isOwn = (pool: string | null | undefined): boolean => expiresOthers || pool === this.backupContext.id;
    const point = points.findLast(({ pool }) => pool === null || isOwn(pool));
    if (point === undefined) return undefined;
    // The time of a point is rounded down, and a repository counts the top directory too.
    const state = { snapshot: Infinity, atMs: 1000 * point.at + 999, bytes: point.bytes ?? 0 };
    if (point.files !== null) return { ...state, files: point.files - 1, hasAllTypes: true };
    // A restricted ssh key may refuse to open a point.
    const download = await this.destination.download(point, [], false).catch(ignoreCodes('EPERM', 'ENOENT'));
    const { files, pool } = parseDefinitions(download?.definitions?.toString()) ?? {};
    return files !== undefined && isOwn(pool) ? { ...state, files, hasAllTypes: false } : undefined;
  }

  /** A file with several names counts once. */
  async #countFiles(tree: SavedTree, visit?: (ino: Ino, isFile: boolean) => Promise<void>): Promise<number> {
    const seen = new IdSet();
    let files = 0;
    await tree.walk(async (link) => {
      const { ino } = link;
      this.signal.throwIfAborted();
      if (ino === 0 || seen.has(ino)) return;
      seen.add(ino);
      if (isNamedFile(link)) files++;
      await visit?.(ino, isNamedFile(link));
    });
    return files;
  }

  /** The new record keeps a run that fails from reporting the same change again after its confirmation. */
  async #hold(snapshot: Snapshot, guard: GuardRecord, changes: readonly Change[]): Promise<void> {
    const { massChange: earlier, snapshots } = this.record.backup;
    const at = snapshot.created.seconds;
    const all = [...allChanges(earlier?.report), ...changes.map((change) => ({ ...change, at }))];
    const first = must(all[0], 'there is a change');
    // A harmless change must not hide a later one from the operator who confirms it.
    const further = all.slice(1).slice(-limits.FURTHER_CHANGES_MAX);
    const since = Math.min(...all.map((change) => change.since));
    const report = { ...first, since, ...(further.length > 0 && { further }) };
    const holdsEnough = earlier !== undefined && snapshots.length > limits.HELD_BASES_MAX;
    await this.record.update({ guard, massChange: { report, snapshot: holdsEnough ? earlier.snapshot : snapshot.id } });
  }

  /** Every tree gets the present paths and exclusions, so a change of those loses no file. */
  async #treeOf(snapshot: Snapshot): Promise<SavedTree> {
    const { backupContext } = this;
    const { path, included } = this.record.backup;
    const top = await findPathRow(openSavedState(backupContext, snapshot), stored(path)).catch(ignoreCodes('ENOTDIR'));
    const exclusions = backupExclusions(this.record.backup);
    // A tag counts by its name, so that the guard reads no data.
    const filter = exclusions && { exclusions, hasSignature: async () => true };
    return SavedTree.open(backupContext.pool.index, backupContext.clock, snapshot, top?.ino ?? 0, {
      included: included?.map(stored),
      filter,
    });
  }
}

/** Returns the folders in which many recent files were rewritten since some baseline. */
function rewrittenFolders(ledgers: readonly LossLedger[]): Ino[] {
  const losses = ledgers.flatMap((ledger) => [...ledger.losses.values()]);
  const many = losses.filter(({ rewritten }) => rewritten >= limits.LOST_FILES_MIN);
  return [...new Set(many.map(({ folder }) => folder))];
}
