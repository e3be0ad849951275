/**
 * Provides an in-process S3 server with the store of a worker over an in-memory pool, with the bucket "photos", three
 * users and an SDK client for each.
 */
import {
  GetObjectCommand,
  S3,
  S3ServiceException,
  DeleteObjectCommand,
  type GetObjectCommandInput,
} from '@aws-sdk/client-s3';
import { seededRandom, systemClock, systemRandom } from '../../../../src/base/async/clock.js';
import { startS3Server } from '../../../../src/frontend/s3/server.js';
import type { Test } from '../../../engine/namespace/fixture.js';
import { MemoryStorage } from '../../../engine/namespace/memory-storage.js';
import { BucketRig, owner } from '../../../engine/objects/fixture.js';
import { LinkedStore } from '../../../support/simulated/linked-store.js';

export const Bucket = 'photos';

export const bytesOf = (count: number, seed = count): Buffer => Buffer.from(seededRandom(seed).bytes(count));

/** Returns the error code of a failed call, or its status if the response has no document. */
export function codeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'none',
    (error: unknown) => {
      if (!(error instanceof S3ServiceException)) throw error;
      return (error as { Code?: string }).Code ?? String(error.$metadata.httpStatusCode);
    },
  );
}

export interface RawRequest {
  readonly method: string;
  readonly path: string;
  readonly query?: Record<string, string | string[]>;
  readonly headers?: Record<string, string>;
}

export class ServedRig {
  private constructor(
    readonly objects: BucketRig,
    /** The owner of "photos". */
    readonly s3: S3,
    readonly other: S3,
    readonly admin: S3,
    readonly url: string,
  ) {}

  static async open(t: Test, region = 'us-east-1'): Promise<ServedRig> {
    // The pool must close last, whatever the order in which tap runs its teardowns.
    const closing: (() => Promise<void> | void)[] = [];
    t.teardown(async () => {
      for (const close of closing.reverse()) await close();
    });
    const objects = await BucketRig.open(
      { teardown: (close) => closing.push(close) },
      { storage: new MemoryStorage(1 << 20) },
    );
    const environment = {
      clock: systemClock,
      random: systemRandom,
      log: () => undefined,
      limits: { failures: 1_000_000 },
    };
    const link = new LinkedStore(objects.store, systemClock);
    closing.push(() => link.kill());
    const server = await startS3Server({
      store: link.remote,
      host: '127.0.0.1',
      port: 0,
      region,
      signatureV2: false,
      publicAcls: true,
      ...environment,
    });
    closing.push(() => server.close());
    const client = async (name: string): Promise<S3> => {
      const credentials = { accessKeyId: name.toUpperCase().padEnd(20, 'X'), secretAccessKey: `secret of ${name}` };
      const key = { id: credentials.accessKeyId, secret: credentials.secretAccessKey };
      await objects.store.accounts.addKey(
        { name, policies: [name === 'admin' ? 'admin' : 'own-buckets'], groups: [], disabled: false, ...owner },
        key,
      );
      const s3 = new S3({
        endpoint: server.url,
        region,
        credentials,
        forcePathStyle: true,
        maxAttempts: 1,
        defaultsMode: 'legacy',
      });
      closing.push(() => {
        s3.destroy();
      });
      return s3;
    };
    return new ServedRig(objects, await client('main'), await client('other'), await client('admin'), server.url);
  }

  async get(Key: string, options: Partial<GetObjectCommandInput> = {}): Promise<Buffer> {
    const { Body } = await this.s3.send(new GetObjectCommand({ Bucket, Key, ...options }));
    return Buffer.from((await Body?.transformToByteArray()) ?? []);
  }

  async text(Key: string, options: Partial<GetObjectCommandInput> = {}): Promise<string> {
    return (await this.get(Key, options)).toString();
  }

  /** Signs and sends a request that the SDK has no command for, and returns its error code. */
  raw({ method, path, query = {}, headers = {} }: RawRequest): Promise<string> {
    const command = new DeleteObjectCommand({ Bucket, Key: 'unused' });
    command.middlewareStack.add(
      (next) => (call) => {
        const request = call.request as { headers: Record<string, string> };
        Object.assign(request, {
          method,
          path,
          query,
          headers: { ...request.headers, 'content-length': '0', ...headers },
        });
        return next(call);
      },
      { step: 'build' },
    );
    return codeOf(this.s3.send(command));
  }
}
