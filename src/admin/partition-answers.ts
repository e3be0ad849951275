/**
 * Sends a request for all partitions, and reads the node's answer. The command and the browser both use this file, so
 * it needs nothing of Node.
 */
import type { PartitionsPage, PartitionStep } from './api/partitions-page.js';
import type { DaemonClient, ControlRequest } from './operations.js';

type Asker = Pick<DaemonClient, 'request'>;

/** What one partition has answered. */
export interface PartitionAnswer {
  readonly first: PartitionStep;
  /**
   * Takes the partition's next answer if `sent` is the request for all partitions, or its next step. Code that shows
   * the answers of one pool can thus show those of a partition.
   */
  readonly take: (sent: ControlRequest) => Promise<PartitionStep> | undefined;
  /** Skips the answers that were not taken, and returns the last one. */
  readonly last: () => Promise<PartitionStep>;
}

/** Returns a client whose requests go to the store of a host. */
export function onHost(client: Asker, host: string): Asker {
  return { request: (request) => client.request({ ...request, on_host: host }) };
}

function textOf(request: object): string {
  const fields = Object.entries(request).filter(([, value]) => value !== undefined);
  return JSON.stringify(fields.sort(([a], [b]) => a.localeCompare(b)));
}

export class PartitionAnswers {
  readonly #waiting: PartitionStep[] = [];
  #page: PartitionsPage | undefined;

  constructor(
    private readonly client: Asker,
    private readonly request: ControlRequest,
    private readonly onlyPartitions?: readonly number[],
  ) {}

  /**
   * Why the result may be incomplete although no partition has failed. The reasons are known once all answers were
   * read.
   */
  get gaps(): readonly string[] {
    return this.#page?.gaps ?? [];
  }

  /** A partition appears twice if the node has run the request once more. */
  async *[Symbol.asyncIterator](): AsyncGenerator<PartitionAnswer> {
    // The caller may watch a job for hours after each answer, and an idle task of the HTTP API would expire meanwhile.
    const isSimple = (): boolean => this.#waiting.every(({ next }) => next === undefined);
    while (this.#page?.done !== true && isSimple()) await this.#fetch();
    const partitions = new Set(this.#waiting.map(({ partition }) => partition));
    if (partitions.size === this.#waiting.length) this.#waiting.sort((a, b) => a.partition - b.partition);
    for (;;) {
      const first = await this.#next();
      if (first === undefined) return;
      const answer = this.#answerFrom(first);
      yield answer;
      await answer.last();
    }
  }

  #answerFrom(first: PartitionStep): PartitionAnswer {
    let current = first;
    let hasBegun = false;
    const advance = async (): Promise<PartitionStep> => {
      const error = { code: 'EPROTO', message: "the node's answer has ended too soon" };
      current = (await this.#next()) ?? { partition: first.partition, error };
      return current;
    };
    return {
      first,
      take: (sent) => {
        if (hasBegun) return sent.verb === current.next ? advance() : undefined;
        hasBegun = textOf(sent) === textOf(this.request);
        return hasBegun ? Promise.resolve(first) : undefined;
      },
      last: async () => {
        while (current.next !== undefined) await advance();
        return current;
      },
    };
  }

  async #next(): Promise<PartitionStep | undefined> {
    while (this.#waiting.length === 0 && this.#page?.done !== true) await this.#fetch();
    return this.#waiting.shift();
  }

  async #fetch(): Promise<void> {
    const reach = { all_partitions: true, only_partitions: this.onlyPartitions };
    const request = this.#page === undefined ? { ...this.request, ...reach } : { verb: 'partitions-more' };
    // Both requests have the answer of the second.
    this.#page = await this.client.request(request as ControlRequest<'partitions-more'>);
    this.#waiting.push(...this.#page.items);
  }
}
