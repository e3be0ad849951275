/**
 * Runs a calm: a phase without faults in which all disks return and the pool must become fully healthy in time. Hidden
 * damage is found as an operator would find it, by a restart (recovery reads every voter's log) and a scrub. After
 * that, no fault excuses any damage.
 *
 * 1. Faults end, the operator's requests are answered, and jobs continue.
 * 2. Disks that do not return are replaced. If `rebuild-after` is short and the code fits, the pool must first rebuild
 *    them by itself.
 * 3. After the restart and the scrub, everything must be intact, also on the media.
 * 4. Drained disks must be empty, and are removed.
 * 5. Deduplication must succeed, in a history that has duplicates.
 * 6. Heal counts the blobs, and check must find nothing.
 */
import { must } from '../../src/base/assert.js';
import type { PoolMember } from '../../src/data/disk/identity/membership.js';
import type { PoolCheckResult } from '../../src/pool/jobs/check-job.js';
import type { Pool } from '../../src/pool/pool.js';
import { nextVoterStep } from '../../src/pool/members/voter-placement.js';
import type { JobOptions } from '../../src/engine/durability/jobs/job.js';
import type { JobStatus } from '../../src/engine/durability/jobs/progress.js';
import { unconvertedExtent } from './clients/class-requests.js';
import { distinctBytes } from './dedup-requests.js';
import type { Faults } from './world/faults.js';
import type { Operator } from './operator.js';
import { badShards, heldAtRest, leftSegments, locationsIn, recordsOn, strandedRecords } from './oracle.js';
import { has, type Rows } from './world/replicas.js';
import { expect, type Rule } from './violation.js';
import type { World } from './world/world.js';

/** Everything that can be healed is healed by then, because heal retries at least every ten minutes. */
const CALM_MS = 30 * 60_000;
/** A disk that is not back by then will not come by itself: its superblock was lost. */
const RETURN_MS = 3 * 60_000;
/** A scrub that found what cannot be repaired yet is started again. */
const TRIES_MAX = 3;

export class Calm {
  readonly #world: World;
  readonly #faults: Faults;
  readonly #operator: Operator;
  /** Stops the pool and starts it again. */
  readonly #restart: () => Promise<void>;

  constructor(world: World, faults: Faults, operator: Operator, restart: () => Promise<void>) {
    this.#world = world;
    this.#faults = faults;
    this.#operator = operator;
    this.#restart = restart;
  }

  /**
   * @param strandedPossible disks were offline, so the next start must find the records that were freed meanwhile
   * @param isEmptied all files are deleted, and the calm does not wait an hour for the blobs that are kept for an index
   * backup
   */
  async reach(strandedPossible: boolean, isEmptied = false): Promise<void> {
    const silent = this.#faults.silent.size > 0;
    await this.#resume();
    await this.#until('progress', () => (this.#operator.busy ? 'the operator was not answered' : undefined));
    // What the operator asked for last may have been to pause.
    await this.#resume();
    if (this.#world.shape.rebuildAfterMs !== undefined) await this.#awaitRebuilds();
    await this.#giveUpDead();
    if (this.#rotten().length > 0) await this.#scrubRotten();
    if (silent || strandedPossible) await this.#restart();
    await this.#giveUpDead();
    if (silent) await this.#job('scrub', this.#pool.diskSet.membership.members.length);
    await this.#convert();
    if (isEmptied) {
      await this.#world.within(
        must(this.#pool.services, 'it is writable').renewal.releaseNow(),
        CALM_MS,
        'releasing kept blobs',
      );
    }
    await this.#until('heal', () => this.#lacking() ?? this.#underWay());
    await this.#removeDrained();
    if (this.#world.shape.duplicates === true) await this.#dedup();
    await this.#until('heal', () => this.#lacking() ?? this.#underWay());
    await this.#job('heal', 0);
    const { result } = await this.#job('check', 0, { depth: 'frames' });
    const { counts, total } = result as PoolCheckResult;
    const { findings } = this.#pool.check.findings('found', 0);
    expect(
      total === 0,
      'rows',
      () => `check found ${JSON.stringify(counts)}: ${findings[0]?.message ?? ''}${this.#world.describe()}`,
    );
    this.#faults.clear();
  }

  /** All files were closed: in its time a process holds no more than one that has just started. */
  async reachRest(): Promise<void> {
    await this.#until('I10 stranded space', () => heldAtRest(this.#world));
  }

  /** Everything was deleted: in its time nothing is left on the media either, torn and stray things included. */
  async reachEmptiness(): Promise<void> {
    const { membership } = this.#world;
    const { epoch } = this.#pool.log;
    await this.#until('I10 stranded space', () => {
      const left = membership.members.flatMap(({ number }) => leftSegments(this.#world, number, epoch));
      return left.length === 0 ? undefined : `nothing is left, and there is ${left.join()}`;
    });
  }

  get #pool(): Pool {
    return must(this.#world.process?.pool, 'an open pool');
  }

  /** Lets time pass until nothing is lacking. */
  async #until(rule: Rule, lacking: () => string | undefined): Promise<void> {
    const { time } = this.#world;
    const untilMs = time.nowMs + CALM_MS;
    for (let pauseMs = 500; ; pauseMs = Math.min(2 * pauseMs, 60_000)) {
      const what = lacking();
      for (const { failure } of [this.#world.watch, this.#operator]) {
        if (failure !== undefined) throw failure;
      }
      if (what === undefined) return;
      expect(
        time.nowMs < untilMs,
        what.includes('stranded') ? 'I10 stranded space' : rule,
        () => `after ${CALM_MS / 60_000} minutes of calm: ${what}${this.#world.describe()}`,
      );
      await time.pass(pauseMs);
    }
  }

  async #resume(): Promise<void> {
    const { jobs } = this.#pool;
    // One that was told to pause runs on to its next checkpoint.
    for (const { kind } of jobs.all()) {
      if (jobs.isActive(kind)) await this.#world.within(jobs.request(kind, 'resume'), CALM_MS, `resuming ${kind}`);
    }
  }

  #underWay(): string | undefined {
    const job = this.#operator.underWay();
    return job === undefined ? undefined : `${job.kind} is ${job.state}, ${job.message ?? 'at work'}`;
  }

  /** Nobody types a command, and a dead disk must lose its shards and its vote (I19). */
  async #awaitRebuilds(): Promise<void> {
    const world = this.#world;
    const isDead = ({ number, state }: PoolMember): boolean => state === 'active' && this.#faults.dead.has(number);
    const dead = (): PoolMember[] => world.membership.members.filter(isDead);
    const { metadataStore } = this.#pool.namespace;
    // A blob with an earlier code may need more disks than any class has now.
    if (dead().length === 0 || metadataStore.features.has('classes')) return;
    const others = world.membership.members.filter(
      (each) => each.role === 'data' && each.state === 'active' && !isDead(each),
    );
    const { k, m } = world.shape.code;
    if (others.length < k + m || others.some(({ number }) => this.#faults.isSilent(number))) return;
    await this.#until('heal', () => {
      const locations = locationsIn(must(world.process?.working, 'an open pool').rows(), 'b');
      const holder = dead().find(({ number }) =>
        locations.some(({ shards }) => shards.some(({ disk }) => disk === number)),
      );
      const hasSpare = world.membership.members.some((each) => each.state === 'active' && !each.voter && !isDead(each));
      const voter = dead().find((each) => each.voter && hasSpare);
      return (holder && `dead disk ${holder.number} has shards`) ?? (voter && `dead disk ${voter.number} votes`);
    });
    world.count('a dead disk was rebuilt without a command');
  }

  /** Replaces disks that are permanently lost or whose superblock was silently damaged. */
  async #giveUpDead(): Promise<void> {
    const { dead } = this.#faults;
    const fromMs = this.#world.time.nowMs;
    await this.#until('members', () => {
      const late = this.#world.time.nowMs > fromMs + RETURN_MS;
      const out = this.#pool.diskSet.members().filter(({ disk }) => disk === undefined);
      for (const { member } of out) {
        if (dead.has(member.number) || (late && this.#faults.isSilent(member.number))) this.#operator.giveUp(member);
      }
      return out.map(
        ({ member, reason }) => `disk ${member.number} is ${member.state} and out: ${reason?.message ?? ''}`,
      )[0];
    });
  }

  /** Voters whose replica has a rotten row. */
  #rotten(): number[] {
    const { members } = this.#pool.diskSet.membership;
    return members.filter(({ id, voter }) => voter && this.#world.replicas.isRotten(id)).map(({ number }) => number);
  }

  /**
   * Before the restart, after which the background verification would find it too. Other damage may still make this
   * scrub fail, but it must not give a false all-clear.
   */
  async #scrubRotten(): Promise<void> {
    const { state } = await this.#runOnce('scrub', {});
    const left = this.#rotten();
    expect(
      state !== 'done' || left.length === 0,
      'I8 loud',
      () => `scrub is done, and the replicas of ${left.join()} are rotten`,
    );
    if (left.length === 0) this.#world.count('a scrub repaired rotten replicas');
  }

  async #runOnce(kind: string, options: JobOptions): Promise<JobStatus> {
    const { jobs } = this.#pool;
    const ended = (): string | undefined => (jobs.isActive(kind) ? `${kind} is ${jobs.status(kind).state}` : undefined);
    // One that is under way may have passed by what went wrong since.
    await this.#until('jobs', ended);
    await this.#world.within(jobs.start(kind, options), CALM_MS, `starting ${kind}`);
    await this.#until('jobs', ended);
    return jobs.status(kind);
  }

  /** Runs a job to its end, and repeats it while it reports remaining work. */
  async #job(kind: string, tries: number, options = {}): Promise<JobStatus> {
    for (let left = Math.min(tries, TRIES_MAX); ; left--) {
      const job = await this.#runOnce(kind, options);
      if (job.state === 'done') return job;
      expect(
        left > 0,
        'jobs',
        () => `${kind} is ${job.state}: ${job.message ?? ''} ${JSON.stringify(job.result)}${this.#world.describe()}`,
      );
    }
  }

  /** Describes what is not healthy yet, or returns undefined. */
  #lacking(): string | undefined {
    const world = this.#world;
    const { log, working } = must(world.process, 'a process');
    const { diskSet } = this.#pool;
    if (log === undefined || working === undefined) return 'the pool is not open';
    for (const { member, disk, reason } of diskSet.members()) {
      if (disk === undefined) return `disk ${member.number} is ${member.state} and out: ${reason?.message ?? ''}`;
    }
    const votes = diskSet.membership.members.flatMap(({ number, voter }) => (voter ? [number] : [])).join();
    const counted = log
      .voters()
      .map(({ number }) => number)
      .sort((a, b) => a - b)
      .join();
    if (votes !== counted) return `${votes} vote, and the log counts ${counted}`;
    const step = nextVoterStep(diskSet.membership, (number) => diskSet.disk(number) !== undefined);
    if (step !== undefined && !('witness' in step)) return `votes are to move: ${JSON.stringify(step)}`;
    for (const voter of log.voters()) {
      if (voter.state !== 'online') return `voter ${voter.number} is ${voter.state}: ${voter.reason ?? ''}`;
    }
    if (this.#rotten().length > 0) return `the replicas of ${this.#rotten().join()} are rotten`;
    if (log.durablePosition < log.head.position - 1) return 'something is not durable';
    const rows = working.rows();
    for (const table of ['m', 'f', 'g']) {
      if (has(rows, table)) return `there are rows in table ${table}`;
    }
    const bad = badShards(world, rows);
    const [first] = bad;
    if (first !== undefined) {
      return `${bad.length} shards are not there: shard ${first.shard} of blob ${first.blob} on disk ${first.disk} ${first.why}`;
    }
    const stranded = strandedRecords(world, rows);
    if (stranded.length > 0) return `${stranded.length} records are stranded, such as ${stranded[0] ?? ''}`;
    return undefined;
  }

  /**
   * Everything that does not match its class must already be queued. A blob with an old code may need this before it
   * can be healed.
   */
  async #convert(): Promise<void> {
    if (!this.#pool.namespace.metadataStore.features.has('classes')) return;
    const rows = (): Rows => must(this.#world.process?.working, 'an open pool').rows();
    await this.#job('convert', TRIES_MAX);
    await this.#until('jobs', () => unconvertedExtent(this.#pool, rows(), false));
    // A shard that moves while its disk changes groups, or after a failed sync, is found only by a search.
    await this.#world.within(this.#pool.namespace.classes.search(), CALM_MS, 'starting a search');
    await this.#job('convert', TRIES_MAX);
    await this.#until('jobs', () => unconvertedExtent(this.#pool, rows(), true));
  }

  async #dedup(): Promise<void> {
    const measure = (): number => distinctBytes(must(this.#world.process?.working, 'an open pool').rows());
    // A run with a result has only left data for later. The operator may also remove a disk while a blob is written.
    const failed = this.#pool.jobs
      .history('dedup')
      .find(({ outcome, result }) => outcome === 'failed' && result === null);
    const isExcused = this.#world.counts.faults > 0 || this.#world.tally.has('step: disks');
    expect(
      failed === undefined || isExcused,
      'jobs',
      () => `dedup has failed without a fault: ${failed?.message ?? ''}`,
    );
    const before = measure();
    await this.#job('dedup', 0);
    this.#world.count('dedup: bytes that extents came to share in calm periods', before - measure());
  }

  /** What was drained is empty, and may go. */
  async #removeDrained(): Promise<void> {
    const { members } = this.#pool.diskSet.membership;
    const draining = members
      .filter(({ role, state }) => role === 'data' && state === 'draining')
      .map(({ number }) => number);
    if (draining.length === 0) return;
    await this.#job('drain', TRIES_MAX);
    for (const disk of draining) {
      const left = recordsOn(this.#world, disk);
      expect(
        left.length === 0,
        'jobs',
        () => `disk ${disk} was drained, and ${left.length} records are on it, such as ${left[0] ?? ''}`,
      );
      this.#operator.remove(disk);
      await this.#until('members', () => {
        if (this.#operator.busy) return `the removal of disk ${disk} was not answered`;
        return this.#pool.diskSet.membership.members.some(({ number }) => number === disk)
          ? `drained disk ${disk} does not leave`
          : undefined;
      });
      this.#world.count('a drained disk left');
    }
  }
}
