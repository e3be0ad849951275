/** Provides an in-memory pool with one bucket, and short forms of the object store's calls. */
import { createHash } from 'node:crypto';
import { must } from '../../../src/base/assert.js';
import {
  ObjectError,
  type Bucket,
  type ObjectListOptions,
  type ObjectReader,
  type ObjectStore,
  type Part,
  type PutOptions,
  type MultipartUpload,
} from '../../../src/engine/namespace/api/object-store.js';
import { openPool, type Pool, type PoolSettings, type Test } from '../namespace/fixture.js';

export const owner = { uid: 1000, gid: 100 };

export const md5 = (data: Uint8Array): string => createHash('md5').update(data).digest('hex');

/** A version's age starts again when it becomes noncurrent. Nothing else about it may change. */
export const ageless = (object: object | undefined): object | undefined => object && { ...object, age: undefined };

export class BucketRig {
  constructor(
    readonly pool: Pool,
    readonly store: ObjectStore,
    readonly bucket: Bucket,
  ) {}

  static async open(t: Test, settings: PoolSettings = {}): Promise<BucketRig> {
    const pool = await openPool(t, settings);
    const { objects } = pool.namespace;
    const bucket =
      objects.buckets.get('photos') ??
      (await objects.buckets.create({ name: 'photos', owner: 'main', creator: owner }));
    return new BucketRig(pool, objects, bucket);
  }

  async put(key: string, content: Uint8Array | string = key, options: Partial<PutOptions> = {}): Promise<string> {
    const data = Buffer.from(content);
    const draft = await this.store.draft(this.bucket, key, data.length);
    try {
      for (let at = 0; at < data.length; at += 10_000) await draft.write(data.subarray(at, at + 10_000));
      return (
        await this.store.put(this.bucket, key, draft, { owner, etag: md5(data), metadata: new Map(), ...options })
      ).etag;
    } finally {
      await draft.close();
    }
  }

  createUpload(key: string): Promise<MultipartUpload> {
    return this.store.uploads.create(this.bucket, {
      key,
      initiator: 'main',
      metadata: new Map(),
      checksumAlgorithm: '',
      checksumType: '',
    });
  }

  /** @param meanwhile runs while the part is arriving */
  async putPart(
    upload: MultipartUpload,
    number: number,
    data: Uint8Array,
    meanwhile?: () => Promise<unknown>,
  ): Promise<Part> {
    const draft = await this.store.draft(this.bucket, upload.key, data.length, undefined, {
      upload: upload.id,
      number,
    });
    try {
      await draft.write(data);
      await meanwhile?.();
      return await this.store.uploads.putPart(this.bucket, upload, draft, { number, etag: md5(data), checksum: '' });
    } finally {
      await draft.close();
    }
  }

  async get(key: string): Promise<Buffer | undefined> {
    const reader = await this.store.open(this.bucket, key);
    try {
      return reader && (await contentOfReader(reader));
    } finally {
      await reader?.close();
    }
  }

  /** Returns all pages of a listing as one sorted list. */
  async list(options: Partial<ObjectListOptions> = {}): Promise<string[]> {
    const found: string[] = [];
    for (let after: string | undefined = options.after ?? ''; after !== undefined;) {
      const page = await this.store.list(this.bucket, { prefix: '', delimiter: '', limit: 1000, ...options, after });
      const keys = page.objects.map(({ key }) => key);
      found.push(...(page.prefixes.length === 0 ? keys : [...keys, ...page.prefixes].sort(byBytes)));
      after = page.next;
    }
    return found;
  }

  /** Returns the inode at a path below the bucket's directory. */
  async ino(path: string): Promise<number | undefined> {
    let at: number | undefined = this.bucket.directory;
    for (const name of path.split('/')) at = at && (await this.pool.namespace.metadataStore.dirent(at, name))?.ino;
    return at;
  }

  async existing(path: string): Promise<number> {
    return must(await this.ino(path), path);
  }
}

export const byBytes = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b));

export async function contentOfReader(reader: ObjectReader, start = 0, end = reader.info.size): Promise<Buffer> {
  const pieces: Buffer[] = [];
  for await (const piece of reader.read(start, end)) pieces.push(Buffer.from(piece));
  return Buffer.concat(pieces);
}

/** Returns the reason of the `ObjectError` with which `call` fails. */
export function reasonOf(call: Promise<unknown>): Promise<unknown> {
  return call.then(
    () => 'none',
    (error: unknown) => (error instanceof ObjectError ? error.reason : error),
  );
}
