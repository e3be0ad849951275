/** Writes objects to a loopback cluster while a test changes it, and later looks for those that were acknowledged. */
import { setTimeout } from 'node:timers/promises';
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand, type S3Client } from '@aws-sdk/client-s3';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import { until, type Teardown } from '../pool.js';
import type { Credentials } from '../s3-pool.js';
import { CLUSTER, type LoopbackNode } from './loopback-cluster.js';
import { s3ClientOf } from './rig/load.js';

const PAUSE_MS = 30;

export class Writer {
  readonly #buckets: string[] = [];
  readonly #acknowledged: { Bucket: string; Key: string }[] = [];
  #serial = 0;

  private constructor(
    readonly client: S3Client,
    private readonly credentials: Credentials,
  ) {}

  /** It writes through `node`, as the user `writer`. */
  static async create(t: Teardown, node: LoopbackNode, buckets: readonly string[]): Promise<Writer> {
    const key = await node.json<NewKeyReport>('key', 'create', CLUSTER, 'writer', '--admin');
    const credentials = { accessKeyId: key.access_key, secretAccessKey: key.secret_key };
    const writer = new Writer(s3ClientOf(node.endpoint, credentials), credentials);
    t.teardown(() => writer.client.destroy());
    for (const bucket of buckets) await writer.addBucket(bucket);
    return writer;
  }

  async addBucket(Bucket: string): Promise<void> {
    await this.client.send(new CreateBucketCommand({ Bucket }));
    await this.#put(Bucket);
    this.#buckets.push(Bucket);
  }

  /** Writes to all buckets until `work` has ended, and returns the errors. */
  async during(work: () => Promise<unknown>): Promise<string[]> {
    const failures: string[] = [];
    const over = new AbortController();
    const write = async (): Promise<void> => {
      for (; !over.signal.aborted; await setTimeout(PAUSE_MS)) {
        await Promise.all(
          this.#buckets.map((bucket) => this.#put(bucket).catch((error: unknown) => failures.push(String(error)))),
        );
      }
    };
    await Promise.all([write(), work().finally(() => over.abort())]);
    return failures;
  }

  /** Waits until so many further writes are acknowledged. */
  progress(count: number): Promise<void> {
    const wanted = this.#acknowledged.length + count;
    return until('the writes go on', async () => this.#acknowledged.length >= wanted, 200_000);
  }

  /** Describes the acknowledged objects that cannot be read through a node. */
  async missingOn({ endpoint }: LoopbackNode): Promise<string[]> {
    const client = s3ClientOf(endpoint, this.credentials);
    const missing: string[] = [];
    for (const name of this.#acknowledged) {
      const found = await client.send(new GetObjectCommand(name)).then(({ Body }) => Body?.transformToString(), String);
      if (found !== name.Key) missing.push(`${name.Bucket}/${name.Key}: ${found}`);
    }
    client.destroy();
    return missing;
  }

  async #put(Bucket: string): Promise<void> {
    const Key = `key-${this.#serial++}`;
    await this.client.send(new PutObjectCommand({ Bucket, Key, Body: Key }));
    this.#acknowledged.push({ Bucket, Key });
  }
}
