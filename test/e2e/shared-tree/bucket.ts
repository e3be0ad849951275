/** One bucket of a mounted pool, as both front ends show it. */
import { readFile, rename } from 'node:fs/promises';
import * as s3 from '@aws-sdk/client-s3';
import { must } from '../../../src/base/assert.js';
import type { S3Pool } from '../../support/s3-pool.js';

/** Returns the errno's name or the S3 error's code. */
export function codeOf(error: unknown): string {
  return (error as NodeJS.ErrnoException).code ?? (error as Error).name;
}

/** Returns a rejection handler that turns these errors into undefined. */
export function unless(...codes: readonly string[]): (error: unknown) => undefined {
  return (error) => {
    if (!codes.includes(codeOf(error))) throw error;
  };
}

export class TestBucket {
  constructor(
    readonly served: S3Pool,
    readonly name: string,
    readonly client = served.client,
  ) {}

  static async create(served: S3Pool, name: string, client = served.client): Promise<TestBucket> {
    await client.send(new s3.CreateBucketCommand({ Bucket: name }));
    return new TestBucket(served, name, client);
  }

  /** Returns the path of a key in the mount. */
  at(key = ''): string {
    return this.served.pool.at(this.name, key);
  }

  names(key: string): { Bucket: string; Key: string } {
    return { Bucket: this.name, Key: key };
  }

  async put(key: string, content: Buffer | string, more: Partial<s3.PutObjectCommandInput> = {}): Promise<void> {
    await this.client.send(new s3.PutObjectCommand({ ...this.names(key), Body: content, ...more }));
  }

  async delete(key: string): Promise<void> {
    await this.client.send(new s3.DeleteObjectCommand(this.names(key)));
  }

  async get(key: string): Promise<{ content: Buffer; etag: string | undefined; note: string | undefined } | undefined> {
    const got = await this.client.send(new s3.GetObjectCommand(this.names(key))).catch(unless('NoSuchKey'));
    if (got === undefined) return undefined;
    return {
      content: Buffer.from(await must(got.Body, 'a GET has a body').transformToByteArray()),
      etag: got.ETag,
      note: got.Metadata?.note,
    };
  }

  /** Reads a key's file through the mount. */
  read(key: string): Promise<Buffer | undefined> {
    return readFile(this.at(key)).catch(unless('ENOENT'));
  }

  /** Returns the size of each key with this prefix. */
  async sizes(prefix = ''): Promise<Map<string, number>> {
    const sizes = new Map<string, number>();
    for await (const page of s3.paginateListObjectsV2({ client: this.client }, { Bucket: this.name, Prefix: prefix })) {
      for (const { Key = '', Size = 0 } of page.Contents ?? []) sizes.set(Key, Size);
    }
    return sizes;
  }

  async startUpload(key: string): Promise<string> {
    return must(
      (await this.client.send(new s3.CreateMultipartUploadCommand(this.names(key)))).UploadId,
      'an upload has an id',
    );
  }

  async putPart(key: string, UploadId: string, PartNumber: number, Body: Buffer): Promise<s3.CompletedPart> {
    const { ETag } = await this.client.send(
      new s3.UploadPartCommand({ ...this.names(key), UploadId, PartNumber, Body }),
    );
    return { PartNumber, ETag: must(ETag, 'a part has an ETag') };
  }

  async complete(key: string, UploadId: string, Parts: s3.CompletedPart[]): Promise<void> {
    await this.client.send(
      new s3.CompleteMultipartUploadCommand({ ...this.names(key), UploadId, MultipartUpload: { Parts } }),
    );
  }

  async abort(key: string, UploadId: string): Promise<void> {
    await this.client.send(new s3.AbortMultipartUploadCommand({ ...this.names(key), UploadId }));
  }
}

/** Starts the pool again without its first two disks. */
export async function loseTwoDisks(served: S3Pool): Promise<void> {
  await served.pool.unmount();
  for (const disk of served.pool.disks.slice(0, 2)) await rename(disk, `${disk}.away`);
  await served.start();
}
