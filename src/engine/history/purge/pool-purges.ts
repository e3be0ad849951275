/** Checks and records a purge, and runs it in the background until it has ended. */
import type { Clock } from '../../../base/async/clock.js';
import { DecodeError } from '../../../base/data/bytes.js';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import { SUBCODES } from '../../../base/subcodes.js';
import type { Supervisor } from '../../../base/tasks/supervisor.js';
import type { Task } from '../../../base/tasks/task.js';
import { isoTime } from '../../../base/values/moment.js';
import { encodePurge, purgeKey } from '../../../metadata/index/schema/purge-rows.js';
import { markRevocation, owedPurgesKey, readOwedPurges } from '../../../metadata/index/schema/revocation-rows.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { OnExamined, Purge, PurgeOptions, Purges, PurgeSurvey } from '../../namespace/api/path-history.js';
import type { Snapshot } from '../../namespace/api/snapshots.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { States } from '../../namespace/transactions/timeline.js';
import type { ObjectChanges } from '../../objects/object-changes.js';
import { withHistory } from '../search/pool-history.js';
import type { ResolvedPath, TreeHistory } from '../search/tree-history.js';
import type { PoolSnapshots } from '../snapshots/pool-snapshots.js';
import type { RestorePath } from '../snapshots/restore-run.js';
import { NoRoomToPurge, PurgeRun, type PurgeRunDependencies } from './purge-run.js';
import { PurgeSurveyor } from './survey.js';

/** The purges whose snapshots still exist. All their rows stay in memory. */
const PURGES_MAX = 1000;
/** The directories that may have been above a purged path. The row of the purge lists them, at up to 8 bytes each. */
const PURGE_DIRECTORIES_MAX = 65_536;
/** The snapshots that one transaction gives new slots. A row has up to 2 KiB. */
const STEP_SNAPSHOTS = 64;

export interface PoolPurgesOptions extends PurgeRunDependencies {
  readonly clock: Pick<Clock, 'yield' | 'now'>;
  readonly snapshots: Pick<PoolSnapshots, 'allowPartial' | 'renumber' | 'afterPurge' | 'onDeleted'>;
  readonly changes: ObjectChanges;
  readonly tasks: Supervisor;
}

/** Returns the states that have a path or some of its keys, and the directories of `.s3-keys` that hold those. */
async function findHolders(
  tree: TreeHistory,
  path: RestorePath,
  resolved: ResolvedPath,
): Promise<{ holders: States; keyDirectories: Set<Ino> }> {
  let holders = resolved.links.reduce((all, link) => all | link.states, 0n);
  const keyDirectories = new Set<Ino>();
  await tree.eachKeyAt(path, resolved, async (link) => {
    holders |= link.states;
    if (link.kind === 'name') keyDirectories.add(link.parent);
  });
  return { holders, keyDirectories };
}

export class PoolPurges implements Purges {
  readonly #task: Task;
  #run: PurgeRun | undefined;
  /** Why the last purge that this daemon has ended is incomplete. */
  #failure: { readonly id: number; readonly error: OperatingError } | undefined;

  constructor(private readonly options: PoolPurgesOptions) {
    this.#task = options.tasks.add({
      name: 'snapshot-purge',
      what: 'purge of a path from snapshots',
      effect: 'writes',
      step: () => this.#work(),
    });
    options.snapshots.afterPurge = async (ids) => {
      const purged = options.metadataStore.snapshots.runningPurge?.snapshots ?? [];
      if (ids.some((id) => purged.includes(id))) await this.#idle();
    };
    options.snapshots.onDeleted = () => this.resume();
  }

  get removedNames(): number {
    return this.#run?.removedNames ?? 0;
  }

  of({ id }: Snapshot): Purge[] {
    return this.options.metadataStore.snapshots.purgesOf(id);
  }

  holders(path: RestorePath): Promise<{ snapshots: Snapshot[]; isPresent: boolean }> {
    return withHistory(this.options, path, {}, async (tree) => {
      const { holders } = await findHolders(tree, path, await tree.resolve(path));
      return { snapshots: tree.timeline.snapshotsIn(holders), isPresent: (holders & tree.timeline.live) !== 0n };
    });
  }

  async survey(path: RestorePath, snapshots: readonly Snapshot[], onExamined?: OnExamined): Promise<PurgeSurvey> {
    const { survey } = await this.#plan(path, snapshots, onExamined);
    return survey;
  }

  #plan(
    path: RestorePath,
    snapshots: readonly Snapshot[],
    onExamined: OnExamined | undefined,
  ): Promise<{ survey: PurgeSurvey; ids: number[]; directories: number[] }> {
    if (path.length === 0) refuse('EINVAL', "the pool's root cannot be purged", 'Delete the snapshots instead.');
    return withHistory(this.options, path, { onExamined }, async (tree) => {
      const { timeline } = tree;
      const resolved = await tree.resolve(path);
      const { holders, keyDirectories } = await findHolders(tree, path, resolved);
      const states = snapshots.reduce((all, { id }) => all | timeline.of(id), 0n) & holders;
      const above = resolved.above.filter((directory) => (directory.states & states) !== 0n);
      const directories = [...new Set([...above.map(({ ino }) => ino), ...keyDirectories])];
      if (directories.length > PURGE_DIRECTORIES_MAX) refuse('E2BIG', 'the path has led through too many directories');
      if ((holders & timeline.live) !== 0n) this.#checkNoMirror(directories);
      const survey = await new PurgeSurveyor(this.options.metadataStore, tree, states, holders & ~states).run(path);
      return { survey, directories, ids: timeline.snapshotsIn(states).map(({ id }) => id) };
    });
  }

  /** A mirror continues from the snapshot of its present state. */
  #checkNoMirror(directories: readonly number[]): void {
    const { mirrors } = this.options.metadataStore;
    if (directories.every((ino) => mirrors.get(ino) === undefined)) return;
    refuse('EROFS', 'a mirror still has the path', 'Delete the path at the source, and send the mirror that change.');
  }

  async begin(path: RestorePath, snapshots: readonly Snapshot[], options: PurgeOptions = {}): Promise<Purge> {
    const { metadataStore, changes, clock } = this.options;
    this.#checkMayBegin(snapshots.map(({ id }) => id));
    const { survey, ids, directories } = await this.#plan(path, snapshots, options.onExamined);
    if (ids.length === 0) {
      throw new OperatingError('ENOENT', 'no snapshot has this path', { subcode: SUBCODES.notHere });
    }
    await options.onSurveyed?.(survey);
    await this.options.snapshots.allowPartial();
    return changes.run(async (change) => {
      this.#checkMayBegin(ids);
      if (directories.some((ino) => metadataStore.mirrors.get(ino)?.receipt !== undefined)) {
        refuse('EBUSY', 'a mirror above the path is receiving changes', 'Try again when the transfer has ended.');
      }
      const atSeconds = clock.now().seconds;
      const purge = { id: change.newIno(), phase: 'running', atSeconds, path, snapshots: ids, directories } as const;
      putPurge(change, purge);
      change.onCommit(() => this.resume());
      return purge;
    });
  }

  #checkMayBegin(ids: readonly number[]): void {
    const { snapshots, clockWatch, mirrors } = this.options.metadataStore;
    if (snapshots.runningPurge !== undefined) refuse('EBUSY', 'another purge is running', 'Try again later.');
    if (mirrors.changing !== undefined) refuse('EBUSY', 'a mirror is applying received changes', 'Try again later.');
    if (snapshots.purges.length >= PURGES_MAX) {
      refuse('ENOSPC', `the snapshots have the records of ${PURGES_MAX} purges`, 'Delete the oldest snapshots.');
    }
    for (const { id, name, heldUntilSeconds } of snapshots.live) {
      if (heldUntilSeconds * 1000 <= clockWatch.trustedMs || !ids.includes(id)) continue;
      refuse('EPERM', `the snapshot "${name}" is held until ${isoTime(heldUntilSeconds)}`);
    }
  }

  /** Continues a purge in the background, and drops the records whose snapshots are all gone. */
  resume(): void {
    if (this.options.metadataStore.snapshots.purges.length > 0) this.#task.run();
  }

  async repeatOwed(): Promise<void> {
    const { metadataStore, changes } = this.options;
    const owed = await readOwedPurges(metadataStore.index);
    if (owed.length === 0) return;
    await this.#idle();
    for (const { id, path } of owed) {
      const { snapshots: holders } = await this.holders(path);
      const nowSeconds = metadataStore.clockWatch.trustedMs / 1000;
      const earlier = holders.filter((each) => each.id < id && each.heldUntilSeconds <= nowSeconds);
      if (earlier.length > 0) await this.ended(await this.begin(path, earlier));
    }
    await changes.run(async (change) => change.delete(owedPurgesKey()));
  }

  async ended({ id }: Purge): Promise<void> {
    await this.#idle();
    if (this.#failure?.id === id) throw this.#failure.error;
  }

  async #idle(): Promise<void> {
    while (this.options.metadataStore.snapshots.runningPurge !== undefined) {
      if (this.#task.stopped) refuse('ECANCELED', 'the pool is closing; its next start completes the purge');
      this.#task.run();
      await this.#task.settled();
    }
  }

  async #work(): Promise<void> {
    const { metadataStore } = this.options;
    const { snapshots } = metadataStore;
    while (snapshots.runningPurge !== undefined) await this.#complete(snapshots.runningPurge);
    for (const { id, phase, snapshots: changed } of snapshots.purges) {
      if (phase === 'running' || changed.some((each) => snapshots.upTo(each) === each)) continue;
      await metadataStore.cleanUp((change) => {
        change.delete(purgeKey(id));
        change.onCommit(() => snapshots.setPurge(id, undefined));
      });
    }
  }

  /** A purge that cannot remove everything ends all the same, because restores and backups wait for it. */
  async #complete(purge: Purge): Promise<void> {
    const { snapshots, changes } = this.options;
    const run = new PurgeRun(this.options, purge);
    this.#run = run;
    const removalFailure = await run.removeNames().then(() => undefined, lastingError);
    const releaseFailure = await run.releaseData().then(() => undefined, lastingError);
    for (let at = 0; at < purge.snapshots.length; at += STEP_SNAPSHOTS) {
      await snapshots.renumber(purge.snapshots.slice(at, at + STEP_SNAPSHOTS));
    }
    const error = removalFailure ?? releaseFailure;
    if (error !== undefined) this.#failure = { id: purge.id, error };
    const isWhole = error === undefined && purge.path.length > 0;
    await changes.run(async (change) => {
      putPurge(change, { ...purge, phase: isWhole ? 'done' : 'incomplete' });
      markRevocation(change);
    });
  }
}

function putPurge(change: MetadataTransaction, purge: Purge): void {
  change.put(purgeKey(purge.id), encodePurge(purge));
  change.onCommit(() => change.snapshots.setPurge(purge.id, purge));
}

/** Returns an error that a further attempt would meet again, and throws any other. */
function lastingError(thrown: unknown): OperatingError {
  if (thrown instanceof DecodeError) {
    return new OperatingError('EIO', `the purge is incomplete, because a row is damaged: ${thrown.message}`, {
      hint: 'Run "ostraka check --repair", and then the purge again.',
    });
  }
  const error = asOperatingError(thrown);
  if (!(error instanceof NoRoomToPurge) && error.code !== 'EFBIG') throw error;
  return new OperatingError(error.code, `the purge is incomplete: ${error.message}`, { hint: error.hint });
}
