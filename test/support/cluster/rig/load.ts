/**
 * Sends PUT, GET, DELETE and conditional PUT through the nodes of a cluster, and records what each client was told and
 * when.
 */
import { createHash } from 'node:crypto';
import { Agent } from 'node:http';
import { DeleteObjectCommand, GetObjectCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
import { seededRandom, type Random } from '../../../../src/base/async/clock.js';
import { DIRECT_BYTES_MIN } from '../../../../src/frontend/s3/direct/delegation.js';
import { sleep, until } from '../../pool.js';
import type { Credentials } from '../../s3-pool.js';
import { findViolation, type Action, type Operation, type Value } from '../linearizability.js';

/** The keys of each bucket that all clients compete for. */
const SHARED_KEYS = 4;
const CLIENTS_PER_NODE = 2;
const OPERATIONS_PER_CLIENT_MAX = 20_000;
const REQUEST_MS = 60_000;
/** The first size is kept in the index, and the others become shards. The last avoids the leader. */
const SIZES = [100, 100, 100, 150_000, 400_000, DIRECT_BYTES_MIN];

/** A value names its size, so that a reader can verify the whole body. */
function bodyOf(value: string): Buffer {
  return Buffer.alloc(Number(/^v\d+-(\d{1,7})$/.exec(value)?.[1] ?? 0), `${value}\n`);
}

const etagOf = (value: string): string => `"${createHash('md5').update(bodyOf(value)).digest('hex')}"`;

export function s3ClientOf(endpoint: string, credentials: Credentials, keepAlive = true): S3Client {
  process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true';
  const httpAgent = new Agent({ keepAlive, timeout: 2000 });
  const settings = { region: 'us-east-1', forcePathStyle: true, maxAttempts: 1, defaultsMode: 'legacy' } as const;
  return new S3Client({ ...settings, endpoint, credentials: { ...credentials }, requestHandler: { httpAgent } });
}

interface Failure {
  readonly name?: string;
  readonly code?: string;
  readonly $metadata?: { readonly httpStatusCode?: number };
}

/** Every method takes BUCKET/KEY, and resolves with undefined if the request got no definite answer. */
export class History {
  readonly operations = new Map<string, Operation[]>();
  /** How often each outcome occurred. */
  readonly outcomes: Record<string, number> = {};
  /** The answers that no fault excuses, such as AccessDenied. */
  readonly unexpected: string[] = [];
  #values = 0;

  newValue(bytes: number): string {
    this.#values++;
    return `v${this.#values}-${bytes}`;
  }

  async get(client: S3Client, path: string): Promise<Value | undefined> {
    const action = await this.#record(path, undefined, async (input, options) => {
      const found = await client.send(new GetObjectCommand(input), options).catch((error: unknown) => {
        if ((error as Failure).name !== 'NoSuchKey') throw error;
      });
      if (found === undefined) return { kind: 'get', value: null };
      const body = Buffer.from((await found.Body?.transformToByteArray()) ?? []);
      const [value = ''] = body.toString('latin1', 0, 40).split('\n');
      return { kind: 'get', value: body.length > 0 && body.equals(bodyOf(value)) ? value : `damaged ${value}` };
    });
    return action?.value;
  }

  /** A value of null deletes the key. */
  write(client: S3Client, path: string, value: Value): Promise<Action | undefined> {
    const action = { kind: 'write', value } as const;
    return this.#record(path, action, async (input, options) => {
      if (value === null) await client.send(new DeleteObjectCommand(input), options);
      else await client.send(new PutObjectCommand({ ...input, Body: bodyOf(value) }), options);
      return action;
    });
  }

  swap(client: S3Client, path: string, expected: Value, value: string): Promise<Action | undefined> {
    const action = { kind: 'swap', expected, value } as const;
    const condition = expected === null ? { IfNoneMatch: '*' } : { IfMatch: etagOf(expected) };
    return this.#record(path, action, (input, options) =>
      client.send(new PutObjectCommand({ ...input, ...condition, Body: bodyOf(value) }), options).then(
        () => action,
        (error: unknown) => {
          if (!['PreconditionFailed', 'NoSuchKey'].includes((error as Failure).name ?? '')) throw error;
          return { ...action, refused: true };
        },
      ),
    );
  }

  /** Repeats a request until it gets a definite answer. */
  async insist<T>(request: () => Promise<T | undefined>): Promise<T> {
    let answer: T | undefined;
    await until('a request is answered', async () => (answer = await request()) !== undefined, 200_000);
    return answer as T;
  }

  /** Reads every key once more, so that a lost write shows in its history. */
  async readAll(clients: readonly S3Client[]): Promise<void> {
    const paths = [...this.operations.keys()];
    await Promise.all(
      [...clients, ...clients].map(async (client) => {
        for (let path = paths.pop(); path !== undefined; path = paths.pop()) {
          await this.insist(this.get.bind(this, client, path));
        }
      }),
    );
  }

  /** Returns, for each key whose history is not linearizable, the operations up to the violation. */
  violations(): Record<string, string[]> {
    const found: Record<string, string[]> = {};
    for (const [path, operations] of this.operations) {
      const violation = findViolation(operations);
      if (violation === undefined) continue;
      const before = operations
        .filter(({ startMs }) => startMs <= violation.endMs)
        .sort((a, b) => a.startMs - b.startMs);
      found[path] = before.slice(-20).map((each) => JSON.stringify(each));
    }
    return found;
  }

  /** @param attempted what may have happened if there is no definite answer */
  async #record(
    path: string,
    attempted: Action | undefined,
    send: (input: { Bucket: string; Key: string }, options: { abortSignal: AbortSignal }) => Promise<Action>,
  ): Promise<Action | undefined> {
    const [Bucket = '', Key = ''] = path.split('/');
    const operations = this.operations.get(path) ?? [];
    this.operations.set(path, operations);
    const count = (outcome: string): number => (this.outcomes[outcome] = (this.outcomes[outcome] ?? 0) + 1);
    const startMs = performance.now();
    try {
      const action = await send({ Bucket, Key }, { abortSignal: AbortSignal.timeout(REQUEST_MS) });
      operations.push({ ...action, startMs, endMs: performance.now() });
      let outcome: Parameters<typeof count>[0] = action.kind;
      if (action.kind === 'swap' && action.refused === true) outcome = 'refused';
      else if (action.kind === 'write' && action.value === null) outcome = 'delete';
      count(outcome);
      return action;
    } catch (error) {
      const { name = '', code = name, $metadata: { httpStatusCode: status = 500 } = {} } = error as Failure;
      count(`failed: ${code}`);
      if (status >= 300 && status < 500 && status !== 409 && name !== 'RequestTimeout') {
        this.unexpected.push(`${path}: ${String(error)}`);
      }
      if (attempted !== undefined && code !== 'ECONNREFUSED') {
        operations.push({ ...attempted, startMs, endMs: Infinity });
      }
      return undefined;
    }
  }
}

export class Load {
  /** The acknowledged writes through each node, by bucket. */
  readonly #written = new Map<S3Client, Map<string, number>>();
  readonly #running: Promise<void>[] = [];
  #stopped = false;

  constructor(
    private readonly history: History,
    private readonly buckets: readonly string[],
  ) {}

  /** Starts the clients of one node. */
  through(client: S3Client): void {
    this.#written.set(client, new Map());
    for (let each = 0; each < CLIENTS_PER_NODE; each++) {
      this.#running.push(this.#run(client, seededRandom(this.#running.length + 1)));
    }
  }

  /** Waits until each of these nodes has acknowledged further writes to every bucket. */
  async progress(clients: readonly S3Client[], writes = 10): Promise<void> {
    const counts = (): number[] =>
      clients.flatMap((client) => this.buckets.map((bucket) => this.#written.get(client)?.get(bucket) ?? 0));
    const before = counts();
    const arrived = async (): Promise<boolean> => {
      if (counts().every((count, index) => count >= (before[index] ?? 0) + writes)) return true;
      throw new Error(JSON.stringify({ before, now: counts(), ...this.history.outcomes }));
    };
    await until('writes are acknowledged', arrived, 200_000);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#running);
  }

  async #run(client: S3Client, random: Random): Promise<void> {
    const { history } = this;
    const written = this.#written.get(client) ?? new Map<string, number>();
    for (let round = 0; round < OPERATIONS_PER_CLIENT_MAX && !this.#stopped; round++) {
      const bucket = this.buckets[random.below(this.buckets.length)] ?? '';
      const path = `${bucket}/shared-${random.below(SHARED_KEYS)}`;
      const value = history.newValue(SIZES[random.below(SIZES.length)] ?? 0);
      const choice = random.below(10);
      let answer: Action | Value | undefined;
      if (choice < 6) answer = await history.get(client, path);
      if (choice < 3 && answer !== undefined) {
        answer = await history.swap(client, path, answer as Value, value);
      } else if (choice >= 6) {
        // A key that is written only once shows a lost write, which a later one would hide.
        answer = await history.write(
          client,
          choice === 6 ? `${bucket}/once-${value}` : path,
          choice === 7 ? null : value,
        );
        if (answer !== undefined) written.set(bucket, (written.get(bucket) ?? 0) + 1);
      }
      await sleep(answer === undefined ? 300 : random.below(60));
    }
  }
}
