/** Sets up S3 for the demo pool: a server on the loopback address, a bucket, and a new key at each start. */
import { isDeepStrictEqual } from 'node:util';
import type { NewKeyReport } from '../../admin/accounts/reports.js';
import type { BucketReport } from '../../admin/buckets/reports.js';
import { refuseMountedPool, requestStatus } from '../../admin/client/pool-status.js';
import { allPages } from '../../admin/paging.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import { isErrno } from '../../base/errors.js';
import { ownUid, type Folders } from '../../config/folders.js';
import { readDefinition, storeS3Settings } from '../../config/pool-definition.js';
import { DEFAULT_REGION, type S3Settings } from '../../config/s3-settings.js';
import type { S3Report } from '../../monitoring/api/server-report.js';

const USER = 'demo';
const BUCKET = 'demo';

export interface DemoS3 {
  readonly server: S3Report;
  readonly key: NewKeyReport;
  readonly bucket: BucketReport;
}

const demoSettings = (port: number): S3Settings => ({ host: '127.0.0.1', port, region: DEFAULT_REGION, signatureV2: false });

/** Forgets the port of the last demo, which may be taken by now. Settings that the user chose are kept. */
export async function forgetDemoPort(folders: Folders, pool: string, port: number): Promise<void> {
  const definition = await readDefinition(folders, pool);
  await refuseMountedPool(folders, definition);
  if ([port, 0].some((each) => isDeepStrictEqual(definition.s3, demoSettings(each)))) await storeS3Settings(folders, pool, undefined);
}

/** Starts a server on `port` or, if that is taken, on a port that the kernel chooses. */
export function onFreePort<T>(port: number, enable: (port: number) => Promise<T>): Promise<T> {
  return enable(port).catch((error: unknown) => {
    if (!isErrno(error, 'EADDRINUSE')) throw error;
    return enable(0);
  });
}

/** @param port is replaced by a free port if it is taken */
export async function startDemoS3(client: ControlClient, port: number): Promise<DemoS3> {
  const enable = async (at: number): Promise<S3Report> => (await client.request({ verb: 's3', settings: demoSettings(at) })) as S3Report;
  const server = (await requestStatus(client)).s3 ?? (await onFreePort(port, enable));
  // The secret of an earlier key cannot be shown again.
  for (const { user, access_key: id } of await allPages(client, 'key-list'))
    if (user === USER) await client.request({ verb: 'key-delete', id });
  const key = (await client.request({
    verb: 'key-create',
    user: USER,
    admin: true,
    uid: ownUid(),
    gid: process.getegid?.(),
  })) as NewKeyReport;
  const bucket =
    (await allPages(client, 'bucket-list')).find((each) => each.bucket === BUCKET) ??
    ((await client.request({ verb: 'bucket-create', name: BUCKET, owner: USER })) as BucketReport);
  return { server, key, bucket };
}
