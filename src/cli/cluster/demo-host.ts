/**
 * One of the three hosts that the cluster demo runs on this machine: a member of etcd, a store and a node. The store and the node have
 * directories of their own, and are set up with the ordinary commands.
 */
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { appendFile, mkdir, open, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { NewKeyReport } from '../../admin/accounts/reports.js';
import { asOperatingError, crashOnBug, ignoreFailure, OperatingError } from '../../base/errors.js';
import { shellWord } from '../../base/printable.js';
import { exists } from '../../config/folders.js';
import { ownCommand } from '../mounting/install-helper.js';

export const DEMO_CLUSTER = 'demo';
const STORE = 'store';
const STORE_BUCKET = 'shards';

/** A host's port for a service is the demo's first port plus this offset plus the host's number. */
const PORT_OFFSETS = { s3: 0, console: 10, peers: 20, store: 30, etcd: 40, etcdPeers: 50 } as const;
export const PORT_SPAN = 60;

type Role = 'node' | 'store';

export class DemoHost {
  readonly name: string;
  readonly #root: string;
  readonly #folder: string;
  readonly #firstPort: number;
  #etcd: ChildProcess | undefined;

  /** @param number from 1 to 9 */
  constructor(root: string, number: number, firstPort: number) {
    this.name = `host${number}`;
    this.#root = root;
    this.#folder = join(root, this.name);
    this.#firstPort = firstPort + number;
  }

  get ports(): number[] {
    return Object.values(PORT_OFFSETS).map((offset) => this.#firstPort + offset);
  }

  address(service: keyof typeof PORT_OFFSETS): string {
    return `127.0.0.1:${this.#firstPort + PORT_OFFSETS[service]}`;
  }

  get storeAddress(): string {
    return `s3://${STORE_BUCKET}/${DEMO_CLUSTER}?endpoint=http://${this.address('store')}&profile=${this.name}`;
  }

  /** The script that runs `ostraka` as on this host's node, or on its store. */
  command(role: Role): string {
    return join(this.#folder, role, 'ostraka');
  }

  async writeCommands(): Promise<void> {
    for (const role of ['node', 'store'] as const) {
      const folder = join(this.#folder, role);
      const variables = {
        OSTRAKA_CONFIG_DIR: join(folder, 'config'),
        OSTRAKA_STATE_DIR: join(folder, 'state'),
        OSTRAKA_RUN_DIR: join(folder, 'run'),
        AWS_SHARED_CREDENTIALS_FILE: join(this.#root, 'credentials'),
        AWS_EC2_METADATA_DISABLED: 'true',
      };
      const exports = Object.entries(variables).map(([name, value]) => `export ${name}=${shellWord(value)}\n`);
      await mkdir(folder, { recursive: true, mode: 0o700 });
      await writeFile(this.command(role), `#!/bin/sh\n${exports.join('')}exec ${ownCommand().map(shellWord).join(' ')} "$@"\n`, {
        mode: 0o700,
      });
    }
  }

  /** Runs a command, and returns its JSON output. @throws OperatingError with the command's message */
  async run<Result>(role: Role, ...words: readonly string[]): Promise<Result> {
    try {
      return JSON.parse((await promisify(execFile)('sh', [this.command(role), ...words, '--json'])).stdout) as Result;
    } catch (thrown) {
      crashOnBug(thrown);
      const { stderr = '' } = thrown as { stderr?: string };
      const cause = stderr.trim().replace(/\s*\n\s*/g, '; ') || asOperatingError(thrown).message;
      throw new OperatingError('ECANCELED', `"ostraka ${words.slice(0, 2).join(' ')}" failed on ${this.name}: ${cause}`);
    }
  }

  hasPool(role: Role): Promise<boolean> {
    return exists(join(this.#folder, role, 'config', `${role === 'node' ? DEMO_CLUSTER : STORE}.json`));
  }

  async startEtcd(program: string, hosts: readonly DemoHost[]): Promise<void> {
    const [client, peer] = [`http://${this.address('etcd')}`, `http://${this.address('etcdPeers')}`];
    const flags = {
      name: this.name,
      'data-dir': join(this.#folder, 'etcd'),
      'listen-client-urls': client,
      'advertise-client-urls': client,
      'listen-peer-urls': peer,
      'initial-advertise-peer-urls': peer,
      'initial-cluster': hosts.map((host) => `${host.name}=http://${host.address('etcdPeers')}`).join(','),
    };
    const log = await open(join(this.#folder, 'etcd.log'), 'w');
    try {
      // In a session of its own, etcd does not receive Ctrl-C, and outlives the nodes.
      const words = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
      this.#etcd = spawn(program, words, { detached: true, stdio: ['ignore', log.fd, log.fd] });
      await once(this.#etcd, 'spawn');
    } catch (error) {
      throw asOperatingError(error, { path: program, hint: 'The demo needs etcd 3.4 or newer. "npm run demo:cluster" provides it.' });
    } finally {
      await log.close();
    }
  }

  /** Creates the store at the first start, and serves it. */
  async startStore(): Promise<void> {
    const [disk, done] = [join(this.#folder, 'store', 'disk'), join(this.#folder, 'store', 'created')];
    if (!(await this.hasPool('store'))) {
      await mkdir(disk, { recursive: true });
      await this.run('store', 'init', STORE, '--disk', disk);
    }
    const isNew = !(await exists(done));
    if (isNew) await this.run('store', 's3', 'enable', STORE, '--listen', this.address('store'));
    await this.run('store', 'serve', STORE);
    if (!isNew) return;
    const key = await this.run<NewKeyReport>('store', 'key', 'create', STORE, DEMO_CLUSTER, '--admin');
    await this.ensureBucket('store', STORE_BUCKET);
    const profile = `[${this.name}]\naws_access_key_id = ${key.access_key}\naws_secret_access_key = ${key.secret_key}\n`;
    await appendFile(join(this.#root, 'credentials'), profile, { mode: 0o600 });
    await writeFile(done, '');
  }

  async ensureBucket(role: Role, bucket: string): Promise<void> {
    const pool = role === 'node' ? DEMO_CLUSTER : STORE;
    const buckets = await this.run<{ bucket: string }[]>(role, 'bucket', 'list', pool);
    if (!buckets.some((each) => each.bucket === bucket)) await this.run(role, 'bucket', 'create', pool, bucket);
  }

  /** Stops the node or the store, if it runs. */
  async stop(role: Role): Promise<void> {
    if (await this.hasPool(role)) await this.run(role, 'stop', role === 'node' ? DEMO_CLUSTER : STORE).catch(ignoreFailure);
  }

  async stopEtcd(): Promise<void> {
    const etcd = this.#etcd;
    if (etcd?.pid === undefined || etcd.exitCode !== null || etcd.signalCode !== null) return;
    // After SIGTERM a leader would try for seconds to hand over to members that are stopping too. All that etcd acknowledged is durable.
    etcd.kill('SIGKILL');
    await once(etcd, 'exit');
  }
}
