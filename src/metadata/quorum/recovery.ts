/**
 * Opens the log: as its leader if a majority of the voters can be read, and read-only otherwise. The caller has locked
 * and synced all disks (`syncAll`), so everything that remains of a crashed process's writes is durable.
 *
 *   survey ─▶ promise a higher epoch (synced, on a majority) ─▶ read ─▶ choose the history ─▶ record the leadership
 *          ─▶ bring voters to it ─▶ working replica ─▶ first entry of the own epoch, synced on a majority ─▶ serve
 *
 * The order makes it safe (I4, I9). Logs are read after the promise, so an earlier leader's write is either seen or
 * never acknowledged. Nothing is served until an entry of the new epoch is on a majority, so the recovered history is
 * final. A voter that is damaged below its mark does not count toward the majority. If voters fail during recovery, it
 * starts again.
 */
import { AssertionError, must } from '../../base/assert.js';
import { asOperatingError, crashOnBug, OperatingError } from '../../base/errors.js';
import { EPOCH_MAX } from '../../base/data/ids.js';
import { plural } from '../../base/plural.js';
import type { Disk } from '../../data/disk/device/disk.js';
import { majorityCount } from '../../data/disk/identity/voters.js';
import { runVerification } from './api/audit.js';
import { LogHistory } from './history/history.js';
import { LeadingLog } from './leader/leading-log.js';
import { compareAdvance, originLogPoint } from './api/log-point.js';
import type { OpenedLog, QuorumOptions, VoterState, VoterStatus } from './api/quorum-log.js';
import { ReadOnlyLog } from './read-only-log.js';
import { recoverHistory, type ReadVoter } from './history/recovered-history.js';
import { ReplicaHolder, listContinuableReplicas } from './history/replica-holder.js';
import type { LogPoint } from './api/state-machine.js';
import { highestNamedEpoch, type VoterIdentity, type VoterNames } from './format/voter-format.js';
import type { PreparedVoter } from './voters/voter-link.js';
import { readVoter, surveyVoter, type VoterImage } from './files/voter-reader.js';
import { writePromise } from './files/voter-writer.js';
import { LOG_BATCH_BYTES_MAX } from './limits.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** How often recovery is attempted if voters fail during it. After that the log opens read-only. */
export const RECOVERY_ATTEMPTS_MAX = 4;

interface Present {
  readonly number: number;
  readonly disk: Disk;
}

/** One attempt to open the log. `reasons` collects why voters could not be used. */
class Attempt {
  readonly options: QuorumOptions;
  readonly majority: number;
  readonly reasons: Map<number, string>;
  highest = 0;
  /** Why the log must stay read-only even with a majority. */
  #waitsFor: string | undefined;

  constructor(options: QuorumOptions, reasons = new Map<number, string>()) {
    this.options = options;
    this.reasons = reasons;
    this.majority = majorityCount(options.voters.length);
  }

  get present(): Present[] {
    return this.options.voters.flatMap(({ number, disk }) => (disk === undefined ? [] : [{ number, disk }]));
  }

  identity(voter: number): VoterIdentity {
    return { poolId: this.options.poolId, voter, cipher: this.options.cipher };
  }

  /** Runs `call` on each voter at the same time; those that fail are left out. */
  async each<V extends Present, T>(
    voters: readonly V[],
    call: (voter: V) => Promise<T | undefined>,
  ): Promise<(V & { readonly value: T })[]> {
    const results = await Promise.all(
      voters.map(async (voter) => {
        try {
          const value = await call(voter);
          return value === undefined ? [] : [{ ...voter, value }];
        } catch (thrown) {
          crashOnBug(thrown);
          this.reasons.set(voter.number, asOperatingError(thrown).message);
          return [];
        }
      }),
    );
    return results.flat();
  }

  /**
   * Resolves with the writable log, with undefined if it must be read-only, or with 'again' if a voter failed during
   * the attempt.
   */
  async lead(): Promise<OpenedLog | undefined | 'again'> {
    const surveyed = await this.each(this.present, async (voter) => {
      const names = await surveyVoter(voter.disk);
      if (names === undefined) this.reasons.set(voter.number, 'its quorum files are gone');
      return names;
    });
    const others = await Promise.all(
      (this.options.others ?? []).map((disk) => surveyVoter(disk).catch(ignoreAsUnknown)),
    );
    const seen = [...surveyed.map((voter) => voter.value), ...others.filter((names) => names !== undefined)];
    this.highest = Math.max(0, ...seen.map(highestNamedEpoch));
    this.#waitsFor = this.options.lineage?.conflict;
    if (this.#waitsFor !== undefined) return undefined;
    if (surveyed.filter((voter) => hasBasics(voter.value)).length < this.majority) return undefined;
    const epoch = this.highest + 1;
    if (epoch > EPOCH_MAX) {
      this.#waitsFor = `it has been opened ${EPOCH_MAX} times, which is the limit for a pool: copy its files to a new pool`;
      return undefined;
    }
    const promised = await this.each(surveyed, async (voter) => {
      await writePromise(voter.disk, this.identity(voter.number), epoch);
      return true;
    });
    // The check follows the promise, so either we see an earlier leader's membership change or that leader sees our
    // promise.
    if ((await this.options.membershipStands?.()) === false) {
      throw new OperatingError('ESTALE', "the pool's members changed while it was being opened", {
        hint: 'Mount it again.',
      });
    }
    const read = await this.readAll(promised);
    const good = read.filter((voter) => voter.image.broken === undefined);
    // A call that failed may succeed the next time; damage stays.
    if (good.length < this.majority) return read.length < surveyed.length ? 'again' : undefined;
    const holders = await this.openReplicas(read);
    let log: LeadingLog | undefined;
    try {
      const points = pointsOf(holders);
      const recovered = await recoverHistory(this.options, good, points);
      const { cutEntries, journalEntries } = recovered;
      // An absent disk may return, so do not discard entries whose data it may hold.
      this.#waitsFor = cutEntries > 0 ? this.options.mayReturn?.() : undefined;
      if (this.#waitsFor !== undefined) {
        await Promise.all([...holders.values()].map((holder) => holder.close()));
        return undefined;
      }
      await this.recordLeadership(epoch, good);
      const { head } = recovered.history;
      log = new LeadingLog(this.options, epoch, recovered.history, this.reasons);
      if (await this.take(log, recovered.history, read, holders)) {
        return { log, recovered: head, cutEntries, journalEntries };
      }
    } catch (thrown) {
      crashOnBug(thrown);
      this.options.log('warn', `an attempt to recover the log failed: ${asOperatingError(thrown).message}`);
    }
    for (const { number, reason } of log?.voters() ?? []) {
      if (reason !== undefined) this.reasons.set(number, reason);
    }
    await log?.abandon();
    await Promise.all([...holders.values()].map((holder) => holder.close()));
    return 'again';
  }

  /**
   * A majority must know of the leadership before any disk follows it: a later start would otherwise take that disk for
   * a foreign one.
   */
  async recordLeadership(epoch: number, voters: readonly Present[]): Promise<void> {
    const { lineage } = this.options;
    if (lineage === undefined) return;
    lineage.begin(epoch);
    const promised = await this.each(voters, ({ disk }) => lineage.promise(disk).then(() => true));
    if (promised.length < this.majority) {
      throw new OperatingError(
        'EIO',
        `only ${plural(promised.length, 'voter')} recorded the leadership, and ${plural(this.majority, 'is', 'are')} needed`,
      );
    }
    await lineage.establish();
  }

  /** Brings the voters and the working replica to the history and appends the first entry. */
  async take(
    log: LeadingLog,
    history: LogHistory,
    read: readonly (ReadVoter & Present)[],
    holders: ReadonlyMap<number, ReplicaHolder>,
  ): Promise<boolean> {
    const prepared = new Map<number, PreparedVoter>();
    const quick = new Set<number>();
    for (const { number, image } of read) {
      const holder = holders.get(number);
      // A replica that could not be opened is retried when its voter is brought up.
      if (holder === undefined) continue;
      prepared.set(number, { image, holder });
      if (isQuick(image, holder, history)) quick.add(number);
    }
    const disks = new Map(this.present.map((voter) => [voter.number, voter.disk]));
    if (!(await log.bringUp(disks, prepared, quick))) return false;
    await bringUpWorking(this.options, history, log.replicas());
    return log.lead();
  }

  async readAll(voters: readonly Present[]): Promise<(ReadVoter & Present)[]> {
    const read = await this.each(voters, (voter) => readVoter(voter.disk, this.identity(voter.number)));
    for (const { number, value } of read) {
      if (value.broken !== undefined) this.reasons.set(number, value.broken);
    }
    return read.map(({ number, disk, value }) => ({ number, disk, image: value }));
  }

  async openReplicas(voters: readonly Present[]): Promise<Map<number, ReplicaHolder>> {
    const opened = await this.each(voters, (voter) => ReplicaHolder.open(this.options.replicas, voter.disk));
    return new Map(opened.map((voter) => [voter.number, voter.value]));
  }

  /**
   * Opens the log read-only from whatever can be read, including broken voters. It writes only to the working replica.
   */
  async readOnly(): Promise<OpenedLog> {
    const surveyed = await this.each(this.present, (voter) => surveyVoter(voter.disk));
    const read = await this.readAll(surveyed);
    const holders = await this.openReplicas(read);
    try {
      await dropDamaged(holders);
      const points = pointsOf(holders);
      const furthest = [...holders.values()].sort((a, b) =>
        compareAdvance(b.point ?? originLogPoint, a.point ?? originLogPoint),
      )[0];
      if (read.length === 0) {
        throw new OperatingError('EIO', 'no voter of the pool can be read', { hint: this.reason([]) });
      }
      let recovered = await recoverHistory(this.options, read, points);
      let sources = listContinuableReplicas(recovered.history, [...holders.values()]);
      // A replica may be the only survivor, or be ahead of the surviving logs.
      const alone = furthest?.point !== undefined && compareAdvance(furthest.point, recovered.history.head) > 0;
      if (furthest?.point !== undefined && (alone || (sources.length === 0 && !recovered.history.reaches(0)))) {
        sources = [furthest];
        recovered = {
          history: new LogHistory(furthest.point),
          covered: furthest.point.position,
          cutEntries: 0,
          journalEntries: 0,
        };
      }
      await bringUpWorking(this.options, recovered.history, sources);
      const voters = this.statuses(read, holders);
      const reason = this.reason(voters);
      this.options.log('error', `the pool is read-only: ${reason}`);
      const { history, covered, cutEntries, journalEntries } = recovered;
      const state = { reason, epoch: this.highest, head: history.head, durablePosition: covered, voters };
      const log = new ReadOnlyLog({ ...state, waitsForDisks: this.#waitsFor !== undefined }, this.options);
      return { log, recovered: history.head, cutEntries, journalEntries };
    } finally {
      await Promise.all([...holders.values()].map((holder) => holder.close()));
    }
  }

  statuses(read: readonly (ReadVoter & Present)[], holders: ReadonlyMap<number, ReplicaHolder>): VoterStatus[] {
    return this.options.voters.map(({ number, disk }) => {
      const image = read.find((voter) => voter.number === number)?.image;
      const broken = image?.broken !== undefined || (disk !== undefined && image === undefined);
      let state: VoterState = 'behind';
      if (disk === undefined) state = 'absent';
      else if (broken) state = 'broken';
      const reason =
        this.reasons.get(number) ?? (disk === undefined ? 'its disk is offline' : 'the pool has no majority');
      const replicaPosition = holders.get(number)?.point?.position ?? 0;
      return { number, state, syncedPosition: image?.mark?.point.position ?? 0, replicaPosition, reason };
    });
  }

  reason(voters: readonly VoterStatus[]): string {
    if (this.#waitsFor !== undefined) return this.#waitsFor;
    // An otherwise healthy voter may have failed to write its promise, for example because its disk is full.
    const isUsable = (voter: VoterStatus): boolean => voter.state === 'behind' && !this.reasons.has(voter.number);
    const usable = voters.filter(isUsable).length;
    const unusable = voters
      .filter((voter) => !isUsable(voter))
      .map((voter) => `voter ${voter.number} is ${voter.state}: ${voter.reason ?? ''}`);
    return (
      `${usable} of ${plural(this.options.voters.length, 'voter')} can be used, but ${plural(this.majority, 'is', 'are')} needed (${unusable.join('; ')}). ` +
      'Bring back their disks, and a mounted pool becomes writable automatically'
    );
  }
}

/**
 * Without a majority one replica alone may decide what is served, and nothing verifies it later. So all are verified
 * first, whatever their size.
 */
async function dropDamaged(holders: Map<number, ReplicaHolder>): Promise<void> {
  for (const [number, holder] of holders) {
    if (
      holder.point === undefined ||
      (await runVerification(() => holder.replica.verify(() => Promise.resolve()))).state !== 'damaged'
    ) {
      continue;
    }
    holders.delete(number);
    await holder.close();
  }
}

function pointsOf(holders: ReadonlyMap<number, ReplicaHolder>): LogPoint[] {
  return [...holders.values()].flatMap(({ point }) => (point === undefined ? [] : [point]));
}

/** Whether the promise and the mark exist, which every voter has from its creation. */
function hasBasics(names: VoterNames): boolean {
  return names.promises.length > 0 && names.marks.length > 0;
}

/** Whether the voter can be brought up without copying a replica. Opening waits for such voters. */
function isQuick(image: VoterImage, holder: ReplicaHolder, history: LogHistory): boolean {
  const { point } = holder;
  if (image.broken !== undefined || history.commonWith(image.table) === undefined || point === undefined) return false;
  return history.holds(point) && history.reaches(point.position) && point.position >= image.table.base.position;
}

/**
 * Replays the history into the working replica. If that is not on the history, it is first rebuilt from one of
 * `sources`.
 */
async function bringUpWorking(
  options: QuorumOptions,
  history: LogHistory,
  sources: readonly ReplicaHolder[],
): Promise<void> {
  const { working } = options;
  const usable = (point: LogPoint | undefined): boolean =>
    point !== undefined && history.holds(point) && history.reaches(point.position);
  if (!usable(working.point)) {
    if (sources.length === 0 && !history.reaches(0)) {
      throw new OperatingError('EIO', 'no replica of the index is left, and the logs are too short to rebuild it', {
        hint: 'Bring back more disks of the pool.',
      });
    }
    options.log('info', 'rebuilding the working replica');
    if (sources.length === 0) await working.rebuildFrom(undefined);
    else await rebuildFromOne(options, sources);
  }
  let at = must(working.point, 'the working replica has a point').position;
  while (at < history.head.position) {
    for (const record of await history.read(at + 1, history.head.position, LOG_BATCH_BYTES_MAX)) {
      working.apply(record);
      at++;
    }
    for (let room = working.room(); room !== undefined; room = working.room()) await room;
    await options.clock.yield();
  }
}

/**
 * Tries each source in order, because damage in a large replica shows only when it is copied.
 * @throws the last source's error
 */
async function rebuildFromOne({ working, log }: QuorumOptions, sources: readonly ReplicaHolder[]): Promise<void> {
  for (const [at, source] of sources.entries()) {
    try {
      await source.run(() => working.rebuildFrom(source.replica));
      return;
    } catch (error) {
      if (error instanceof AssertionError || at === sources.length - 1) throw error;
      log(
        'warn',
        `rebuilding the working replica from the next voter, because the copy failed: ${asOperatingError(error).message}`,
      );
    }
  }
}

/** Implements `openQuorumLog`. If voters fail during every attempt, the log opens read-only. */
export async function recoverLog(options: QuorumOptions): Promise<OpenedLog> {
  let reasons: Map<number, string> | undefined;
  for (let tries = 0; tries < RECOVERY_ATTEMPTS_MAX; tries++) {
    const attempt = new Attempt(options);
    const opened = await attempt.lead();
    if (opened !== 'again') return opened ?? attempt.readOnly();
    reasons = attempt.reasons;
  }
  // Keep the last attempt's reasons for the error message.
  return new Attempt(options, reasons).readOnly();
}
