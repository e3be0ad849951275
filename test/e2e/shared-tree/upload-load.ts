/**
 * Stores and deletes objects until the daemon dies, and then checks what a new daemon shows: every acknowledged change,
 * and nothing partial. Each lane has its own keys, so at most one change of a key is in doubt.
 */
import { stat } from 'node:fs/promises';
import * as s3 from '@aws-sdk/client-s3';
import { seededRandom, type Random } from '../../../src/base/async/clock.js';
import { MiB } from '../../../src/base/limits.js';
import { until } from '../../support/pool.js';
import { codeOf, unless, type TestBucket } from './bucket.js';

/** Undefined stands for a key that does not exist. */
type Version = Buffer | undefined;

interface Upload {
  readonly key: string;
  readonly id: string;
  /** The content of each part, and the parts that were acknowledged. */
  readonly pieces: readonly Buffer[];
  readonly parts: s3.CompletedPart[];
}

const LANES = 4;
const KEYS_PER_LANE = 3;
const same = (one: Version, other: Version): boolean =>
  one === undefined || other === undefined ? one === other : one.equals(other);

export class UploadLoad {
  /** The changes and parts that were acknowledged in the current round. */
  acknowledged = { changes: 0, parts: 0 };
  readonly #bucket: TestBucket;
  readonly #random: Random;
  /** The versions that each key may have: the acknowledged one, and the one in doubt. */
  readonly #allowed = new Map<string, Version[]>();
  readonly #uploads = new Set<Upload>();

  constructor(bucket: TestBucket, seed: number) {
    this.#bucket = bucket;
    this.#random = seededRandom(seed);
  }

  /**
   * Runs the load until `crash` has ended the daemon. Returns the errors of the lanes that are not those of a lost
   * connection.
   */
  async runUntil(crash: () => Promise<void>): Promise<string[]> {
    this.acknowledged = { changes: 0, parts: 0 };
    const lanes = Array.from({ length: LANES }, (_, lane) => this.#lane(lane).catch(codeOf));
    const changes = 4 + this.#random.below(20);
    const parts = 1 + this.#random.below(3);
    const busy = (): Promise<boolean> =>
      Promise.resolve(this.acknowledged.changes >= changes && this.acknowledged.parts >= parts);
    await Promise.race([until('changes are acknowledged', busy, 120_000, 5), ...lanes]);
    await crash();
    return (await Promise.all(lanes)).filter((code) => !/^(ECONNRESET|ECONNREFUSED|EPIPE)$/.test(code));
  }

  #content(bytes: number): Buffer {
    return Buffer.alloc(bytes, this.#random.bytes(1009));
  }

  async #change(key: string, version: Version, change: () => Promise<void>): Promise<void> {
    this.#allowed.set(key, [...(this.#allowed.get(key) ?? [undefined]), version]);
    await change();
    this.#allowed.set(key, [version]);
    this.acknowledged.changes++;
  }

  async #lane(lane: number): Promise<never> {
    const bucket = this.#bucket;
    const random = this.#random;
    for (;;) {
      const key = `lane${lane}/key${random.below(KEYS_PER_LANE)}`;
      if (lane === 0) {
        const pieces = [this.#content(5 * MiB), this.#content(1 + random.below(MiB))];
        const upload = { key, id: await bucket.startUpload(key), pieces, parts: [] };
        this.#uploads.add(upload);
        await this.#finish(upload);
      } else if (random.below(5) === 0) {
        await this.#change(key, undefined, () => bucket.delete(key));
      } else {
        const content = this.#content(random.below(lane === 1 ? 12 * MiB : 200_000));
        await this.#change(key, content, () => bucket.put(key, content));
      }
    }
  }

  /** Sends the parts that were not acknowledged, and completes the upload. */
  async #finish(upload: Upload): Promise<void> {
    const { key, id, pieces, parts } = upload;
    for (const piece of pieces.slice(parts.length)) {
      parts.push(await this.#bucket.putPart(key, id, parts.length + 1, piece));
      this.acknowledged.parts++;
    }
    await this.#change(key, Buffer.concat(pieces), () => this.#bucket.complete(key, id, parts));
    this.#uploads.delete(upload);
  }

  /** Completes the interrupted uploads, and returns what is wrong before or after that. */
  async verify(): Promise<string[]> {
    const wrong = await this.#compare();
    const open = await this.#openUploads();
    for (const upload of this.#uploads) {
      if (open.some(({ UploadId }) => UploadId === upload.id)) {
        await this.#finish(upload);
      } else if (!same(this.#allowed.get(upload.key)?.[0], Buffer.concat(upload.pieces))) {
        wrong.push(`the upload of ${upload.key} is lost`);
      }
    }
    this.#uploads.clear();
    return [...wrong, ...(await this.#compare())];
  }

  async #compare(): Promise<string[]> {
    const wrong: string[] = [];
    const sizes = await this.#bucket.sizes();
    for (const [key, allowed] of this.#allowed) {
      const found = (await this.#bucket.get(key))?.content;
      if (!allowed.some((version) => same(version, found))) {
        wrong.push(`${key} has a wrong content of ${found?.length} bytes`);
      }
      if (sizes.get(key) !== found?.length) wrong.push(`${key} is listed wrongly`);
      const size = (await stat(this.#bucket.at(key)).catch(unless('ENOENT')))?.size;
      if (size !== found?.length || !same(await this.#bucket.read(key), found)) {
        wrong.push(`${key} differs in the mount`);
      }
      this.#allowed.set(key, [found]);
    }
    return [...wrong, ...[...sizes.keys()].filter((key) => !this.#allowed.has(key))];
  }

  async #openUploads(): Promise<s3.MultipartUpload[]> {
    return (
      (await this.#bucket.client.send(new s3.ListMultipartUploadsCommand({ Bucket: this.#bucket.name }))).Uploads ?? []
    );
  }

  /** Deletes all objects, and aborts the uploads whose creation was not acknowledged. */
  async clear(): Promise<void> {
    for (const key of this.#allowed.keys()) await this.#change(key, undefined, () => this.#bucket.delete(key));
    for (const { Key = '', UploadId = '' } of await this.#openUploads()) await this.#bucket.abort(Key, UploadId);
  }
}
