/**
 * Splits and moves one bucket of a trial again and again, and checks that its listings neither repeat nor skip a key.
 */
import { paginateListObjectsV2, type S3Client } from '@aws-sdk/client-s3';
import type { RangesReport } from '../../../../src/admin/buckets/ranges.js';
import { sleep } from '../../pool.js';
import type { History } from './load.js';
import { NAME, type Host, type Rig } from './rig.js';

export const MOVING_BUCKET = 'moving';
const ROUNDS_MAX = 2000;

export class Mover {
  readonly counts = { splits: 0, moves: 0, listings: 0 };
  /** The keys that a listing has shown twice or out of order, or has skipped. */
  readonly mislisted: string[] = [];
  readonly #running: Promise<unknown>;
  #stopped = false;

  constructor(
    private readonly rig: Rig,
    private readonly history: History,
  ) {
    this.#running = Promise.all([
      this.#repeat((host) => this.#move(host)),
      this.#repeat((host) => this.#list(rig.client(host))),
    ]);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#running;
  }

  /** A fault may fail any round. */
  async #repeat(action: (host: Host) => Promise<void>): Promise<void> {
    for (let round = 0; round < ROUNDS_MAX && !this.#stopped; round++, await sleep(1000)) {
      await action(this.rig.hosts[round % this.rig.hosts.length] as Host).catch(() => undefined);
    }
  }

  async #move(host: Host): Promise<void> {
    const splits = this.counts.splits === this.counts.moves;
    const words = splits
      ? ['split', NAME, MOVING_BUCKET, '--at', 'shared-2']
      : ['move', NAME, MOVING_BUCKET, '--to', `${this.counts.moves % 2}`];
    await this.rig.json<RangesReport>(host, 'bucket', ...words).catch((error: unknown) => {
      // The split has outlasted an earlier command.
      if (!String(error).includes('a range begins')) throw error;
    });
    this.counts[splits ? 'splits' : 'moves']++;
  }

  async #list(client: S3Client): Promise<void> {
    const written = [...this.history.operations].flatMap(([path, [write]]) =>
      path.startsWith(`${MOVING_BUCKET}/once-`) && write?.kind === 'write' && write.endMs < Infinity
        ? path.slice(MOVING_BUCKET.length + 1)
        : [],
    );
    const keys: string[] = [];
    const options = { abortSignal: AbortSignal.timeout(20_000) };
    for await (const { Contents = [] } of paginateListObjectsV2(
      { client, pageSize: 25 },
      { Bucket: MOVING_BUCKET },
      options,
    )) {
      keys.push(...Contents.map(({ Key = '' }) => Key));
    }
    this.mislisted.push(
      ...keys.filter((key, at) => key <= (keys[at - 1] ?? '')),
      ...written.filter((key) => !keys.includes(key)),
    );
    this.counts.listings++;
  }
}
