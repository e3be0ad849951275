/**
 * Describes the buckets of an S3 server with the AWS SDK, runs `ostraka migrate`, and disturbs its requests with a
 * proxy.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, request, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import * as s3 from '@aws-sdk/client-s3';
import type { Migration, MigrationProblem } from '../../../src/copies/migration/reports.js';
import type { Teardown, TestPool } from '../../support/pool.js';
import type { Credentials } from '../../support/s3-pool.js';

const absent = (error: unknown): undefined => {
  if ((error as s3.S3ServiceException).$metadata.httpStatusCode !== 404) throw error;
};

async function describeVersion(client: s3.S3Client, name: s3.GetObjectCommandInput, etag = ''): Promise<object> {
  const got = await client.send(new s3.GetObjectCommand({ ...name, ChecksumMode: 'ENABLED' }));
  const digest = async ({ Body }: s3.GetObjectCommandOutput): Promise<string> =>
    createHash('sha256')
      .update((await Body?.transformToByteArray()) ?? '')
      .digest('hex');
  const content = await digest(got);
  const parts: unknown[] = [];
  for (let PartNumber = 1; PartNumber <= Number(etag.split('-')[1]?.replace('"', '') ?? 0); PartNumber++) {
    const part = await client.send(new s3.GetObjectCommand({ ...name, PartNumber }));
    parts.push([part.ContentRange, part.PartsCount, await digest(part)]);
  }
  const { TagSet = [] } = got.TagCount === undefined ? {} : await client.send(new s3.GetObjectTaggingCommand(name));
  const { Metadata, ContentType, CacheControl, ContentEncoding, ContentDisposition, ChecksumCRC32, ChecksumCRC32C } =
    got;
  return {
    redirect: got.WebsiteRedirectLocation,
    content,
    parts,
    Metadata,
    ContentType,
    CacheControl,
    ContentEncoding,
    ContentDisposition,
    ChecksumCRC32,
    ChecksumCRC32C,
    tags: TagSet.map(({ Key, Value }) => `${Key}=${Value}`).sort(),
    lock: [got.ObjectLockMode, got.ObjectLockRetainUntilDate?.getTime(), got.ObjectLockLegalHoldStatus === 'ON'],
  };
}

/**
 * Returns each key's versions and delete markers, the newest first. A page of one entry shows the order that the SDK
 * would lose.
 */
export async function historiesOf(
  client: s3.S3Client,
  Bucket: string,
  skips = /^$/,
  MaxKeys = 1,
): Promise<Record<string, object[]>> {
  const histories: Record<string, object[]> = {};
  for (let next = {}, isTruncated = true; isTruncated;) {
    const page = await client.send(new s3.ListObjectVersionsCommand({ Bucket, MaxKeys, EncodingType: 'url', ...next }));
    const decode = (text = ''): string => decodeURIComponent(text.replaceAll('+', ' '));
    const entries: s3.ObjectVersion[] = [...(page.Versions ?? []), ...(page.DeleteMarkers ?? [])];
    for (const { Key: encoded, VersionId, ETag, Size, LastModified, IsLatest } of entries) {
      const Key = decode(encoded);
      if (skips.test(Key)) continue;
      const details = ETag === undefined ? {} : await describeVersion(client, { Bucket, Key, VersionId }, ETag);
      (histories[Key] ??= []).push({
        isNull: VersionId === 'null',
        ETag,
        Size,
        at: LastModified?.getTime(),
        IsLatest,
        ...details,
      });
    }
    isTruncated = page.IsTruncated === true;
    next = { KeyMarker: decode(page.NextKeyMarker), VersionIdMarker: page.NextVersionIdMarker };
  }
  return histories;
}

export async function settingsOf(client: s3.S3Client, Bucket: string): Promise<Record<string, unknown>> {
  const policy = (await client.send(new s3.GetBucketPolicyCommand({ Bucket })).catch(absent))?.Policy;
  return {
    versioning: (await client.send(new s3.GetBucketVersioningCommand({ Bucket }))).Status,
    lock: (await client.send(new s3.GetObjectLockConfigurationCommand({ Bucket })).catch(absent))
      ?.ObjectLockConfiguration,
    policy: policy && (JSON.parse(policy) as unknown),
    lifecycle: (await client.send(new s3.GetBucketLifecycleConfigurationCommand({ Bucket })).catch(absent))?.Rules,
    cors: (await client.send(new s3.GetBucketCorsCommand({ Bucket })).catch(absent))?.CORSRules,
    website: (await client.send(new s3.GetBucketWebsiteCommand({ Bucket })).catch(absent))?.IndexDocument,
    tags: (await client.send(new s3.GetBucketTaggingCommand({ Bucket })).catch(absent))?.TagSet,
  };
}

export const keysIn = (pool: TestPool, { accessKeyId, secretAccessKey }: Credentials): NodeJS.ProcessEnv => ({
  ...pool.env,
  AWS_ACCESS_KEY_ID: accessKeyId,
  AWS_SECRET_ACCESS_KEY: secretAccessKey,
});

export interface Outcome {
  readonly code: number | null;
  readonly buckets: Readonly<Record<string, Migration>>;
  /** Each is "BUCKET/KEY: REASON". */
  readonly problems: readonly string[];
  readonly refused: readonly { readonly bucket: string; readonly reason: string }[];
  readonly copied: number;
}

export async function migrate(
  pool: TestPool,
  from: string,
  keys: Credentials,
  ...more: readonly string[]
): Promise<Outcome> {
  const args = ['migrate', pool.name, '--from', from, '--watch', '--json', ...more];
  const { code, stdout, stderr } = await pool.ostraka(args, {
    env: keysIn(pool, keys),
    mayFail: true,
    limitMs: 400_000,
  });
  if (stdout === '') throw new Error(stderr);
  const { buckets, refused } = JSON.parse(stdout) as {
    buckets: (Migration & { problems: MigrationProblem[] })[];
    refused: Outcome['refused'];
  };
  return {
    code,
    refused,
    buckets: Object.fromEntries(buckets.map((each) => [each.bucket, each])),
    problems: buckets
      .flatMap(({ bucket, problems }) => problems.map(({ key, reason }) => `${bucket}/${key ?? ''}: ${reason}`))
      .sort(),
    copied: buckets.reduce((sum, each) => sum + each.copied_versions, 0),
  };
}

/**
 * `hold` sends half of the body and then nothing, `cut` then closes the connection, and a function changes the body in
 * place.
 */
export type Fault = 'hold' | 'cut' | ((body: Buffer) => unknown) | undefined;

export class FaultyProxy {
  endpoint = '';
  /** Is called when the answer to a request has begun. */
  fault: (request: IncomingMessage) => Fault | Promise<Fault> = () => undefined;
  /** These replace the headers of every answer. */
  headers: Readonly<Record<string, string>> = {};
  readonly requests: string[] = [];

  static async before(t: Teardown, target: string): Promise<FaultyProxy> {
    const proxy = new FaultyProxy();
    const server = createServer((incoming, outgoing) => {
      const { method, url: path, headers } = incoming;
      proxy.requests.push(`${method} ${path}`);
      const pass = async (answer: IncomingMessage): Promise<void> => {
        const body = Buffer.concat((await answer.toArray()) as Buffer[]);
        const fault = await proxy.fault(incoming);
        outgoing.writeHead(answer.statusCode ?? 500, { ...answer.headers, ...proxy.headers });
        if (typeof fault === 'function') fault(body);
        if (fault !== 'hold' && fault !== 'cut') outgoing.end(body);
        else outgoing.write(body.subarray(0, body.length >> 1), () => fault === 'cut' && outgoing.destroy());
      };
      request(target, { method, path, headers, agent: false }, (answer) => void pass(answer))
        .on('error', () => outgoing.destroy())
        .end();
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    t.teardown(() => server.close().closeAllConnections());
    proxy.endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    return proxy;
  }
}
