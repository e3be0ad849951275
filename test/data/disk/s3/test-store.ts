/** Runs an S3 store for a test, either an Ostraka pool or MinIO, with one bucket and a key in a profile of its own. */
import { spawn } from 'node:child_process';
import { appendFile, mkdir, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CreateBucketCommand, paginateListObjectsV2, S3Client } from '@aws-sdk/client-s3';
import { forgetJournals, leaveNothing, pidsOf } from '../../../support/janitor.js';
import { mainProgram, until, type Teardown } from '../../../support/pool.js';
import { kill, run } from '../../../support/run.js';
import { s3Program } from '../../../support/s3-programs.js';
import type { NewKeyReport } from '../../../../src/admin/accounts/reports.js';
import { freePort } from '../../../support/ports.js';

export const BUCKET = 'shards';

// Only the file of these stores may supply credentials, here and in the commands that the test starts.
for (const name of Object.keys(process.env)) {
  if (name.startsWith('AWS_')) Reflect.deleteProperty(process.env, name);
}
const keys = await mkdtemp(join(tmpdir(), 'ostraka-aws-'));
leaveNothing(keys);
export const credentialsFile = join(keys, 'credentials');
Object.assign(process.env, {
  AWS_SHARED_CREDENTIALS_FILE: credentialsFile,
  AWS_CONFIG_FILE: join(keys, 'config'),
  AWS_EC2_METADATA_DISABLED: 'true',
});

export type StoreKind = 'ostraka' | 'minio';

export interface StoreOptions {
  readonly kind?: StoreKind;
  /** The default is a free port of the loopback address. */
  readonly listen?: string;
  /** The command that runs a program where the store lives. It must not fork. */
  readonly prefix?: readonly string[];
  /** Further arguments for `ostraka s3 enable`. */
  readonly s3Arguments?: readonly string[];
}

/**
 * Kills the processes that have the folder in their environment, including those that others start again.
 * @param forGood also deletes their journals in shared memory
 */
export async function killAllIn(folder: string, forGood = true): Promise<void> {
  const gone = async (): Promise<boolean> => {
    const pids = await pidsOf([folder]);
    for (const pid of pids) kill(pid, 'SIGKILL');
    return pids.length === 0;
  };
  await until(`the processes of ${folder} end`, gone, 60_000, 20);
  if (forGood) await forgetJournals(join(folder, 'config'));
}

/** Returns the environment of an `ostraka` command that keeps everything in the folder. */
export function environmentIn(folder: string): NodeJS.ProcessEnv {
  const [config, state, runs] = ['config', 'state', 'run'].map((name) => join(folder, name));
  const own = { OSTRAKA_CONFIG_DIR: config, OSTRAKA_STATE_DIR: state, OSTRAKA_RUN_DIR: runs };
  return { ...process.env, ...own, NODE_OPTIONS: '', COLUMNS: '300', NO_COLOR: '1' };
}

let created = 0;

export class TestStore {
  readonly profile = `store${++created}`;
  readonly endpoint: string;
  credentials = { accessKeyId: 'minio-user', secretAccessKey: 'minio-password' };

  private constructor(
    readonly folder: string,
    private readonly listen: string,
    private readonly options: StoreOptions,
  ) {
    this.endpoint = `${options.s3Arguments?.includes('--cert') === true ? 'https' : 'http'}://${listen}`;
  }

  static async create(t: Teardown, options: StoreOptions = {}): Promise<TestStore> {
    const folder = await mkdtemp(join(tmpdir(), 'ostraka-store-'));
    leaveNothing(folder);
    const store = new TestStore(folder, options.listen ?? `127.0.0.1:${await freePort()}`, options);
    t.teardown(() => store.destroy());
    await mkdir(join(folder, 'disk'));
    await (options.kind === 'minio' ? store.#createMinio() : store.#createOstraka());
    const { accessKeyId, secretAccessKey } = store.credentials;
    await appendFile(
      credentialsFile,
      `[${store.profile}]\naws_access_key_id=${accessKeyId}\naws_secret_access_key=${secretAccessKey}\n`,
    );
    return store;
  }

  /** Returns the address of a prefix, in normal form. */
  address(prefix: string, endpoint = this.endpoint): string {
    return `s3://${BUCKET}/${prefix}?endpoint=${endpoint}&profile=${this.profile}`;
  }

  /** Runs `use` with a client of the AWS SDK, which shows the store without the code under test. */
  async withClient<T>(use: (client: S3Client) => Promise<T>): Promise<T> {
    process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true';
    const { endpoint, credentials } = this;
    const client = new S3Client({
      endpoint,
      credentials: { ...credentials },
      region: 'us-east-1',
      forcePathStyle: true,
      defaultsMode: 'legacy',
    });
    return use(client).finally(() => {
      client.destroy();
    });
  }

  /** Returns the size of each object under a prefix. */
  objects(prefix = ''): Promise<Map<string, number>> {
    return this.withClient(async (client) => {
      const found = new Map<string, number>();
      for await (const { Contents = [] } of paginateListObjectsV2({ client }, { Bucket: BUCKET, Prefix: prefix })) {
        for (const { Key = '', Size = 0 } of Contents) found.set(Key, Size);
      }
      return found;
    });
  }

  /** Starts the store again after `kill`. */
  async start(): Promise<void> {
    if (this.options.kind !== 'minio') {
      await this.#ostraka('serve', 'store');
      return;
    }
    const commandLine = [...(this.options.prefix ?? []), s3Program('minio'), 'server', join(this.folder, 'disk')];
    const [command = '', ...rest] = commandLine;
    const env = {
      PATH: process.env.PATH,
      HOME: this.folder,
      MINIO_ROOT_USER: this.credentials.accessKeyId,
      MINIO_ROOT_PASSWORD: this.credentials.secretAccessKey,
      MINIO_UPDATE: 'off',
      MINIO_BROWSER: 'off',
      MINIO_CALLHOME_ENABLE: 'off',
      MINIO_CI_CD: '1',
    };
    spawn(command, [...rest, '--address', this.listen, '--quiet'], { env, stdio: 'ignore' }).unref();
    await until('MinIO serves', async () => (await fetch(`${this.endpoint}/minio/health/cluster`)).ok, 120_000);
  }

  kill(): Promise<void> {
    return killAllIn(this.folder);
  }

  /** Kills the store and deletes its data. */
  async destroy(): Promise<void> {
    await this.kill();
    await rm(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }

  log(): Promise<string> {
    return readFile(join(this.folder, 'state', 'store.log'), 'utf8').catch(() => '');
  }

  async #ostraka(...args: readonly string[]): Promise<string> {
    const commandLine = [...(this.options.prefix ?? []), process.execPath, mainProgram, ...args];
    const [command = '', ...rest] = commandLine;
    return (await run(command, rest, { env: environmentIn(this.folder) })).stdout;
  }

  async #createOstraka(): Promise<void> {
    await this.#ostraka('init', 'store', '--disk', join(this.folder, 'disk'));
    await this.#ostraka('s3', 'enable', 'store', '--listen', this.listen, ...(this.options.s3Arguments ?? []));
    await this.start();
    const key = JSON.parse(await this.#ostraka('key', 'create', 'store', 'admin', '--admin', '--json')) as NewKeyReport;
    this.credentials = { accessKeyId: key.access_key, secretAccessKey: key.secret_key };
    await this.#ostraka('bucket', 'create', 'store', BUCKET, '--owner', 'admin');
  }

  async #createMinio(): Promise<void> {
    await this.start();
    await this.withClient((client) => client.send(new CreateBucketCommand({ Bucket: BUCKET })));
  }
}
