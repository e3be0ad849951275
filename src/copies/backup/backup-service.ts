/**
 * Keeps the backups of a pool and runs them by their schedules. All work on copies passes through `perform`, so that
 * the daemon can end it. One piece of work at a time has a backup to itself: a run, a check, or a change of its
 * definition.
 */
import { isDeepStrictEqual } from 'node:util';
import { Mutex } from '../../base/async/mutex.js';
import { asOperatingError, isErrno, OperatingError, refuse, orElse } from '../../base/errors.js';
import { backoffMs } from '../../base/tasks/backoff.js';
import type { Task, TaskStatus } from '../../base/tasks/task.js';
import { isDirectoryAddress } from '../../data/disk/object/directory-address.js';
import { chosenPaths } from '../../engine/namespace/api/included-paths.js';
import { SUSPECTS_MAX } from './limits.js';
import { cancelled } from './transfer/pump.js';
import type { RepositoryHeader } from './repository/api.js';
import { BACKUPS_MAX } from '../../pool/limits.js';
import type { BackupReport, CopiesReport, CopiesReporter } from './common/backup-report.js';
import { runBackup } from './run/backup-run.js';
import { dropOwnSnapshots } from './run/own-snapshots.js';
import { BackupRun } from './run/run.js';
import { KnownPoints } from './run/vanished-points.js';
import {
  type Backup,
  BackupRecord,
  backupExclusions,
  isHeldByGuard,
  type BackupSettings,
  checkBackupName,
  Definitions,
  noSuchBackup,
  type DestinationAccess,
} from './common/definitions.js';
import type { OpenPart } from './restore/partitions/choose-parts.js';
import { refuseEmptyRun } from './restore/points/predecessor.js';
import { destinationKind } from './destinations/kinds.js';
import { TransferMeter } from './common/meter.js';
import {
  destinationsOverlap,
  openDestination,
  reconnecting,
  withDestination,
} from './destinations/open-destination.js';
import { backupReport, checkResult, mirrorReport } from './reports.js';
import type { BackupCheckResult, PointReport, BackupRunResult } from './common/results.js';
import { BackupContext, type BackupContextOptions, type BackupWork } from './common/backup-context.js';
import type { Delivered, BackupDestination, DestinationOptions } from './destinations/destination.js';
import { BackupDiskWatch } from './destinations/disk-watch.js';
import { forgetPoints } from './run/forget.js';
import { IdleRuns, lastSkipTime } from './run/idle-runs.js';
import { isBackupDue } from './common/schedule.js';
import { sentBases } from './common/sent-bases.js';
import { Verification } from './run/verification.js';
import { partAddress } from './transfer/part-address.js';
import { ignoreAsUnknown, ignoreReportedElsewhere, ignoreUntilRetry } from '../../base/expected-errors.js';

type Restored = Pick<BackupRunResult, 'incomplete'>;

/** The clock is polled, because a timer would miss its jumps and a suspended machine. */
const POLL_MS = 5000;
const RETRY = { firstMs: 15_000, maxMs: 900_000 };
/** Each run holds some dozens of MiB. With two, a slow destination does not hold up all the others. */
const SCHEDULED_RUNS_MAX = 2;
/** A stored failure is cut to this length. */
const MESSAGE_CHARACTERS_MAX = 2000;
/** If a repository cannot be opened for one of these reasons, its address has answered without the backup. */
const REPOSITORY_IS_GONE: readonly string[] = ['ENOENT', 'ENXIO', 'EXDEV', 'EBADMSG', 'ENOTEMPTY'];
/** For a disk that is meant to be away, these reasons say that none or another one is in its place. */
const DISK_IS_AWAY: readonly string[] = ['ENXIO', 'ENODEV', 'EXDEV', 'ENOTEMPTY'];
/** Only an attempt finds a disk that an automounter would mount. */
const AWAY_RETRY_MS = 3_600_000;

export type { BackupSettings };

interface AbortableWork extends BackupWork {
  readonly abort: AbortController;
}

/** A repository is known by its id, wherever it lies. A mirror has only its address. */
function isSameDestination(a: DestinationAccess, b: DestinationAccess): boolean {
  return (a.key?.store ?? a.address) === (b.key?.store ?? b.address);
}

/** Two disks that are meant to be away may have the same mount point. */
function takeTurns(a: BackupSettings, b: BackupSettings): boolean {
  const areAway = a.awaySeconds !== undefined && b.awaySeconds !== undefined;
  return areAway && a.target.address === b.target.address && !isSameDestination(a.target, b.target);
}

/** Other paths or exclusions need a new count of the files. Other paths make the sums of losses meaningless. */
function guardAfterEdit(old: Backup, settings: BackupSettings): Backup['guard'] {
  const scopeOf = (each: BackupSettings): unknown => [chosenPaths(each), backupExclusions(each)];
  if (old.guard === undefined || isDeepStrictEqual(scopeOf(old), scopeOf({ ...old, ...settings }))) return old.guard;
  const baselines = isDeepStrictEqual(chosenPaths(old), chosenPaths({ ...old, ...settings }))
    ? old.guard.baselines
    : [];
  return { ...old.guard, last: { ...old.guard.last, files: undefined }, baselines };
}

export class BackupService implements CopiesReporter {
  readonly backupContext: BackupContext;
  readonly definitions: Definitions;
  readonly #performing = new Map<AbortableWork, Promise<unknown>>();
  /** What has each backup to itself. */
  readonly #owners = new Map<string, { readonly work: AbortableWork; readonly ended: Promise<unknown> }>();
  readonly #scheduled = new Set<string>();
  readonly #retries = new Map<string, { readonly failures: number; readonly atMs: number }>();
  readonly #disks = new BackupDiskWatch();
  /** The backups whose disks have come or gone since their last runs began. */
  readonly #changedDisks = new Set<string>();
  readonly #idleRuns: IdleRuns;
  readonly #adding = new Mutex();
  readonly #task: Task;

  constructor(options: BackupContextOptions) {
    this.backupContext = new BackupContext(options);
    this.definitions = new Definitions(options.pool.index, options.pool.secrets);
    this.#idleRuns = new IdleRuns(this.backupContext, this.definitions);
    const tasks = options.pool.namespace.tasks.group(options);
    // A pool that is read-only or undecided needs its copy most. Each run asks the gate before it lets points expire.
    this.#task = tasks.add({
      name: 'backup-schedule',
      what: 'the backup schedule',
      effect: 'reads',
      everyMs: POLL_MS,
      step: () => this.round(),
    });
    tasks.include(async () => {
      const backups = await this.definitions.readable().catch(orElse([]));
      return backups.map((backup) => this.#statusOf(backup));
    });
  }

  #statusOf(backup: Backup): TaskStatus {
    const { name, lastFailure, lastGood, damage } = backup;
    const reason = lastFailure?.message ?? (damage?.newest === true ? 'the newest copy is damaged' : undefined);
    const activity = this.#owners.has(name) ? 'running' : 'idle';
    const state = reason === undefined ? activity : 'failing';
    return {
      name: `backup/${name}`,
      what: 'a backup',
      state,
      succeededAt: lastSkipTime(backup) ?? lastGood?.at,
      reason,
    };
  }

  /** Starts the schedules. Commands work without it. */
  start(): void {
    if (this.#task.stopped) this.backupContext.mirrors.resume();
    this.#task.start();
  }

  /** Ends all transfers, and waits until they have saved their progress. The service can be started again. */
  async stop(): Promise<void> {
    const why = 'the transfer was interrupted, because the daemon is stopping or restarting';
    for (const { abort } of this.#performing.keys()) {
      abort.abort(new OperatingError('ECANCELED', why, { hint: 'Run the command again.' }));
    }
    await Promise.all([this.#task.stop(), this.backupContext.mirrors.pause(), ...this.#performing.values()]);
  }

  /** @param connection ends the work when it aborts */
  perform<T>(
    connection: AbortSignal | undefined,
    act: (work: AbortableWork) => Promise<T>,
    gauge = new TransferMeter(this.backupContext.clock),
  ): Promise<T> {
    const abort = new AbortController();
    const work = { clock: this.backupContext.clock, gauge, signal: abort.signal, abort };
    const end = (): void => abort.abort(cancelled('the command has ended'));
    const run = async (): Promise<T> => {
      if (this.#task.stopped || connection?.aborted === true) throw cancelled('the daemon is stopping or restarting');
      return act(work);
    };
    connection?.addEventListener('abort', end);

    const result = run().finally(() => {
      connection?.removeEventListener('abort', end);
      this.#performing.delete(work);
    });
    this.#performing.set(work, result.catch(ignoreReportedElsewhere));
    return result;
  }

  /** @param interrupts ends the present owner's work, instead of waiting for it */
  async #exclusively<T>(name: string, work: AbortableWork, interrupts: boolean, act: () => Promise<T>): Promise<T> {
    const aborted = new Promise((resolve) => work.signal.addEventListener('abort', resolve));
    for (;;) {
      const owner = this.#owners.get(name);
      if (owner === undefined) break;
      work.signal.throwIfAborted();
      if (interrupts) owner.work.abort.abort(cancelled(`the backup "${name}" is being changed or removed`));
      work.gauge.follows = owner.work.gauge;
      await Promise.race([owner.ended, aborted]);
      work.gauge.follows = undefined;
    }

    work.signal.throwIfAborted();
    const result = act().finally(() => this.#owners.delete(name));
    this.#owners.set(name, { work, ended: result.catch(ignoreReportedElsewhere) });
    return result;
  }

  #report(backup: Backup): BackupReport {
    const nowSeconds = this.backupContext.clock.now().seconds;
    const progress = this.#owners.get(backup.name)?.work.gauge.report() ?? null;
    return backupReport(backup, nowSeconds, progress);
  }

  async reports(): Promise<CopiesReport> {
    const stored = await this.definitions.all();
    const backups = await Promise.all(stored.map((backup) => this.#idleRuns.withSkippedRuns(backup)));
    const replicas = await this.backupContext.mirrors.all();
    return { backups: backups.map((backup) => this.#report(backup)), replicas: replicas.map(mirrorReport) };
  }

  withDestination<T>(
    access: DestinationAccess,
    limit: number | undefined,
    work: Omit<DestinationOptions, 'random'>,
    use: (destination: BackupDestination) => Promise<T>,
  ): Promise<T> {
    return withDestination(access, { ...work, random: this.backupContext.random, limit }, use);
  }

  #withDestinationOf<T>(
    backup: Backup,
    work: BackupWork,
    use: (destination: BackupDestination) => Promise<T>,
  ): Promise<T> {
    const { name, target, limit, parityPercent } = backup;
    return this.withDestination(target, limit, { ...work, parityPercent }, async (destination) => {
      if (backup.isAway === true) await this.definitions.update(name, { isAway: undefined });
      try {
        const result = await use(destination);
        await this.#recordPlace(name, destination).catch(ignoreUntilRetry);
        return result;
      } catch (thrown) {
        // A disk that has hung or gone must not be asked again.
        if (isErrno(thrown, 'ENOSPC')) await this.#recordPlace(name, destination).catch(ignoreUntilRetry);
        throw thrown;
      }
    });
  }

  async #recordPlace(name: string, destination: BackupDestination): Promise<void> {
    const place = await destination.place?.();
    if (place === undefined) return;
    const { freeBytes: bytes, isThisMachine } = place;
    const freeSpace = bytes === undefined ? undefined : { bytes, at: this.backupContext.clock.now().seconds };
    await this.definitions.update(name, { freeSpace, isThisMachine });
  }

  /** Follows a failure to open a destination. The absence of a disk that is meant to be away is no fault. */
  async #refuseIfAway({ name, target, awaySeconds, lastFailure }: Backup, thrown: unknown): Promise<void> {
    if (awaySeconds === undefined || !DISK_IS_AWAY.includes(asOperatingError(thrown).code)) return;
    this.#retries.set(name, { failures: 0, atMs: this.backupContext.clock.monotonicMs() + AWAY_RETRY_MS });
    const wasUnplugged = DISK_IS_AWAY.includes(lastFailure?.code ?? '');
    await this.definitions.update(name, { isAway: true, lastFailure: wasUnplugged ? undefined : lastFailure });
    refuse(
      'ENXIO',
      `the disk of backup "${name}" is not at ${target.address}`,
      'Plug it in, and mount it. If it was erased, add the backup with --replace.',
    );
  }

  /**
   * Works like `withDestination`, for a restore. Damage at the destination of one of this pool's backups goes on
   * record.
   */
  readFrom<T extends Restored>(
    access: DestinationAccess,
    limit: number | undefined,
    work: BackupWork,
    use: (destination: BackupDestination) => Promise<T>,
  ): Promise<T> {
    return this.#noteDamage(access, work, (opened) =>
      this.withDestination(access, limit, work, (destination) => {
        opened.push(destination);
        return use(destination);
      }),
    );
  }

  /**
   * Works like `readFrom`, for the backup of a whole cluster at `access`. Only the damage in this partition's part goes
   * on record.
   */
  readFromParts<T extends Restored>(
    access: DestinationAccess,
    whole: string,
    limit: number | undefined,
    work: BackupWork,
    use: (open: OpenPart) => Promise<T>,
  ): Promise<T> {
    const { cluster, random } = this.backupContext;
    const part = (partition: number): DestinationAccess => ({ ...access, address: partAddress(whole, partition) });
    return this.#noteDamage(part(cluster?.partition ?? 0), work, (opened) => {
      const attempt = (): Promise<T> =>
        use(async (partition) => {
          const destination = await openDestination(part(partition), { ...work, random, limit });
          if (partition === cluster?.partition) opened.push(destination);
          return destination;
        });
      return destinationKind(whole).isSession ? reconnecting(work, attempt) : attempt();
    });
  }

  async #noteDamage<T extends Restored>(
    access: DestinationAccess,
    work: BackupWork,
    read: (opened: BackupDestination[]) => Promise<T>,
  ): Promise<T> {
    const opened: BackupDestination[] = [];
    let isIncomplete = false;
    try {
      const result = await read(opened);
      isIncomplete = result.incomplete !== undefined;
      return result;
    } catch (thrown) {
      isIncomplete = isErrno(thrown, 'EBADMSG');
      throw thrown;
    } finally {
      const packs = opened.flatMap(({ suspects = [] }) => [...suspects]);
      if (isIncomplete || packs.length > 0) {
        await this.#recordSuspects(access, { packs, isIncomplete }, work).catch(ignoreUntilRetry);
      }
    }
  }

  async #recordSuspects(
    access: DestinationAccess,
    { packs, isIncomplete }: { packs: string[]; isIncomplete: boolean },
    work: BackupWork,
  ): Promise<void> {
    const all = await this.definitions.all();
    const backup = all.find(({ target }) => isSameDestination(target, access));
    if (backup === undefined) return;
    const suspects = new Set(backup.suspects);
    for (const pack of packs) suspects.add(pack);
    await this.definitions.update(backup.name, { suspects: [...suspects].slice(0, SUSPECTS_MAX) });
    // The restore must not wait for a run. The next one examines the suspects.
    if (isIncomplete && !this.#owners.has(backup.name)) {
      await this.perform(
        work.signal,
        (own) => this.check(backup.name, { latest: false, quick: true }, own),
        work.gauge,
      );
    }
  }

  /**
   * Returns undefined for an empty prefix. For the address of a cluster's backup, it returns the header of partition 0.
   */
  async repositoryHeader(access: DestinationAccess, work: BackupWork): Promise<RepositoryHeader | undefined> {
    const [{ findRepository }, { repositoryOptions }] = await Promise.all([
      import('./repository/open-repository.js'),
      import('./destinations/repository-destination.js'),
    ]);
    const options = repositoryOptions(access, { ...work, random: this.backupContext.random });
    const { header } = await findRepository(options);
    return header;
  }

  /**
   * Stores a backup once its destination has answered.
   * @param header creates the repository
   * @param replaces changes an existing backup, which keeps its base if its destination and path stay
   */
  add(
    settings: BackupSettings,
    header: RepositoryHeader | undefined,
    replaces: boolean,
    work: AbortableWork,
  ): Promise<BackupReport> {
    const { name, target } = settings;
    return this.#adding.enqueue(async () => {
      await this.rehearse(settings, replaces);
      await this.#create(settings, header, work);
      const points = await this.withDestination(target, undefined, work, (opened) => opened.points());
      return this.#exclusively(name, work, true, async () => {
        const current = await this.definitions.all();
        const old = current.find((each) => each.name === name);
        return this.#store(old, settings, points);
      });
    });
  }

  /** Refuses settings that the pool cannot store, and returns the report of a new backup with them. */
  async rehearse(settings: BackupSettings, replaces: boolean): Promise<BackupReport> {
    const { name } = settings;
    checkBackupName(name);
    const all = await this.definitions.all();
    const others = all.filter((each) => each.name !== name);
    if (others.length < all.length && !replaces) {
      refuse('EEXIST', `the backup "${name}" exists`, 'Change it with "ostraka backup set", or give --replace.');
    }
    if (others.length >= BACKUPS_MAX) refuse('E2BIG', `a pool has at most ${BACKUPS_MAX} backups`);
    await this.#refuseRival(settings);
    const { seconds } = this.backupContext.clock.now();
    return backupReport({ ...settings, createdSeconds: seconds, snapshots: [] }, seconds, null);
  }

  /** Changes the settings of a backup. Only a changed destination must answer. */
  edit(name: string, work: AbortableWork, change: (old: Backup) => Promise<BackupSettings>): Promise<BackupReport> {
    return this.#adding.enqueue(() =>
      this.change(name, work, async (old) => {
        const settings = await change(old);
        await this.#refuseRival(settings);
        if (settings.target === old.target) return this.#store(old, settings);
        const points = await this.withDestination(settings.target, undefined, work, (opened) => opened.points());
        return this.#store(old, settings, points);
      }),
    );
  }

  async #refuseRival(settings: BackupSettings): Promise<void> {
    const { name, target } = settings;
    const all = await this.definitions.all();
    const others = all.filter((each) => each.name !== name && !takeTurns(each, settings));
    const rival = others.find((each) => destinationsOverlap(each.target.address, target.address));
    if (rival !== undefined) {
      refuse(
        'EEXIST',
        `the backup "${rival.name}" already uses this address`,
        'Give each backup a directory or a prefix of its own. Disks that take turns at one address each need --away.',
      );
    }
  }

  /** @param points those at a new address, which may hold an outdated copy of the repository */
  async #store(
    old: Backup | undefined,
    settings: BackupSettings,
    points: readonly PointReport[] = [],
  ): Promise<BackupReport> {
    const { name, target } = settings;
    const isSame =
      old !== undefined &&
      isDeepStrictEqual(chosenPaths(old), chosenPaths(settings)) &&
      isSameDestination(old.target, target) &&
      (old.target.address === target.address || points.some(({ state }) => state === old.lastState));
    const history = isSame
      ? old
      : { createdSeconds: this.backupContext.clock.now().seconds, snapshots: old?.snapshots ?? [] };
    // No change of the settings confirms a mass change, or hides one that the next run would find.
    const guard = settings.guardsChanges === false ? undefined : old && guardAfterEdit(old, settings);
    const backup = { ...history, guard, massChange: old?.massChange, ...settings, lastPoint: undefined };
    await this.definitions.put(backup);
    this.#retries.delete(name);
    return backupReport(backup, this.backupContext.clock.now().seconds, null);
  }

  /** Creates a repository with `header`. The further partitions of a cluster make theirs like that of partition 0. */
  async #create(
    { target, whole }: Pick<Backup, 'target' | 'whole'>,
    header: RepositoryHeader | undefined,
    work: BackupWork,
  ): Promise<void> {
    const follows = whole !== undefined && target.key !== undefined && this.backupContext.cluster?.partition !== 0;
    if (header === undefined && !follows) return;
    const [{ createRepository, createSibling }, { repositoryOptions }] = await Promise.all([
      import('./repository/open-repository.js'),
      import('./destinations/repository-destination.js'),
    ]);
    const options = repositoryOptions(target, { ...work, random: this.backupContext.random });
    if (follows) await createSibling(options, target.key, partAddress(whole, 0));
    else if (header !== undefined) await createRepository(options, header, undefined, whole);
  }

  /** Ends the work on a backup, and lets `act` change it. */
  change<T>(name: string, work: AbortableWork, act: (backup: Backup) => Promise<T>): Promise<T> {
    return this.#exclusively(name, work, true, async () => act(await this.definitions.get(name)));
  }

  /** Removes a backup and its snapshots, but nothing at its destination. Returns the snapshots that stay. */
  remove(name: string, keepsSnapshots: boolean, work: AbortableWork): Promise<string[]> {
    return this.#exclusively(name, work, true, async () => {
      const names = await this.definitions.names();
      if (!names.includes(name)) noSuchBackup(name);
      // A definition that cannot be read must be removable too.
      const backup = await this.definitions.get(name).catch(ignoreAsUnknown);
      const all = this.backupContext.pool.namespace.snapshots.all();
      const kept = all.filter(
        (snapshot) => keepsSnapshots || (backup !== undefined && isHeldByGuard(backup, snapshot)),
      );
      const left = await dropOwnSnapshots(this.backupContext, backup?.snapshots ?? [], kept);
      await this.definitions.delete(name);
      this.#retries.delete(name);
      this.#disks.forget(name);
      this.#idleRuns.forget(name);
      this.#changedDisks.delete(name);
      return left.map((snapshot) => snapshot.name);
    });
  }

  run(name: string, force: boolean, work: AbortableWork, isScheduled = false): Promise<BackupRunResult> {
    const { backupContext, definitions } = this;
    return this.#exclusively(name, work, false, async () => {
      const backup = await definitions.get(name);
      let isOpen = false;
      try {
        if (backup.lastState === undefined) await this.#create(backup, undefined, work);
        const result = await this.#withDestinationOf(backup, work, async (destination) => {
          isOpen = true;
          const record = new BackupRecord(await definitions.get(name), (fields) => definitions.update(name, fields));
          if (isScheduled) await refuseEmptyRun(backupContext, record.backup, destination);
          const run = new BackupRun(backupContext, record, destination, { ...work, force, isScheduled });
          return runBackup(run, await definitions.readable());
        });
        this.#retries.delete(name);
        backupContext.log('info', 'a backup has run', {
          name,
          snapshot: result.snapshot,
          sentBytes: result.sent_bytes,
        });
        return result;
      } catch (thrown) {
        const { code, message } = asOperatingError(thrown);
        if (work.signal.aborted) throw asOperatingError(work.signal.reason);
        if (!isOpen) await this.#refuseIfAway(backup, thrown);
        const failures = (this.#retries.get(name)?.failures ?? 0) + 1;
        const pauseMs = Math.min(backoffMs(RETRY, failures), 1000 * (backup.everySeconds ?? Infinity));
        this.#retries.set(name, { failures, atMs: backupContext.clock.monotonicMs() + pauseMs });
        backupContext.log('error', `a backup has failed: ${message}`, { name, code });
        await this.#recordFailure(backup, { code, message }, isOpen, false);
        throw thrown;
      }
    });
  }

  /** @param isOpen the destination has answered with this backup's repository */
  async #recordFailure(
    backup: Backup,
    { code, message }: Pick<OperatingError, 'code' | 'message'>,
    isOpen: boolean,
    isCheck: boolean,
  ): Promise<void> {
    const at = this.backupContext.clock.now().seconds;
    const isUnplugged = code === 'ENXIO' && isDirectoryAddress(backup.target.address);
    const isGone = !isOpen && !isUnplugged && REPOSITORY_IS_GONE.includes(code) && backup.lastState !== undefined;
    const fullMessage = isCheck ? `the check has failed: ${message}` : message;
    const failure = {
      lastFailure: { at, code, message: fullMessage.slice(0, MESSAGE_CHARACTERS_MAX) },
      checkFailed: isCheck && (backup.lastFailure === undefined || backup.checkFailed === true),
    };
    const totalLoss = { at, newest: true, files: null, points: [], unrepaired_objects: 0 };
    const fields = isGone ? { ...failure, lastGood: undefined, damage: totalLoss } : failure;
    await this.definitions.update(backup.name, fields).catch(ignoreUntilRetry);
  }

  /** A pool that is read-only can check its backup too, but keeps the record only in memory. */
  #recordOf(backup: Backup): BackupRecord {
    return new BackupRecord(backup, (fields) => this.definitions.update(backup.name, fields).catch(ignoreUntilRetry));
  }

  check(name: string, how: Parameters<Verification['onRequest']>[0], work: AbortableWork): Promise<BackupCheckResult> {
    return this.#exclusively(name, work, false, async () => {
      const backup = await this.definitions.get(name);
      let isOpen = false;
      return this.#withDestinationOf(backup, work, async (destination) => {
        isOpen = true;
        work.gauge.begin('checking');
        const record = this.#recordOf(backup);
        await new KnownPoints(this.backupContext, record, destination).compare();
        const verdict = await new Verification(this.backupContext, destination, record).onRequest(how);
        if (backup.checkFailed === true) await record.update({ lastFailure: undefined, checkFailed: undefined });
        return checkResult(record.backup, verdict, this.backupContext.name);
      }).catch(async (thrown: unknown) => {
        if (!isOpen) await this.#refuseIfAway(backup, thrown);
        if (!work.signal.aborted) await this.#recordFailure(backup, asOperatingError(thrown), isOpen, true);
        throw thrown;
      });
    });
  }

  /** Removes points from a backup's repository. @param takesLastCopy otherwise those of `lastCopies` stay */
  forget(
    name: string,
    named: readonly string[] | 'damaged',
    work: AbortableWork,
    takesLastCopy = false,
  ): Promise<Delivered> {
    return this.#exclusively(name, work, false, async () => {
      const backup = await this.definitions.get(name);
      if (this.backupContext.pool.namespace.gate.undecided) {
        refuse('EBUSY', 'no point is removed until the recovery of this pool is accepted');
      }
      return this.#withDestinationOf(backup, work, (destination) =>
        forgetPoints(this.backupContext, destination, this.#recordOf(backup), named, takesLastCopy),
      );
    });
  }

  /** Accepts a mass change, so that what precedes it expires again, and vanished points. False means neither. */
  async confirm(name: string, work: AbortableWork): Promise<boolean> {
    const { massChange, vanishedPoints } = await this.definitions.get(name);
    if (massChange === undefined && vanishedPoints === undefined) return false;
    const fields = { massChange: undefined, vanishedPoints: undefined };
    await this.change(name, work, () => this.definitions.update(name, fields));
    return true;
  }

  /** Returns the ids of the snapshots that the snapshot schedule must not delete. */
  async neededSnapshots(): Promise<ReadonlySet<number>> {
    const { index, namespace } = this.backupContext.pool;
    const backups = await this.definitions.readable();
    const held = namespace.snapshots
      .all()
      .filter((snapshot) => backups.some((backup) => isHeldByGuard(backup, snapshot)));
    return new Set([...held.map(({ id }) => id), ...(await sentBases(index))]);
  }

  /** Returns the name of the backup that keeps each snapshot, by the snapshot's id. */
  async bases(): Promise<ReadonlyMap<number | undefined, string>> {
    const backups = await this.definitions.readable().catch(orElse([]));
    return new Map(backups.flatMap(({ name, snapshots }) => snapshots.map(({ id }) => [id, name] as const)));
  }

  async #watchDisk(backup: Backup, work: BackupWork): Promise<void> {
    const hasChanged = await this.#disks.hasChanged(backup, work);
    if (hasChanged) this.#changedDisks.add(backup.name);
  }

  async #runUnlessIdle(name: string, hasNewDisk: boolean, work: AbortableWork): Promise<void> {
    const skip = async (): Promise<boolean> => {
      const backup = await this.definitions.get(name);
      const options = { ...work, parityPercent: backup.parityPercent };
      return this.#idleRuns.skip(backup, (use) => this.withDestination(backup.target, backup.limit, options, use));
    };
    const isSkipped = !hasNewDisk && (await this.#exclusively(name, work, false, skip));
    if (!isSkipped) await this.run(name, false, work, true);
  }

  /** Starts the runs that are due, the longest overdue first. */
  async round(): Promise<void> {
    const { clock } = this.backupContext;
    const busy = new Set(this.#owners.keys());
    const backups = await this.definitions.readable();
    for (const backup of backups.filter(({ awaySeconds }) => awaySeconds !== undefined)) {
      // A disk that hangs must not hold up the other backups.
      void this.perform(undefined, (work) => this.#watchDisk(backup, work)).catch(ignoreReportedElsewhere);
    }

    for (const backup of backups) await this.#idleRuns.saveIfChanged(backup);

    const pauses = ({ name }: Backup): boolean => clock.monotonicMs() < (this.#retries.get(name)?.atMs ?? 0);
    const due = backups.filter(
      (backup) => this.#changedDisks.has(backup.name) || (isBackupDue(backup, clock.now().seconds) && !pauses(backup)),
    );
    const triedAt = ({ lastFailure, lastGood }: Backup): number => lastFailure?.at ?? lastGood?.at ?? 0;
    for (const { name } of due.sort((a, b) => triedAt(a) - triedAt(b))) {
      if (busy.has(name) || this.#owners.has(name) || this.#scheduled.size >= SCHEDULED_RUNS_MAX) continue;
      this.#scheduled.add(name);
      const hasNewDisk = this.#changedDisks.delete(name);
      void this.perform(undefined, (work) => this.#runUnlessIdle(name, hasNewDisk, work))
        .catch(ignoreReportedElsewhere)
        .finally(() => this.#scheduled.delete(name));
    }
  }
}
