/**
 * The voters and learners of a leading log. A learner receives everything that a voter does, but does not count toward
 * a majority. `LeadingLog` asks the set which positions enough voters have reached. The set changes by one voter at a
 * time, in the order that ../change-membership.ts enforces.
 */
import { assert, must } from '../../../base/assert.js';
import { plural } from '../../../base/plural.js';
import { majorityCount } from '../../../data/disk/identity/voters.js';
import type { VoterStatus } from '../api/quorum-log.js';
import type { VoterLink } from './voter-link.js';

/**
 * The highest position that `count` of the links have reached. It runs several times per flush on a few links, so it
 * avoids sorting.
 * @param count at most the number of links
 */
function reachedBy(links: readonly VoterLink[], count: number, positionOf: (link: VoterLink) => number): number {
  let reached: number | undefined;
  for (const candidate of links) {
    const position = positionOf(candidate);
    if (reached !== undefined && position <= reached) continue;
    let there = 0;
    for (const link of links) {
      if (positionOf(link) >= position) there++;
    }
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
  /** The number of voters that must sync an entry while all are online. */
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
    return this.#onlineCount >= majorityCount(this.size);
  }

  /** Whether the online voters and those with full disks together form a majority. */
  get lacksOnlySpace(): boolean {
    return this.#voters.filter((link) => link.online || link.full).length >= majorityCount(this.size);
  }

  /** Tells the operator which voters are missing for a majority. */
  get shortage(): string {
    const offline = this.status().filter((voter) => voter.state !== 'online' && voter.state !== 'damaged');
    const why = offline
      .map((voter) => `voter ${voter.number} is ${voter.state}: ${voter.reason ?? 'unknown'}`)
      .join('; ');
    const online = this.size - offline.length;
    return `${online} of ${plural(this.size, 'voter')} ${online === 1 ? 'is' : 'are'} online, but ${plural(majorityCount(this.size), 'is', 'are')} needed. Bring back their disks (${why})`;
  }

  get #onlineCount(): number {
    let online = 0;
    for (const link of this.#voters) {
      if (link.online) online++;
    }
    return online;
  }

  /**
   * How many voters must sync an entry when `online` are available. Offline voters count among the m that may be lost.
   */
  #needed(online: number): number {
    return Math.min(this.#acknowledgements, Math.max(majorityCount(this.size), online));
  }

  /** As many online voters as a flush needs. Idle voters come first, then those with the shortest write times. */
  quickest(): VoterLink[] {
    const online = this.#voters
      .filter((link) => link.online)
      .sort((a, b) => Number(a.busy) - Number(b.busy) || a.usualMs - b.usualMs);
    return online.slice(0, this.#needed(online.length));
  }

  /** The position that enough voters have synced. A majority must be online. */
  replicated(): number {
    const online = this.#onlineCount;
    const needed = this.#needed(online);
    assert(needed <= online, 'as many are online');
    return reachedBy(this.#voters, needed, syncedPosition);
  }

  /** The position that all online voters and learners have synced. */
  get followedTo(): number {
    let position = Infinity;
    for (const link of this.#all) {
      if (link.online) position = Math.min(position, link.syncedPosition);
    }
    return position;
  }

  /** The position that the replicas of a majority have reached. */
  replicasAt(): number {
    return reachedBy(this.#voters, majorityCount(this.size), replicaPosition);
  }

  /**
   * The logs must keep the entries after this position for lagging voters. While any disk is full, nothing is kept for
   * them.
   */
  get neededAfter(): number {
    if (this.#all.some((link) => link.full)) return Infinity;
    return Math.min(...this.#all.map((link) => link.needsAfter ?? Infinity));
  }

  addLearner(link: VoterLink): void {
    assert(this.find(link.number) === undefined, 'a learner is new');
    this.#learners = [...this.#learners, link];
    this.#all = [...this.#voters, ...this.#learners];
  }

  /** Removes a learner and returns it. The caller closes it. */
  dropLearner(number: number): VoterLink | undefined {
    const link = this.#learners.find((each) => each.number === number);
    this.#learners = this.#learners.filter((each) => each !== link);
    this.#all = [...this.#voters, ...this.#learners];
    return link;
  }

  /**
   * Changes the voters immediately. A new voter must be a learner.
   * @returns the links that no longer vote, which the caller closes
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
