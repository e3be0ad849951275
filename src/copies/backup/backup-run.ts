/**
 * One run of a backup. It first completes an interrupted transfer, then takes a snapshot and sends what has changed. It
 * takes no snapshot before the destination has answered, so an absent destination costs the pool nothing but the base.
 */
import type { Buffer } from 'node:buffer';
import { isDeepStrictEqual } from 'node:util';
import { asOperatingError, ignoreFailure, isErrno, OperatingError, refuse } from '../../base/errors.js';
import { ignoreCodes } from '../../base/expected-errors.js';
import { type MissingFiles, NO_FILES } from '../../engine/namespace/api/missing-files.js';
import type { Exclusions } from '../../engine/namespace/api/exclusions.js';
import { isDirectory } from '../../engine/namespace/api/modes.js';
import { isPresent, presentFiles } from '../../engine/namespace/api/present-files.js';
import type { KeptState, PoolOutgoing } from '../../engine/namespace/api/mirrors.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import { rowAt } from '../../engine/history/mirrors/tree-states.js';
import { chosenPaths } from '../../engine/namespace/api/included-paths.js';
import { pump } from './transfer/pump.js';
import { isSshAddress } from './ssh/address.js';
import { timeName } from '../../pool/jobs/snapshot-schedule.js';
import { definitionsFor, stateAt } from './carried-definitions.js';
import { ChangeGuard, isHeldBy } from './change-guard.js';
import { damageRemedy, damageText, massChangeText } from './damage-text.js';
import { type Backup, type Definitions, exclusionsIdOf, exclusionsOf } from './definitions.js';
import { recordDepartures } from './departed-keys.js';
import { INCOMPLETE, incompleteOf, type RunResult } from './results.js';
import { shown, type Site, stored, type Work } from './site.js';
import type { Delivery, Destination } from './destination.js';
import { Verification } from './verification.js';
import { watchOwnership } from './part-record.js';
import { spellingWarnings } from './path-warnings.js';

/**
 * An interrupted transfer that does not fit into a mirror is dropped once the present files need less than this share
 * of its room. For a repository any saving is enough, because the next transfer reuses the chunks.
 */
const SMALLER_SHARE = 0.9;
/**
 * A run makes this many copies at most: the changes, then what the destination turns out to lack, and then the whole
 * tree.
 */
const COPIES_MAX = 3;

/** The logs and alerts of an encrypted pool conceal what is in quotes. */
const quoted = (paths: readonly string[]): string => paths.map((path) => `"${path}"`).join(', ');

export class BackupRun {
  readonly #notes = new Set<string>();
  readonly #verification: Verification;
  readonly #guard: ChangeGuard;
  /** The repository holds the data of a transfer that this run has given up. */
  #hasLeftovers = false;
  /** Another backup of this pool has its points here too. */
  #isShared = false;
  #expired = 0;
  #repaired = 0;
  #mapMark: string | undefined;

  constructor(
    private readonly site: Site,
    private readonly definitions: Pick<Definitions, 'readable' | 'update'>,
    backup: Backup,
    private readonly destination: Destination,
    private readonly work: Work & { readonly force: boolean; readonly isScheduled?: boolean },
  ) {
    this.#verification = new Verification(site, destination, backup, (fields) =>
      definitions.update(backup.name, fields),
    );
    this.#guard = new ChangeGuard(site, this.#verification, destination, work.signal);
  }

  private get backup(): Backup {
    return this.#verification.backup;
  }

  get #own(): Backup['snapshots'] {
    return this.backup.snapshots;
  }

  async run(): Promise<RunResult> {
    const { site, backup, destination, work } = this;
    // A directory that is gone has no states, and would lose its base below.
    await this.#absentPaths();
    await this.#findRival();
    const states = await site.statesOf(backup);
    const own = states.filter(({ snapshot }) => this.#isOwn(snapshot));
    const { interrupted, ...standing } = await destination.standing(states, own, work.force);
    let base = await this.#usable(standing.base);
    const canResume =
      interrupted?.source === site.id && (interrupted.base === undefined || interrupted.base.id === base?.state.id);
    // The operator may have interrupted a run in order to exclude what it was sending.
    const current = own.filter(({ snapshot }) => isDeepStrictEqual(this.#exclusionsAt(snapshot), exclusionsOf(backup)));
    const pending = canResume ? current.find(({ state }) => state.id === interrupted.target.id) : undefined;
    await this.#dropExcept(base?.snapshot, pending?.snapshot);

    const pendingBase = interrupted?.base === undefined ? undefined : base;
    const resumed = pending !== undefined && (await this.#resume(pending, pendingBase));
    if (resumed) base = await this.#usable(pending);
    this.#hasLeftovers = interrupted !== undefined && !resumed && !isSshAddress(backup.target.address);
    for (let copies = 1; ; copies++) {
      const snapshot = await this.#snapshotOrPresent();
      const before = this.#missingOf(base);
      const { kept, isFull, unreadable } = await this.#send(snapshot, base);
      const { damage, missing = NO_FILES, startsOver } = this.backup;
      // The list had no room for all, and some of its files can be read again.
      const needsWhole = startsOver === true || (before.count > before.files.length && missing.count < before.count);
      const canImprove =
        needsWhole || missing.count === 0 || (!isFull && missing.count > Math.max(before.count, unreadable));
      if (damage?.newest !== true || !canImprove || copies === COPIES_MAX || isPresent(snapshot)) {
        return this.#result(snapshot, isFull, resumed);
      }
      base = needsWhole ? undefined : kept;
    }
  }

  /**
   * A link or another host name can lead two backups to one destination. A copy of a repository has the same id, but
   * soon lacks the other's last point.
   */
  async #findRival(): Promise<void> {
    const { name, target } = this.backup;
    const all = await this.definitions.readable();
    const others = all.filter((each) => each.name !== name && each.target.key?.store === target.key?.store);
    if (others.length === 0) return;
    const points = await this.destination.points();
    const rival = others.find(({ lastState }) => points.some(({ state }) => state === lastState));
    if (rival === undefined) return;
    this.#isShared = true;
    this.#notes.add(
      `Nothing expires, because the destination also has the last point of backup "${rival.name}". ` +
        'Give each backup a directory or a prefix of its own.',
    );
  }

  /** What a damaged state lacks is known only for the last one. */
  async #usable(base: KeptState | undefined): Promise<KeptState | undefined> {
    const { lastState, startsOver, damage } = this.backup;
    if (base?.state.id === lastState) return startsOver === true ? undefined : base;
    if (damage === undefined) return base;
    const points = await this.destination.points();
    const damaged = points.filter(({ point }) => damage.points.includes(point));
    return damaged.some(({ state }) => state === base?.state.id) ? undefined : base;
  }

  #missingOf(base: KeptState | undefined): MissingFiles {
    if (base?.state.id !== this.backup.lastState) return NO_FILES;
    return this.backup.missing ?? NO_FILES;
  }

  async #result({ name, created }: Snapshot, isFull: boolean, resumed: boolean): Promise<RunResult> {
    const { backup } = this;
    const { damage, missing, absentPaths, risks = [] } = backup;
    if (damage?.newest === true && !missing?.count) {
      refuse(
        'EBADMSG',
        'the destination does not return the copy that it has accepted',
        '"ostraka backup check" has the details.',
      );
    }

    if (damage?.newest === false) {
      this.#notes.add(`The backup is damaged: ${damageText(damage)}. ${damageRemedy({ ...backup, damage }, 'POOL')}`);
    }
    for (const { message } of risks) this.#notes.add(message);
    if (backup.exclude !== undefined && backup.census?.files === 0) {
      this.#notes.add('The patterns leave no file to copy.');
    }
    const massChange = this.#massChangeText;
    if (massChange !== undefined) this.#notes.add(massChange);

    const gaps: string[] = [];
    if (damage?.newest === true) gaps.push(damageText(damage));
    if (absentPaths !== undefined) gaps.push(`the pool has no directory ${quoted(absentPaths)} any more`);
    const at = this.site.clock.now().seconds;
    const lastFailure = gaps.length > 0 ? { at, code: INCOMPLETE, message: gaps.join(', and ') } : undefined;
    await this.#verification.update({ lastFailure, checkFailed: undefined });
    return {
      snapshot: name,
      at: created.seconds,
      sent_bytes: this.destination.sentBytes,
      is_full: isFull,
      resumed,
      bucket_map: this.#mapMark,
      ...incompleteOf(backup.path, [missing], absentPaths),
      ...(absentPaths && { absent_paths: absentPaths }),
      expired_points: this.#expired,
      repaired_objects: this.#repaired,
      notes: [...this.#notes],
    };
  }

  /** Completes an interrupted transfer. Returns false if it would only stand in the way of the present files. */
  async #resume(pending: KeptState, base: KeptState | undefined): Promise<boolean> {
    try {
      await this.#send(pending.snapshot, base, true);
      return true;
    } catch (thrown) {
      if (isErrno(thrown, 'ESTALE')) return false;
      const isTooLarge = isErrno(thrown, 'ENOSPC') || isErrno(thrown, 'EDQUOT');
      if (!isTooLarge) throw thrown;
      const isOutdated = await this.#isOutdated(pending, base).catch(ignoreFailure);
      if (isOutdated) return false;
      if (!isSshAddress(this.backup.target.address)) throw thrown;
      const { code, message, hint = '' } = asOperatingError(thrown);
      const remedy = `If you have deleted files to make room, delete the snapshot "${pending.snapshot.name}" too.`;
      return refuse(code, message, `${hint} ${remedy}`.trim());
    }
  }

  async #isOutdated(pending: KeptState, base: KeptState | undefined): Promise<boolean> {
    const bytesOf = async (snapshot: Snapshot, since = base): Promise<number> => {
      const outgoing = await this.#outgoing(snapshot, since);
      const { bytes } = await outgoing.measure(this.work.signal);
      return bytes;
    };
    const isMirror = isSshAddress(this.backup.target.address);
    const present = await this.#takeSnapshot();
    const presentBytes = await bytesOf(present);
    const pendingBytes = await bytesOf(pending.snapshot);
    // A repository may have what was written since, as when the files were put back after an accident.
    const newerBytes = isMirror ? 0 : await bytesOf(present, pending);
    await this.#dropExcept(base?.snapshot, pending.snapshot);
    return presentBytes - newerBytes < (isMirror ? SMALLER_SHARE : 1) * pendingBytes;
  }

  #outgoing(snapshot: Snapshot, base?: KeptState): Promise<PoolOutgoing> {
    const { site, backup } = this;
    return site.mirrors.outgoing({
      pool: site.id,
      snapshot,
      path: stored(backup.path),
      included: backup.included?.map(stored),
      skipsAbsent: true,
      exclusions: this.#exclusionsAt(snapshot),
      baseExclusions: base && this.#exclusionsAt(base.snapshot),
      since: base?.snapshot,
      missing: this.#missingOf(base),
    });
  }

  #exclusionsAt(snapshot: Snapshot): Exclusions | undefined {
    if (isPresent(snapshot)) return exclusionsOf(this.backup);
    return this.#own.find(({ id }) => id === snapshot.id)?.exclusions;
  }

  #isOwn(snapshot: Snapshot): boolean {
    return this.#own.some(({ name, id }) => name === snapshot.name && (id === undefined || id === snapshot.id));
  }

  async #record(snapshots: Backup['snapshots']): Promise<void> {
    await this.#verification.update({ snapshots });
  }

  /**
   * A read-only pool may be out of date, or have a successor. Only the operator therefore makes its files the newest
   * point (I14).
   */
  async #snapshotOrPresent(): Promise<Snapshot> {
    const { pool, clock } = this.site;
    try {
      if (pool.readOnlyReason !== undefined) refuse('EROFS', 'the pool is read-only');
      return await this.#takeSnapshot();
    } catch (thrown) {
      const { code, message } = asOperatingError(thrown);
      if (code !== 'EROFS' && code !== 'ENOSPC') throw thrown;
      if (this.work.isScheduled === true) {
        refuse(code, `${message}; "ostraka backup run" copies its files without a snapshot`);
      }
      this.#notes.add(`The present files were copied without a snapshot, and no point has expired: ${message}.`);
      return presentFiles(clock.now());
    }
  }

  /** The snapshot does not belong to the snapshot schedule, which therefore never deletes it. */
  async #takeSnapshot(): Promise<Snapshot> {
    const { snapshots } = this.site.pool.namespace;
    const { cluster } = this.site;
    const prefix = `backup-${this.backup.name}-`;
    const name = prefix + timeName(this.site.clock.now().seconds, (each) => snapshots.get(prefix + each) !== undefined);
    const earlier = this.#own;
    this.work.signal.throwIfAborted();
    await this.#record([...earlier, { name }]);

    const revision = await cluster?.mapRevision().catch(ignoreFailure);
    const ownership = watchOwnership(this.site);
    const snapshot = await snapshots
      .create(name, { needsRoom: 'index', needsFull: true })
      .catch(async (thrown: unknown) => {
        if (isErrno(thrown, 'EEXIST')) await this.#record(earlier);
        throw thrown;
      });
    const owned = cluster === undefined ? undefined : ownership();
    await this.#record([...earlier, { name, id: snapshot.id, owned, exclusions: exclusionsOf(this.backup) }]);
    if (cluster !== undefined) {
      const revisionAfter = await cluster.mapRevision().catch(ignoreFailure);
      // Equal marks promise that no key has moved, so two partitions that cannot read the map must not agree.
      const isKnown = revision !== undefined && revisionAfter !== undefined;
      this.#mapMark = isKnown ? `${revision}-${revisionAfter}` : `unknown-${cluster.partition}`;
    }
    return snapshot;
  }

  async #dropExcept(...kept: readonly (Snapshot | undefined)[]): Promise<void> {
    if (this.site.pool.readOnlyReason !== undefined) return;
    const { site, backup } = this;
    // The last state may be no base any more, but the guard has yet to decide whether it is needed.
    const isGuarded = (each: Snapshot): boolean => each.id === backup.census?.snapshot || isHeldBy(backup, each);
    const guarded = site.pool.namespace.snapshots.all().filter(isGuarded);
    const left = await dropOwnSnapshots(site, this.#own, [...kept, ...guarded]);
    if (left.length < this.#own.length) await this.#record(left);
  }

  /**
   * Sends a snapshot, verifies the copy, and frees what is no longer needed. `unreadable` counts the files that the
   * pool could not read.
   */
  async #send(
    snapshot: Snapshot,
    base: KeptState | undefined,
    isResumed = false,
  ): Promise<{ kept: KeptState | undefined; isFull: boolean; unreadable: number }> {
    const { site, backup, destination, work } = this;
    const absent = await this.#absentPaths(snapshot);
    const included = backup.included?.filter((rest) => !absent.includes(shown([...backup.path, ...rest])));
    for (const warning of await spellingWarnings(site, backup)) this.#notes.add(warning);
    // The directory may have been replaced since the base.
    const increment = base && (await this.#outgoing(snapshot, base).catch(ignoreFailure));
    const outgoing = increment ?? (await this.#outgoing(snapshot));
    const { transfer } = outgoing;
    const states = await site.statesOf(backup);
    const kept = states.find((each) => each.snapshot.id === snapshot.id);
    if (kept === undefined && !isPresent(snapshot)) {
      refuse('ENOTDIR', `${shown(backup.path)} is not a directory any more`);
    }

    // A mirror has no changes of its own to return, and must not make its source read-only.
    const isReturn = base?.isReceived === true && (await site.mirrors.at(stored(backup.path))) === undefined;
    const mayLackFiles = isPresent(snapshot) || (await this.#hasLostFiles(snapshot, base?.snapshot));
    const keepsAll = site.pool.namespace.gate.undecided || mayLackFiles || absent.length > 0 || this.#isShared;
    if (keepsAll && (await destination.canKeepAll?.()) === false) {
      this.#notes.add(
        'The other machine still applies the --keep of its forced command, if it has one. Upgrade Ostraka there.',
      );
    }

    const exclusionsId = exclusionsIdOf(this.#exclusionsAt(snapshot));
    const delivery: Delivery = {
      transfer,
      paths: included && chosenPaths({ path: backup.path, included }).map(shown),
      exclusionsId,
      unconfirmedSince: this.backup.massChange?.report.since,
      evidence: this.#verification.evidence,
      force: work.force,
      isReturn,
      keepsAll,
      expiresOthers: backup.expiresOthers,
      accounts: backup.accounts ? await this.#accounts() : undefined,
      definitions: await definitionsFor(site, { ...this.backup, included, exclusionsId }, snapshot, this.#notes),
      keep: keepsAll ? undefined : backup.keep,
    };
    const sentBefore = destination.sentBytes;
    const changesBefore = work.gauge.changes;
    let { missing } = outgoing;
    try {
      const delivered = await pump(outgoing, await destination.incoming(delivery), 'sending', work);
      this.#count(delivered);
      missing = delivered.missing ?? missing;
    } catch (thrown) {
      const error = asOperatingError(thrown);
      // A repository may have the base from another pool, or of a directory that was replaced.
      if (error.code === 'ESTALE' && increment !== undefined && !isResumed && !isSshAddress(backup.target.address)) {
        return this.#send(snapshot, undefined);
      }
      // A lower --keep is the way to make room.
      if (error.code === 'ENOSPC') await this.#expire({ ...delivery, needsRoom: true }).catch(ignoreFailure);
      if (error.code === 'ENOSPC' && this.#hasLeftovers) {
        this.#hasLeftovers = false;
        return this.#send(snapshot, base);
      }
      if (error.code === 'ENOSPC') this.#refuseIfHeld(error);
      // The destination has published the state, and only its answer was lost.
      if (error.code !== 'EALREADY') throw error;
    }

    const report = {
      at: snapshot.created.seconds,
      finished_at: site.clock.now().seconds,
      sent_bytes: destination.sentBytes - sentBefore,
      is_full: increment === undefined,
    };
    const older = base && (await this.#outgoing(base.snapshot).catch(ignoreFailure));
    const sources = new Map([outgoing, older ?? outgoing].map((each) => [each.transfer.target.id, each.read]));
    work.gauge.begin('checking');
    // What the destination itself has lost may be missing from its older points too.
    if (missing.count > Math.max(outgoing.missing.count, this.#missingOf(base).count)) {
      await this.#verification.update({ suspects: this.backup.suspects ?? [] });
    }
    const absentPaths = absent.length > 0 ? absent : undefined;
    const copy = { state: transfer.target.id, report, missing, absentPaths, sources };
    this.#repaired += await this.#verification.afterRun(copy);
    // Nothing can continue from the present files, so the base stays.
    if (!isPresent(snapshot)) {
      const changes = isResumed ? undefined : work.gauge.changes - changesBefore;
      await this.#guard.advance(snapshot, base?.snapshot, changes);
      await this.#dropExcept(snapshot);
    }
    await this.#expire(delivery);
    return { kept, isFull: report.is_full, unreadable: outgoing.missing.count };
  }

  /** The usual advice for a full destination would give up the points from before a mass change. */
  #refuseIfHeld({ code, message }: OperatingError): void {
    const hint = this.#massChangeText;
    if (hint !== undefined) refuse(code, `${message}, after most files have changed`, hint);
  }

  get #massChangeText(): string | undefined {
    const { name, massChange } = this.backup;
    return massChangeText({ name, mass_change: massChange?.report }, 'POOL');
  }

  /** Whether earlier points may have files that must not expire with them. */
  async #hasLostFiles(snapshot: Snapshot, base: Snapshot | undefined): Promise<boolean> {
    const haveKeysMoved = await recordDepartures(this.site, this.#verification, snapshot, base);
    if (!haveKeysMoved) await this.#guard.compare(snapshot, base);
    const { massChange, keysLeftSeconds, keep, lastState } = this.backup;
    if (keysLeftSeconds !== undefined && keep !== undefined && lastState !== undefined) {
      this.#notes.add('Keys may have moved, so nothing expires until the other partitions have made a good copy.');
    }
    return massChange !== undefined || keysLeftSeconds !== undefined;
  }

  /** Returns the directories of the backup that a snapshot or the pool lacks. @throws OperatingError if it lacks all */
  async #absentPaths(snapshot?: Snapshot): Promise<string[]> {
    const { site, backup } = this;
    const paths = chosenPaths(backup);
    const absent: string[] = [];
    for (const path of paths) {
      const row = await rowAt(stateAt(site, snapshot), stored(path)).catch(ignoreCodes('ENOTDIR'));
      if (row !== undefined && isDirectory(row.mode)) continue;
      absent.push(shown(path));
      if (absent.length < paths.length) continue;
      const hint = 'Give the present directories to "ostraka backup set --path".';
      if (row !== undefined) refuse('ENOTDIR', `"${shown(path)}" is not a directory any more`, hint);
      refuse('ENOENT', `the pool has no ${quoted(absent)} any more`, hint);
    }
    return absent;
  }

  /** Lost secrets must not hold up the files. */
  #accounts(): Promise<Buffer | undefined> {
    return this.site.exportAccounts().catch((thrown: unknown) => {
      this.#notes.add(`The accounts were left out, because ${asOperatingError(thrown).message}.`);
      return undefined;
    });
  }

  async #expire(delivery: Delivery): Promise<void> {
    if (this.site.pool.namespace.gate.undecided) {
      this.#notes.add('Nothing expires until the recovery of this pool is accepted.');
      return;
    }
    this.work.gauge.begin('expiring');
    try {
      this.#count(await this.destination.expire(delivery, this.backup));
      await this.#verification.afterExpiry();
    } catch (thrown) {
      const { code, message, hint } = asOperatingError(thrown);
      throw new OperatingError(code, `the copy has arrived, but older points could not expire: ${message}`, { hint });
    }
  }

  #count({ expired, notes }: { readonly expired: number; readonly notes: readonly string[] }): void {
    this.#expired += expired;
    for (const note of notes) this.#notes.add(note);
  }
}

/** Deletes a backup's snapshots, except the given ones, and returns those that are left. */
export async function dropOwnSnapshots(
  site: Site,
  own: Backup['snapshots'],
  kept: readonly (Snapshot | undefined)[],
): Promise<Backup['snapshots']> {
  const left: Backup['snapshots'][number][] = [];
  for (const { name, id: recordedId, ...details } of own) {
    const id = recordedId ?? site.pool.namespace.snapshots.get(name)?.id;
    if (id === undefined) continue;
    const isKept = kept.some((each) => each?.id === id);
    const isDropped = !isKept && (await site.dropSnapshot({ name, id }));
    if (!isDropped) left.push({ name, id, ...details });
  }
  return left;
}
