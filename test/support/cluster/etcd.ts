/** Runs real members of etcd for a test, optionally with TLS, client certificates and a password. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdtemp, rename, rm, writeFile } from 'node:fs/promises';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type { EtcdSettings } from '../../../src/pool/config/etcd-settings.js';
import { withoutBrackets } from '../../../src/base/net/proxies.js';
import type { KeyValueStore } from '../../../src/cluster/api/key-value.js';
import { connectEtcd } from '../../../src/cluster/etcd/connect.js';
import { leaveNothing } from '../janitor.js';
import type { Teardown } from '../pool.js';
import { run } from '../run.js';
import { freePort } from '../ports.js';

const { PATH = '', XDG_CACHE_HOME: cache = '' } = process.env;
const folders = [...PATH.split(':'), join(cache || join(homedir(), '.cache'), 'ostraka', 'etcd', 'usr', 'bin')];
const program = (name: string): string | undefined =>
  folders.map((folder) => join(folder, name)).find((path) => existsSync(path));

const NEW_KEY = ['req', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes'];

/** Returns the reason to skip a test, or false if etcd is installed. */
export function lacksEtcd(): string | false {
  return program('etcd') === undefined && 'there is no etcd: run "npm run setup"';
}

export interface MemberPlace {
  /** The default is the loopback address. */
  readonly host?: string;
  /** The default ports are free ones. */
  readonly clientPort?: number;
  readonly peerPort?: number;
  /** The command that runs a program where the member lives, such as `ip netns exec NAME`. It must not fork. */
  readonly prefix?: readonly string[];
}

export interface TestEtcdOptions {
  /** The default is one member. */
  readonly members?: number | readonly MemberPlace[];
  /** Serves clients with TLS, and requires their certificates. */
  readonly tls?: boolean;
  /** Requires the password of a user who may use only the keys under /ostraka/. */
  readonly auth?: boolean;
  /** Further arguments for each member. */
  readonly flags?: readonly string[];
}

function freePorts(count: number): Promise<number[]> {
  return Promise.all(Array.from({ length: count }, freePort));
}

export class EtcdMember {
  #child: ChildProcess | undefined;
  /** The end of what the member has logged. */
  output = '';

  constructor(
    readonly name: string,
    readonly url: string,
    readonly peerUrl: string,
    readonly prefix: readonly string[],
    readonly dataFolder: string,
    private readonly flags: () => readonly string[],
  ) {}

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** Starts the process without waiting for it. Later flags override earlier ones. */
  start(...flags: readonly string[]): void {
    const commandLine = [
      ...this.prefix,
      program('etcd') ?? 'etcd',
      '--name',
      this.name,
      '--data-dir',
      this.dataFolder,
      '--logger',
      'zap',
      '--listen-client-urls',
      this.url,
      '--advertise-client-urls',
      this.url,
      '--log-level',
      'warn',
      '--listen-peer-urls',
      this.peerUrl,
      '--initial-advertise-peer-urls',
      this.peerUrl,
      ...this.flags(),
      ...flags,
    ];
    const [command = '', ...rest] = commandLine;
    // The janitor finds the process by the folder in its environment.
    const env = {
      PATH,
      OSTRAKA_TEST_FOLDER: this.dataFolder,
      ...(process.arch === 'arm64' && { ETCD_UNSUPPORTED_ARCH: 'arm64' }),
    };
    const child = spawn(command, rest, { env, stdio: ['ignore', 'ignore', 'pipe'] });
    child.stderr.on('data', (text: Buffer) => (this.output = (this.output + text.toString()).slice(-4000)));
    child.once('exit', () => (this.#child = this.#child === child ? undefined : this.#child));
    this.#child = child;
  }

  signal(signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.#child?.kill(signal);
  }

  async kill(): Promise<void> {
    const child = this.#child;
    if (child?.kill('SIGKILL') === true) await once(child, 'exit');
  }

  /** Kills the member and deletes its data. */
  async destroy(): Promise<void> {
    await this.kill();
    await rm(this.dataFolder, { recursive: true, force: true });
  }
}

export class TestEtcd {
  readonly members: EtcdMember[] = [];
  readonly #clients: KeyValueStore[] = [];
  #authenticated = false;
  #snapshots = 0;

  private constructor(
    readonly folder: string,
    private readonly options: TestEtcdOptions,
  ) {}

  /** Starts the members and waits until they serve. They are removed when the test ends. */
  static async start(t: Teardown, options: TestEtcdOptions = {}): Promise<TestEtcd> {
    const etcd = new TestEtcd(await mkdtemp(join(tmpdir(), 'ostraka-etcd-')), options);
    leaveNothing(etcd.folder);
    t.teardown(() => etcd.stop());
    const { members = 1 } = options;
    const places = typeof members === 'number' ? Array.from({ length: members }, (): MemberPlace => ({})) : members;
    if (options.tls === true) {
      await etcd.#makeCertificates(places.map(({ host = '127.0.0.1' }) => withoutBrackets(host)));
    }
    const ports = await freePorts(2 * places.length);
    for (const [
      index,
      { host = '127.0.0.1', clientPort = ports.pop(), peerPort = ports.pop(), prefix = [] },
    ] of places.entries()) {
      const url = `${options.tls === true ? 'https' : 'http'}://${host}:${String(clientPort)}`;
      const peerUrl = `http://${host}:${String(peerPort)}`;
      etcd.members.push(
        new EtcdMember(`m${index}`, url, peerUrl, prefix, etcd.#file(`m${index}`), () => etcd.#flags()),
      );
    }
    await etcd.#boot();
    return etcd;
  }

  get settings(): EtcdSettings {
    return {
      endpoints: this.members.map(({ url }) => url),
      ...(this.options.tls === true && {
        caFile: this.#file('ca.crt'),
        certFile: this.#file('own.crt'),
        keyFile: this.#file('own.key'),
      }),
      ...(this.options.auth === true && { user: 'ostraka', passwordFile: this.#file('password') }),
    };
  }

  /** The options of `ostraka cluster init` and `join` that lead to this etcd. */
  get arguments(): string[] {
    const { endpoints, caFile, certFile, keyFile, user, passwordFile } = this.settings;
    const flags = {
      '': endpoints.join(','),
      '-ca': caFile,
      '-cert': certFile,
      '-key': keyFile,
      '-user': user,
      '-password-file': passwordFile,
    };
    return Object.entries(flags).flatMap(([suffix, value]) => (value === undefined ? [] : [`--etcd${suffix}`, value]));
  }

  /** Returns a client, which is closed with this etcd. */
  async connect(clusterName: string, settings: Partial<EtcdSettings> = {}): Promise<KeyValueStore> {
    const client = await connectEtcd({ ...this.settings, ...settings }, clusterName);
    this.#clients.push(client);
    return client;
  }

  /** Runs etcdctl as the root user, next to a member and against it, and returns its output. */
  async etcdctl(args: readonly string[], member = this.members.find(({ pid }) => pid !== undefined)): Promise<string> {
    const { caFile, certFile = '', keyFile = '' } = this.settings;
    const commandLine = [
      ...(member?.prefix ?? []),
      program('etcdctl') ?? 'etcdctl',
      '--endpoints',
      member?.url ?? '',
      '--dial-timeout',
      '20s',
      '--command-timeout',
      '20s',
      ...(caFile === undefined ? [] : ['--cacert', caFile, '--cert', certFile, '--key', keyFile]),
      ...(this.#authenticated ? ['--user', 'root:root-password'] : []),
      ...args,
    ];
    const [command = '', ...rest] = commandLine;
    return (await run(command, rest)).stdout;
  }

  /** Waits until every running member serves. */
  async ready(): Promise<void> {
    for (const member of this.members.filter(({ pid }) => pid !== undefined)) {
      for (let round = 0; ; round++) {
        // etcdctl waits a whole second before it connects again, so it should not come before the member listens.
        await setTimeout(100);
        const failure = await this.etcdctl(['get', '/ostraka/'], member).then(() => undefined, String);
        if (failure === undefined) break;
        if (round === 5 || member.pid === undefined) {
          throw new Error(`etcd does not start: ${failure}\n${member.output}`);
        }
      }
    }
  }

  /** Replaces etcd with an empty one at the same addresses. */
  async wipe(): Promise<void> {
    await Promise.all(this.members.map((member) => member.destroy()));
    this.#authenticated = false;
    await this.#boot();
  }

  /** Saves a snapshot, and returns its path. */
  async snapshot(): Promise<string> {
    this.#snapshots++;
    const path = this.#file(`snapshot-${this.#snapshots}`);
    await this.etcdctl(['snapshot', 'save', path]);
    return path;
  }

  /** Replaces etcd's only member with one that is restored from a snapshot, as etcd's manual describes. */
  async restore(snapshot: string): Promise<void> {
    const [member] = this.members as [EtcdMember];
    const { name, peerUrl, dataFolder } = member;
    const place = ['--name', name, '--initial-cluster', `${name}=${peerUrl}`, '--initial-advertise-peer-urls', peerUrl];
    await run(program('etcdutl') ?? program('etcdctl') ?? '', [
      'snapshot',
      'restore',
      snapshot,
      '--data-dir',
      `${dataFolder}.new`,
      ...place,
    ]);
    await member.destroy();
    await rename(`${dataFolder}.new`, dataFolder);
    member.start();
    await this.ready();
  }

  /** Writes until etcd raises its NOSPACE alarm. It must have a small quota. */
  async fill(): Promise<void> {
    const kv = await this.connect('filler');
    for (let round = 0; !(await this.etcdctl(['alarm', 'list'])).includes('NOSPACE'); round++) {
      if (round === 100) throw new Error('etcd does not fill up');
      for (const key of 'abcd') await kv.transact([], [{ put: key, value: Buffer.alloc(700_000) }]).catch(String);
    }
  }

  /** Frees the space that `fill` has taken, and clears the alarm, with the commands of the manual. */
  async relieve(): Promise<void> {
    const { header } = JSON.parse(await this.etcdctl(['del', '--prefix', '/ostraka/filler/', '-w', 'json'])) as {
      header: { revision: number };
    };
    for (const command of [`compact ${header.revision} --physical`, 'defrag', 'alarm disarm']) {
      await this.etcdctl(command.split(' '));
    }
  }

  /** Writes a client certificate that is valid for this many days. With a negative number it has expired. */
  async issueCertificate(name: string, days: number): Promise<Pick<EtcdSettings, 'certFile' | 'keyFile'>> {
    const [keyFile, request, certFile] = ['key', 'csr', 'crt'].map((suffix) => this.#file(`${name}.${suffix}`)) as [
      string,
      string,
      string,
    ];
    await run('openssl', [...NEW_KEY, '-subj', `/CN=${name}`, '-keyout', keyFile, '-out', request]);
    const authority = ['-CA', this.#file('ca.crt'), '-CAkey', this.#file('ca.key')];
    await run('openssl', ['x509', '-req', '-in', request, ...authority, '-days', String(days), '-out', certFile]);
    return { certFile, keyFile };
  }

  async stop(): Promise<void> {
    for (const client of this.#clients) client.close();
    await Promise.all(this.members.map((member) => member.kill()));
    await rm(this.folder, { recursive: true, force: true });
  }

  async #boot(): Promise<void> {
    for (const member of this.members) member.start();
    await this.ready();
    if (this.options.auth !== true) return;
    await writeFile(this.#file('password'), 'etcd-password\n', { mode: 0o600 });
    for (const command of [
      'user add root:root-password',
      'user grant-role root root',
      'user add ostraka:etcd-password',
      'role add ostraka',
      'role grant-permission ostraka --prefix readwrite /ostraka/',
      'user grant-role ostraka ostraka',
      'auth enable',
    ]) {
      await this.etcdctl(command.split(' '));
    }
    this.#authenticated = true;
  }

  #file(name: string): string {
    return join(this.folder, name);
  }

  #flags(): string[] {
    const tls = [
      '--cert-file',
      this.#file('own.crt'),
      '--key-file',
      this.#file('own.key'),
      '--trusted-ca-file',
      this.#file('ca.crt'),
    ];
    return [
      '--initial-cluster',
      this.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(','),
      '--bcrypt-cost',
      '4',
      // A single member cannot lose an election, and starts sooner with a short timeout.
      ...(this.members.length === 1 ? ['--heartbeat-interval', '10', '--election-timeout', '100'] : []),
      ...(this.options.tls === true ? [...tls, '--client-cert-auth'] : []),
      ...(this.options.flags ?? []),
    ];
  }

  /** Makes an authority, and one certificate for both the members and the clients. */
  async #makeCertificates(hosts: readonly string[]): Promise<void> {
    const request = (name: string): string[] => [
      ...NEW_KEY,
      '-x509',
      '-days',
      '2',
      '-subj',
      `/CN=${name}`,
      '-keyout',
      this.#file(`${name}.key`),
      '-out',
      this.#file(`${name}.crt`),
    ];
    await run('openssl', request('ca'));
    await run('openssl', [
      ...request('own'),
      '-CA',
      this.#file('ca.crt'),
      '-CAkey',
      this.#file('ca.key'),
      '-addext',
      'basicConstraints=CA:FALSE',
      '-addext',
      `subjectAltName=${[...new Set(hosts)].map((host) => `IP:${host}`).join(',')}`,
    ]);
  }
}
