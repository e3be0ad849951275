/** Runs `ostraka server` on the disks of a `TestPool`, on a machine that a test can replace. */
import { GetObjectCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { forgetJournals, pidsOf } from '../../support/janitor.js';
import { mainProgram, TestPool, until, type PoolOptions, type Teardown } from '../../support/pool.js';
import { kill, run, type RunResult } from '../../support/run.js';
import type { Credentials } from '../../support/s3-pool.js';

process.env.AWS_EC2_METADATA_DISABLED = 'true';
process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true';

export const ROOT = { accessKeyId: 'admin', secretAccessKey: 'dummy-password' };

export class TestServer {
  readonly env: NodeJS.ProcessEnv;
  stdout = '';
  stderr = '';
  endpoint = '';
  console = '';
  region = 'us-east-1';
  #child: ChildProcess | undefined;

  private constructor(readonly place: TestPool) {
    const root = { OSTRAKA_ROOT_USER: ROOT.accessKeyId, OSTRAKA_ROOT_PASSWORD: ROOT.secretAccessKey };
    this.env = {
      ...place.env,
      ...root,
      OSTRAKA_STATE_DIR: '',
      container: '',
      OSTRAKA_LISTEN: '127.0.0.1:0',
      OSTRAKA_CONSOLE: '127.0.0.1:0',
    };
  }

  static async create(t: Teardown, options: PoolOptions): Promise<TestServer> {
    const server = new TestServer(await TestPool.create(t, { ...options, raw: true }));
    t.teardown(() => server.replaceMachine());
    return server;
  }

  ostraka(words: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<RunResult> {
    return run(process.execPath, [mainProgram, ...words], { env: { ...this.env, ...env }, mayFail: true });
  }

  /** Returns what a command prints with --json. */
  async json<T = object>(...words: string[]): Promise<T> {
    const { stdout, stderr } = await this.ostraka([...words, '--json']);
    if (stdout === '') throw new Error(stderr);
    return JSON.parse(stdout) as T;
  }

  spawn(words: readonly string[] = this.place.disks, env: NodeJS.ProcessEnv = {}): void {
    // The server leads a process group, which a test may signal.
    const options = { env: { ...this.env, ...env }, detached: true };
    const child = spawn(process.execPath, [mainProgram, 'server', ...words], options);
    this.#child = child;
    this.stdout = '';
    this.stderr = '';
    child.stdout.setEncoding('utf8').on('data', (text: string) => (this.stdout += text));
    child.stderr.setEncoding('utf8').on('data', (text: string) => (this.stderr += text));
  }

  get pid(): number {
    return this.#child?.pid ?? NaN;
  }

  get hasExited(): boolean {
    return this.#child?.exitCode !== null || this.#child.signalCode !== null;
  }

  endInput(text: string): void {
    this.#child?.stdin?.end(text);
  }

  async start(words?: readonly string[], env?: NodeJS.ProcessEnv): Promise<void> {
    this.spawn(words, env);
    await until('the server has started', async () => /^Console: .*\n/m.test(this.stdout) || this.hasExited, 120_000);
    const [, endpoint, console] = /^S3: +(\S+)\nConsole: (\S+)/m.exec(this.stdout) ?? [];
    if (endpoint === undefined || console === undefined) throw new Error(this.stdout + this.stderr);
    this.endpoint = endpoint;
    this.console = console;
  }

  /** Resolves with the exit code. */
  async stop(): Promise<unknown> {
    if (this.hasExited) throw new Error(`the server has exited: ${this.stdout}${this.stderr}`);
    const ended = once(this.#child ?? process, 'close');
    this.#child?.kill('SIGTERM');
    return (await ended)[0];
  }

  /** Kills all processes at once, and removes everything but the disks. */
  async replaceMachine(): Promise<void> {
    const config = join(this.place.root, 'config');
    await until('all processes are gone', async () => {
      const pids = await pidsOf([config]);
      for (const signal of ['SIGSTOP', 'SIGKILL'] as const) {
        for (const pid of pids) kill(pid, signal);
      }
      return pids.length === 0;
    });
    await forgetJournals(config);
    for (const folder of [config, join(this.place.root, 'run')]) await rm(folder, { recursive: true, force: true });
  }

  async s3<T>(work: (client: S3Client) => Promise<T>, credentials: Credentials = ROOT): Promise<T> {
    const client = new S3Client({
      endpoint: this.endpoint,
      region: this.region,
      forcePathStyle: true,
      credentials: { ...credentials },
      maxAttempts: 1,
    });
    return work(client).finally(() => client.destroy());
  }

  put(Key: string, Body: string | Buffer, credentials?: Credentials): Promise<unknown> {
    return this.s3((client) => client.send(new PutObjectCommand({ Bucket: 'data', Key, Body })), credentials);
  }

  get(Key: string, credentials?: Credentials): Promise<string | undefined> {
    return this.s3(
      async (client) => (await client.send(new GetObjectCommand({ Bucket: 'data', Key }))).Body?.transformToString(),
      credentials,
    );
  }
}

/** Resolves with the session's role, or with the status of a refusal. `again` asks the same of that session later. */
export async function signIn(
  url: string,
  name: string,
  password: string,
): Promise<{ role: unknown; again: () => Promise<number> }> {
  const body = JSON.stringify({ access_key: name, secret_key: password });
  const answer = await fetch(`${url}/api/session`, {
    method: 'POST',
    body,
    headers: { 'content-type': 'application/json' },
  });
  const { role = answer.status, token = '' } = (await answer.json()) as { role?: string; token?: string };
  const headers = { cookie: answer.headers.get('set-cookie')?.split(';')[0] ?? '', 'x-console-token': token };
  return { role, again: async () => (await fetch(`${url}/api/session`, { headers })).status };
}
