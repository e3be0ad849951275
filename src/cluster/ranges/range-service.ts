/** Carries the calls of `BucketRanges` between the leaders. */
import { Semaphore } from '../../base/async/semaphore.js';
import { PartitionCaller, serveCalls, type CallServer } from '../partitions/calls.js';
import { CALLS_MAX } from '../partitions/limits.js';
import type { Peers } from '../peers/peers.js';
import { BucketRanges, type BucketRangesOptions } from './bucket-ranges.js';
import { RANKS, UNREPEATABLE, type RangeCallAnswer, type RangeQuestion } from './wire.js';

const RANGE_SERVICE = 'ranges';

interface Methods {
  ask(question: RangeQuestion): Promise<RangeCallAnswer>;
}

export interface RangeServiceOptions extends Omit<BucketRangesOptions, 'ask'> {
  readonly peers: Peers;
  readonly socketOf: (service: string) => string;
}

export class RangeService {
  readonly ranges: BucketRanges;
  readonly #caller: PartitionCaller<Methods>;
  readonly #slots: Semaphore[] = [];
  #server: CallServer | undefined;

  constructor(private readonly options: RangeServiceOptions) {
    const caller = new PartitionCaller<Methods>(options.peers, RANGE_SERVICE);
    this.#caller = caller;
    this.ranges = new BucketRanges({
      ...options,
      ask: (to, question) => caller.call(to, 'ask', question, !UNREPEATABLE.has(question.name)),
    });
  }

  /** @throws OperatingError */
  async start(): Promise<void> {
    const { socketOf } = this.options;
    await this.ranges.start();
    const ask: Methods['ask'] = (question) =>
      (this.#slots[RANKS[question.name] ?? 0] ??= new Semaphore(CALLS_MAX)).run(() => this.ranges.answer(question));
    this.#server = await serveCalls<Methods>(socketOf(RANGE_SERVICE), { ask }, Number.MAX_SAFE_INTEGER);
  }

  /** Finishes the calls that it is answering. Those that it has made to other partitions fail. */
  async close(): Promise<void> {
    this.ranges.stop();
    this.#caller.abort();
    await this.#server?.close();
    await this.ranges.idle();
  }
}
