/**
 * Notices that most files of a backup or of a folder have vanished or changed, as after ransomware or a careless
 * `rm`. It compares before the transfer, because a mirror lets points expire as soon as that has ended.
 */
import { isDeepStrictEqual } from 'node:util';
import { must } from '../../../../base/assert.js';
import { IdSet } from '../../../../base/data/id-set.js';
import { ignoreCodes } from '../../../../base/expected-errors.js';
import { nameFromStored } from '../../../../base/printable.js';
import type { FilterOptions } from '../../../../engine/history/mirrors/link-filter.js';
import { SavedTree } from '../../../../engine/history/mirrors/saved-tree.js';
import { findPathRow } from '../../../../engine/history/mirrors/tree-states.js';
import { hasPathPrefix } from '../../../../engine/history/snapshots/restore-run.js';
import type { BackupExclusions } from '../../../../engine/namespace/api/exclusions.js';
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
  /** The point was made after a change that nobody had confirmed. */
  readonly unconfirmedSince?: number | undefined;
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

    const tree = await this.#treeOf(snapshot, backupExclusions(this.record.backup));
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
    const files = await this.#countFiles(await this.#treeOf(snapshot, backupExclusions(this.record.backup)));
    return this.#firstRecord(snapshot, files);
  }

  #firstRecord({ id, created }: Snapshot, files: number): GuardRecord {
    const last = { snapshot: id, atMs: timeToMs(created), files };
    return { last, baselines: nextBaselines([], last), busyFolders: this.record.backup.guard?.busyFolders ?? [] };
  }

  /** Returns undefined if the backup's directory, or one above its paths, was replaced. */
  async #compareTrees(last: Snapshot, snapshot: Snapshot, present: SavedTree): Promise<Comparison | undefined> {
    const { backupContext, signal } = this;
    const { guard, snapshots } = this.record.backup;
    // What the last point had is watched, even if it is excluded from now on.
    const { exclusions } = snapshots.find(({ id }) => id === last.id) ?? {};
    const before = await this.#treeOf(last, exclusions);
    const after = await this.#treeOf(snapshot, exclusions);
    if (before.top !== after.top || !isDeepStrictEqual(before.limited, after.limited)) return undefined;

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

    const known = guard?.last.files;
    const purged = await this.#comparePurged(last, before, after);
    const isCounted = purged === undefined && isDeepStrictEqual(exclusions, backupExclusions(this.record.backup));
    const files = known !== undefined && isCounted ? Math.max(0, known + lost.growth) : await this.#countFiles(present);

    const stillBusy = guard?.busyFolders.filter(({ atMs }) => nowMs - atMs < limits.OLD_AFTER_MS) ?? [];
    const busy = new Set(stillBusy.map(({ folder }) => folder));
    const judgement = new Judgement(after, files, compared, busy, signal);
    const losses = await judgement.find(compared.at(-1) ?? sinceLast);
    const summed = ledgers.map((ledger) => ledger.toBaseline());
    const candidates = rewrittenFolders(compared);
    const reported = new Set<Ino>();
    for (const folder of new Set([
      ...candidates,
      ...summed.flatMap((each) => each.losses.map((loss) => loss.folder)),
    ])) {
      if (await judgement.isReported(folder)) reported.add(folder);
    }
    const rewritten = candidates.filter((folder) => reported.has(folder) || busy.has(folder));
    const busyFolders = [
      ...rewritten.map((folder) => ({ folder, atMs: nowMs })),
      ...stillBusy.filter(({ folder }) => !rewritten.includes(folder)),
    ].slice(0, limits.FOLDERS_MAX);

    const first = { ...this.#firstRecord(snapshot, files), busyFolders };
    // The reported losses would raise the alert again after its confirmation. The others still count.
    const open = summed.map((each) => ({ ...each, losses: each.losses.filter(({ folder }) => !reported.has(folder)) }));
    const changes = purged ?? [];
    for (const loss of losses.slice(0, limits.FURTHER_CHANGES_MAX)) {
      changes.push(await this.#describe(loss, [after, before]));
    }
    // The files that replace the lost ones need a baseline of their own.
    const next = nextBaselines(open, first.last, changes.length > 0);
    return { next: { ...first, baselines: next }, changes };
  }

  async #describe({ ledger, folder, files, share, isOfBytes }: MassLoss, trees: SavedTree[]): Promise<Change> {
    const since = Math.floor(ledger.baseline.atMs / 1000);
    const change = { since, files, percent: Math.round(100 * share), ...(isOfBytes && { is_of_bytes: true }) };
    for (const tree of trees) {
      const place = folder !== undefined && (await tree.contains(folder)) && (await tree.placeOfDirectory(folder));
      if (place === false || place.kind !== 'name') continue;
      const { path } = await tree.pathOf(place);
      return { ...change, folder: shown([...this.record.backup.path, ...path.map(nameFromStored)]) };
    }
    return change;
  }

  /**
   * A purge takes files out of the last snapshot, and thus out of the comparison, so only their number is known.
   * Returns undefined if nothing was purged.
   */
  async #comparePurged(last: Snapshot, before: SavedTree, after: SavedTree): Promise<Change[] | undefined> {
    const { guard, path: top } = this.record.backup;
    const purges = this.backupContext.pool.namespace.purges.of(last);
    const paths = purges.map(({ path }) => path).filter((path) => hasPathPrefix(path, stored(top)));
    const [path] = paths;
    if (path === undefined || guard?.last.files === undefined) return undefined;
    const files = guard.last.files - (await this.#countFiles(before));
    let lostFiles = files;
    await this.#countFiles(after, async (ino, isFile) => {
      if (!isFile || ino > last.id || (await before.member(ino)) !== undefined) return;
      if (lastWrittenMs(await after.row(ino)) < guard.last.atMs) lostFiles--;
    });
    if (!areMostLost(lostFiles, files)) return [];
    const change = { since: last.created.seconds, files, percent: Math.round((100 * lostFiles) / files) };
    return [{ ...change, ...(paths.length === 1 && { folder: shown(path.map(nameFromStored)) }) }];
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

    const { unconfirmedSince: since } = before;
    if (since !== undefined) return { next, changes: [{ since, files: before.files, percent: 0 }] };
    const lostFiles = before.files - left - otherNodes;
    const isRewritten = areMostLost(lostFiles, before.files);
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
    const state = {
      snapshot: Infinity,
      atMs: 1000 * point.at + 999,
      bytes: point.bytes ?? 0,
      unconfirmedSince: point.unconfirmed_since,
    };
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

  /** Two trees get the same paths and exclusions, so a change of those loses no file. */
  async #treeOf(snapshot: Snapshot, exclusions: BackupExclusions | undefined): Promise<SavedTree> {
    const { backupContext } = this;
    const { path, included } = this.record.backup;
    const top = await findPathRow(openSavedState(backupContext, snapshot), stored(path)).catch(ignoreCodes('ENOTDIR'));
    const hasSignature: FilterOptions['hasSignature'] = async (_, file) =>
      (await backupContext.pool.namespace.mirrors.hasCacheSignature(snapshot, file).catch(ignoreCodes('EIO'))) === true;
    const filter = exclusions && { exclusions, hasSignature };
    return SavedTree.open(backupContext.pool.index, backupContext.clock, snapshot, top?.ino ?? 0, {
      included: included?.map(stored),
      filter,
    });
  }
}

const areMostLost = (lostFiles: number, files: number): boolean =>
  lostFiles > limits.LOST_FILES_SHARE * files && lostFiles >= limits.LOST_FILES_MIN;

/** Returns the folders in which many recent files were rewritten since some baseline. */
function rewrittenFolders(ledgers: readonly LossLedger[]): Ino[] {
  const losses = ledgers.flatMap((ledger) => [...ledger.losses.values(), ...ledger.deepLosses.values()]);
  const many = losses.filter(({ rewritten }) => rewritten >= limits.LOST_FILES_MIN);
  return [...new Set(many.map(({ folder }) => folder))];
}
