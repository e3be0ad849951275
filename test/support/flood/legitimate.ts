/**
 * The work that must succeed during a flood: an SDK client without retries, and a program on the mount. Each reads what
 * the other wrote.
 */
import { randomBytes } from 'node:crypto';
import { open, readFile, readdir, rename, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import * as sdk from '@aws-sdk/client-s3';
import type { S3Pool } from '../s3-pool.js';

const Bucket = 'flood';

/** `client` keeps its connections, and `new connection` opens one for each request. */
export const ACTORS = ['client', 'new connection', 'mount'] as const;
export type Actor = (typeof ACTORS)[number];
export type Timings = Record<Actor, number[]>;

export const noTimings = (): Timings => ({ client: [], 'new connection': [], mount: [] });

function compare(what: string, found: Uint8Array | undefined, expected: Buffer): void {
  if (found === undefined || !expected.equals(found)) throw new Error(`${what} has the wrong content`);
}

export class Legitimate {
  #rounds = 0;

  private constructor(
    private readonly folder: string,
    private readonly kept: sdk.S3Client,
    private readonly fresh: sdk.S3Client,
  ) {}

  /** @param ca the server's certificate, if it has one */
  static async create(s3: S3Pool, ca?: Buffer): Promise<Legitimate> {
    const client = (keepAlive: boolean): sdk.S3Client =>
      s3.clientFor(s3.credentials, { requestHandler: { httpAgent: { keepAlive }, httpsAgent: { keepAlive, ca } } });
    const legitimate = new Legitimate(join(s3.pool.mountpoint, Bucket), client(true), client(false));
    await legitimate.kept.send(new sdk.CreateBucketCommand({ Bucket }));
    return legitimate;
  }

  /**
   * Adds the duration of each operation to `timings`, in milliseconds. It rejects if one fails or gives a wrong result.
   */
  async round(timings: Timings, bytes = 4096): Promise<void> {
    const timed = async <T>(actor: Actor, operation: () => Promise<T>): Promise<T> => {
      const startMs = performance.now();
      const result = await operation();
      timings[actor].push(performance.now() - startMs);
      return result;
    };
    const download = async (client: sdk.S3Client, Key: string): Promise<Uint8Array | undefined> =>
      (await client.send(new sdk.GetObjectCommand({ Bucket, Key }))).Body?.transformToByteArray();
    this.#rounds++;
    const Prefix = `${this.#rounds}-`;
    const object = `${Prefix}object`;
    const draft = `${Prefix}draft`;
    const file = `${Prefix}file`;
    const uploaded = randomBytes(bytes);
    const written = randomBytes(bytes);
    const path = (name: string): string => join(this.folder, name);

    await timed('client', () => this.kept.send(new sdk.PutObjectCommand({ Bucket, Key: object, Body: uploaded })));
    compare(object, await timed('mount', () => readFile(path(object))), uploaded);
    compare(object, await timed('new connection', () => download(this.fresh, object)), uploaded);
    await timed('mount', async () => {
      const handle = await open(path(draft), 'wx');
      await handle
        .writeFile(written)
        .then(() => handle.sync())
        .finally(() => handle.close());
    });
    await timed('mount', () => rename(path(draft), path(file)));
    compare(file, await timed('client', () => download(this.kept, file)), written);
    const { Contents = [] } = await timed('client', () =>
      this.kept.send(new sdk.ListObjectsV2Command({ Bucket, Prefix })),
    );
    if (Contents.map(({ Key }) => Key).join() !== [file, object].join()) {
      throw new Error(`the listing of ${Prefix} is wrong`);
    }
    await timed('client', () => this.kept.send(new sdk.DeleteObjectCommand({ Bucket, Key: file })));
    await timed('mount', () => unlink(path(object)));
    if ((await timed('mount', () => readdir(this.folder))).some((name) => name.startsWith(Prefix))) {
      throw new Error(`${Prefix} is left`);
    }
  }
}
