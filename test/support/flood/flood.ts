/** Floods the S3 server of a test's own pool from another process. */
import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { Teardown } from '../pool.js';
import type { S3Pool } from '../s3-pool.js';

export interface FloodSize {
  /** The connections that send nothing, or never finish their request. */
  readonly slow: number;
  /** The connections that send bad signatures as fast as they are answered. */
  readonly senders: number;
  /** The paths and queries of presigned URLs, with which one key keeps nearly as many requests in flight as it may. */
  readonly busy?: { readonly small: string; readonly large: string; readonly upload: string } | undefined;
}

export interface FloodPlan extends FloodSize {
  /** On 127.0.0.1. */
  readonly port: number;
  readonly tls: boolean;
  readonly keyId: string;
}

export interface FloodCounts {
  opened: number;
  /** By error code. */
  readonly answers: Record<string, number>;
}

export const FLOOD_SIZE: FloodSize = { slow: 5000, senders: 192 };

export class Flood {
  readonly #ended: Promise<unknown>;

  private constructor(private readonly child: ChildProcess) {
    this.#ended = once(child, 'exit');
  }

  /** Returns when every connection has been opened once. */
  static async start(t: Teardown, s3: S3Pool, size = FLOOD_SIZE): Promise<Flood> {
    const { port, protocol } = new URL(s3.endpoint);
    const plan: FloodPlan = {
      ...size,
      port: Number(port),
      tls: protocol === 'https:',
      keyId: s3.credentials.accessKeyId,
    };
    const flood = new Flood(
      fork(fileURLToPath(new URL('./flood-target.js', import.meta.url)), [JSON.stringify(plan)], { execArgv: [] }),
    );
    t.teardown(() => flood.stop());
    await flood.#answer();
    return flood;
  }

  counts(): Promise<FloodCounts> {
    this.child.send('counts');
    return this.#answer();
  }

  async stop(): Promise<void> {
    this.child.kill();
    await this.#ended;
  }

  async #answer(): Promise<FloodCounts> {
    const message = await Promise.race([once(this.child, 'message'), this.#ended.then(() => undefined)]);
    if (message === undefined) throw new Error('the flood has ended early');
    return message[0] as FloodCounts;
  }
}
