/**
 * A `TestPool` whose daemon serves S3 on a free port of the loopback address, with an admin's key and a client of the
 * AWS SDK.
 */
import { S3Client, type S3ClientConfig } from '@aws-sdk/client-s3';
import type { StatusReport } from '../../src/admin/monitoring/api/status-report.js';
import { TestPool, type PoolOptions, type Teardown } from './pool.js';
import type { NewKeyReport } from '../../src/admin/accounts/reports.js';

process.env.AWS_EC2_METADATA_DISABLED = 'true';
process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true';

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
}

export interface S3PoolOptions extends PoolOptions {
  /** Whether the pool is mounted (the default) or only served. */
  readonly mounted?: boolean;
  /** Extra arguments for `ostraka s3 enable`. */
  readonly s3Arguments?: readonly string[];
}

export class S3Pool {
  /** Each new daemon has another port. `start` and `findEndpoint` update this, and all clients follow it. */
  endpoint = '';
  /** The key of the admin "admin". */
  credentials: Credentials = { accessKeyId: '', secretAccessKey: '' };
  /** The admin's client. It makes one attempt for each request. */
  readonly client: S3Client;
  readonly #clients: S3Client[] = [];

  private constructor(
    readonly pool: TestPool,
    readonly mounted: boolean,
  ) {
    this.client = this.clientFor(() => Promise.resolve({ ...this.credentials }));
  }

  /** Wraps a pool that the test sets up itself. */
  static around(t: Teardown, pool: TestPool, mounted: boolean): S3Pool {
    const s3 = new S3Pool(pool, mounted);
    t.teardown(() => {
      for (const client of s3.#clients) client.destroy();
    });
    return s3;
  }

  static async create(t: Teardown, options: S3PoolOptions = {}): Promise<S3Pool> {
    const pool = await TestPool.create(t, options);
    const s3 = S3Pool.around(t, pool, options.mounted ?? true);
    await pool.ostraka(['s3', 'enable', pool.name, '--listen', '127.0.0.1:0', ...(options.s3Arguments ?? [])]);
    await s3.start();
    s3.credentials = await s3.createKey('admin', '--admin');
    return s3;
  }

  /** Mounts or serves the pool. `pool.unmount()` stops it in both cases. */
  async start(): Promise<void> {
    await (this.mounted ? this.pool.mount() : this.pool.ostraka(['serve', this.pool.name]));
    await this.findEndpoint();
  }

  async status(): Promise<StatusReport> {
    return (await this.pool.json(['status', this.pool.name])) as StatusReport;
  }

  /** Asks the daemon for its endpoint, and throws if it serves none. */
  async findEndpoint(): Promise<string> {
    const { s3, state } = await this.status();
    if (typeof s3?.endpoint !== 'string') throw new Error(`S3 is not served: ${s3?.error ?? state}`);
    this.endpoint = s3.endpoint;
    return this.endpoint;
  }

  /** @param more extra arguments for `ostraka key create` */
  async createKey(user: string, ...more: readonly string[]): Promise<Credentials> {
    const key = (await this.pool.json(['key', 'create', this.pool.name, user, ...more])) as NewKeyReport;
    return { accessKeyId: key.access_key, secretAccessKey: key.secret_key };
  }

  clientFor(credentials: Credentials | (() => Promise<Credentials>), config: S3ClientConfig = {}): S3Client {
    const client = new S3Client({
      endpoint: () => Promise.resolve({ url: new URL(this.endpoint) }),
      region: 'us-east-1',
      forcePathStyle: true,
      maxAttempts: 1,
      // The other modes give up on a connection after a few seconds, which a loaded machine can exceed.
      defaultsMode: 'legacy',
      credentials,
      ...config,
    });
    this.#clients.push(client);
    return client;
  }
}
