/**
 * The voters of a leading log, and the learners that are to become voters: learners get everything that voters get, and count for nothing. Kept by
 * `LeadingLog`, which asks it what enough voters have. The set changes by one voter at a time (change-membership.ts says when).
 */
import { assert, must } from '../../base/assert.js';
import { majorityOf } from '../api/acknowledgements.js';
import type { VoterStatus } from '../api/quorum-log.js';
import type { VoterLink } from './voter-link.js';

/**
 * The highest position that `count` of these have reached. Asked several times for each flush, so it sorts nothing: they are few.
 * @param count at most as many as there are
 */
function reachedBy(links: readonly VoterLink[], count: number, positionOf: (link: VoterLink) => number): number {
  let reached: number | undefined;
  for (const candidate of links) {
    const position = positionOf(candidate);
    if (reached !== undefined && position <= reached) continue;
    let there = 0;
    for (const link of links) if (positionOf(link) >= position) there++;
    if (there >= count) reached = position;
  }
  return must(reached, 'as many are there');
}

const syncedPosition = (link: VoterLink): number => link.syncedPosition;
const replicaPosition = (link: VoterLink): number => (link.online ? link.replicaPosition : 0);

export class VoterSet {
  #voters: readonly VoterLink[];
  #learners: readonly VoterLink[] = [];
  /** Voters and learners. */
  #all: readonly VoterLink[];
  /** Voters that must have synced a batch while all are there. */
  #acknowledgements: number;

  constructor(voters: readonly VoterLink[], acknowledgements: number) {
    this.#voters = voters;
    this.#all = voters;
    this.#acknowledgements = acknowledgements;
  }

  /** Voters and learners. */
  get all(): readonly VoterLink[] {
    return this.#all;
  }

  get size(): number {
    return this.#voters.length;
  }

  get numbers(): number[] {
    return this.#voters.map((link) => link.number);
  }

  find(number: number): VoterLink | undefined {
    return this.#all.find((link) => link.number === number);
  }

  votes(number: number): boolean {
    return this.#voters.some((link) => link.number === number);
  }

  status(): VoterStatus[] {
    return this.#voters.map((link) => link.status());
  }

  get hasMajority(): boolean {
    return this.#onlineCount >= majorityOf(this.size);
  }

  /** Would there be a majority, if only the disks of some voters were not full? */
  get lackRoomAlone(): boolean {
    return this.#voters.filter((link) => link.online || link.full).length >= majorityOf(this.size);
  }

  /** Which voters are missing for a majority, in words. */
  get shortage(): string {
    const out = this.status().filter((voter) => voter.state !== 'online' && voter.state !== 'damaged');
    const why = out.map((voter) => `voter ${voter.number} is ${voter.state}: ${voter.reason ?? 'unknown'}`).join('; ');
    const online = this.size - out.length;
    return `${online} of ${this.size} voters are online, ${majorityOf(this.size)} are needed. Bring back their disks (${why})`;
  }

  get #onlineCount(): number {
    let online = 0;
    for (const link of this.#voters) if (link.online) online++;
    return online;
  }

  /** Of `online` voters, so many must have synced a batch. Those that are out count among the m that may be lost. */
  #needed(online: number): number {
    return Math.min(this.#acknowledgements, Math.max(majorityOf(this.size), online));
  }

  /** As many of those that are online as must have a batch: those that are not at work, and usually quick. */
  quickest(): VoterLink[] {
    const online = this.#voters.filter((link) => link.online).sort((a, b) => Number(a.busy) - Number(b.busy) || a.usualMs - b.usualMs);
    return online.slice(0, this.#needed(online.length));
  }

  /**
   * The position that enough voters have synced; there must be a majority.
   */
  replicated(): number {
    const online = this.#onlineCount;
    const needed = this.#needed(online);
    assert(needed <= online, 'as many are online');
    return reachedBy(this.#voters, needed, syncedPosition);
  }

  /** The position that all have synced that are online, learners too. */
  get followedTo(): number {
    let position = Infinity;
    for (const link of this.#all) if (link.online) position = Math.min(position, link.syncedPosition);
    return position;
  }

  /** The position that the replicas of a majority have. */
  replicasAt(): number {
    return reachedBy(this.#voters, majorityOf(this.size), replicaPosition);
  }

  /** What comes after this position must stay in the logs, for voters that are being brought up; while one has no room for its log, nobody may ask for that. */
  get neededAfter(): number {
    if (this.#all.some((link) => link.full)) return Infinity;
    return Math.min(...this.#all.map((link) => link.needsAfter ?? Infinity));
  }

  addLearner(link: VoterLink): void {
    assert(this.find(link.number) === undefined, 'a learner is new');
    this.#learners = [...this.#learners, link];
    this.#all = [...this.#voters, ...this.#learners];
  }

  /** Takes a learner out; the caller closes it. */
  dropLearner(number: number): VoterLink | undefined {
    const link = this.#learners.find((each) => each.number === number);
    this.#learners = this.#learners.filter((each) => each !== link);
    this.#all = [...this.#voters, ...this.#learners];
    return link;
  }

  /**
   * Changes who votes, at once. A new voter was a learner before.
   * @returns those that vote no more; the caller closes them
   */
  change(numbers: readonly number[], acknowledgements: number): VoterLink[] {
    const before = this.#voters;
    const after = numbers.map((number) => must(this.find(number), `voter ${number} was a learner before`));
    const gone = before.filter((link) => !after.includes(link));
    assert(gone.length + after.filter((link) => !before.includes(link)).length <= 1, 'voters change one at a time');
    this.#learners = this.#learners.filter((link) => !after.includes(link));
    this.#voters = after;
    this.#all = [...after, ...this.#learners];
    this.#acknowledgements = acknowledgements;
    return gone;
  }
}
