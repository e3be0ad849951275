/** A mounted pool with its servers, clients and surroundings. Actions prepare and observe it through its socket. */
import { chmod, mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { basename } from 'node:path';
import type { RequestFields } from '../../../src/admin/api/operation.js';
import { operations, type AnswerOf, type InputOf, type Verb } from '../../../src/admin/operations.js';
import { ControlClient } from '../../../src/admin/socket/control-client.js';
import { scopeNames } from '../../../src/admin/tokens/scope.js';
import { must } from '../../../src/base/assert.js';
import { resolveUserFolders, ownUid, poolPaths, type Folders } from '../../../src/pool/config/folders.js';
import { readDefinition, type PoolDefinition } from '../../../src/pool/config/pool-definition.js';
import { certificate } from '../../base/net/rig.js';
import { expect } from '../../simulation/violation.js';
import { forgetJournals, pidsOf } from '../../support/janitor.js';
import { TestPool, until } from '../../support/pool.js';
import { freePort } from '../../support/ports.js';
import { run, type RunResult } from '../../support/run.js';
import { claim, eventually, HANG_MS } from '../claims.js';
import { words } from '../words.js';
import { Dice } from '../dice.js';
import { Clients } from './clients.js';
import { Disks, PARITY } from './disks.js';
import { claimTree, Documents, PRIVATE_FILE } from './documents.js';
import { FAR_KEY, FarServer } from './far-server.js';
import { isServed, send, sendS3, type Address, type Key, type Reply, type Request, type S3Request } from './http.js';
import type { Machine } from './machine.js';
import { Readers } from './readers.js';
import { Webhooks } from './webhooks.js';

export type ServerName = 's3' | 'console' | 'website';

export const ADMIN: Key = { id: 'admin-key', secret: 'admin-secret' };
/** An object that only a policy makes readable. */
export const SECRET_OBJECT = 'vault/secret';
/** Readers without access are refused all the time, and need not be slowed down for it. */
export const FAILURES_A_SECOND = 4000;

interface Start {
  readonly seed: number;
  readonly isEncrypted: boolean;
}

type CleanUp = () => Promise<void> | void;

export class World implements Machine {
  readonly folders: Folders;
  /** A directory at the start of the PATH. */
  readonly programs: string;
  readonly clients: Clients;
  readonly documents: Documents;
  readonly disks = new Disks(this);
  readonly readers = new Readers();
  readonly webhooks = new Webhooks();
  /** It allows everything through `--endpoint`. */
  token = '';
  tls = { cert: '', key: '' };
  #ca = '';
  #socket: Promise<ControlClient | undefined> | undefined;
  #far: FarServer | undefined;
  #names = 0;
  #hasKeeperRestarted = false;
  readonly #cleanUps: CleanUp[] = [];
  readonly #lasting = new Map<(world: World) => unknown, unknown>();

  private constructor(
    readonly pool: TestPool,
    readonly program: string,
    private readonly seed: number,
    readonly log: (line: string) => void,
  ) {
    this.folders = resolveUserFolders(pool.env, ownUid());
    this.programs = pool.scratch('bin');
    this.clients = new Clients(this, new Dice(`clients ${seed}`));
    this.documents = new Documents(pool.at('docs'));
    Object.assign(pool.env, {
      PATH: `${this.programs}:${pool.env.PATH}`,
      NODE_OPTIONS: '',
      NODE_EXTRA_CA_CERTS: undefined,
      AWS_EC2_METADATA_DISABLED: 'true',
      AWS_ACCESS_KEY_ID: FAR_KEY.id,
      AWS_SECRET_ACCESS_KEY: FAR_KEY.secret,
      AWS_SESSION_TOKEN: undefined,
      AWS_PROFILE: undefined,
      AWS_CONFIG_FILE: '/dev/null',
      AWS_SHARED_CREDENTIALS_FILE: pool.scratch('credentials'),
    });
  }

  static async create({ seed, isEncrypted }: Start, program: string, log: (line: string) => void): Promise<World> {
    const options = { name: 'tank', program, encrypt: isEncrypted, initArguments: words`--code 2+${PARITY}` };
    const pool = await TestPool.create({ teardown: () => undefined }, options);
    return new World(pool, program, seed, log);
  }

  async setUp(): Promise<void> {
    const { pool, call } = this;
    const dice = new Dice(`world ${this.seed}`);
    await chmod(pool.root, 0o711);
    await mkdir(pool.scratch());
    const profile = `[default]\naws_access_key_id=${FAR_KEY.id}\naws_secret_access_key=${FAR_KEY.secret}\n`;
    await writeFile(pool.scratch('credentials'), profile, { mode: 0o600 });
    const { file, keyFile, cert } = await certificate(pool.scratch(), 'server');
    this.tls = { cert: file, key: keyFile };
    this.#ca = cert;
    await this.webhooks.start(this);
    await this.start();

    const listening = async () => ({ host: '127.0.0.1', port: await freePort() });
    const s3 = { region: 'us-east-1', signatureV2: false, limits: { failures: FAILURES_A_SECOND } };
    await call('s3', { settings: { ...(await listening()), ...s3 } });
    await call('website', { settings: await listening() });
    await call('console', { settings: await listening() });
    await call('key-create', { user: 'admin', admin: true, accessKey: ADMIN.id, secretKey: ADMIN.secret });
    const named = [...scopeNames(operations)].flatMap(([name, byPattern]) => (byPattern ? [] : name));
    this.token = (await call('token-create', { name: 'operator', scope: ['*', ...named] })).token;
    await call('bucket-create', { name: 'vault' });
    await this.put(SECRET_OBJECT, dice.secret());
    await this.clients.setUp();
    await this.documents.setUp(dice);

    this.readers.forbid('a client without a key', () => this.canGet(undefined, SECRET_OBJECT));
    this.readers.forbid('another user of the mount', () => this.#strangerFinds(basename(PRIVATE_FILE)));
    claim('another user finds the public files', await this.#strangerFinds('first'));
  }

  teardown(cleanUp: CleanUp): void {
    this.#cleanUps.push(cleanUp);
  }

  async destroy(): Promise<void> {
    await this.pool.destroy();
    for (const cleanUp of this.#cleanUps) await cleanUp();
  }

  /** Returns a name that nothing has had yet. */
  fresh(kind: string): string {
    this.#names++;
    return `${kind}${this.#names}`;
  }

  /** Returns a new path outside the pool. */
  scratch(kind: string): string {
    return this.pool.scratch(this.fresh(kind));
  }

  /** Writes a new file outside the pool, and returns its path. */
  async save(content: string | Buffer): Promise<string> {
    const path = this.scratch('file');
    await writeFile(path, content, { mode: 0o600 });
    return path;
  }

  /** Keeps what a family of actions remembers from step to step. `create` runs once in a history. */
  lasting<T>(create: (world: World) => T): T {
    if (!this.#lasting.has(create)) this.#lasting.set(create, create(this));
    return this.#lasting.get(create) as T;
  }

  async far(): Promise<FarServer> {
    this.#far ??= await FarServer.create(this);
    return this.#far;
  }

  definition(): Promise<PoolDefinition> {
    return readDefinition(this.folders, this.pool.name);
  }

  /** Runs a command that is not the one under test. */
  ostraka(args: readonly string[]): Promise<RunResult> {
    return this.pool.ostraka(args, { limitMs: HANG_MS });
  }

  /** Runs an operation with all its steps. */
  readonly call = async <V extends Verb>(verb: V, fields: InputOf<V>): Promise<AnswerOf<V>> => {
    this.#socket ??= ControlClient.connect(poolPaths(this.folders, this.pool.name).socket);
    const socket = await this.#socket;
    expect(socket?.isOpen === true, 'progress', 'the daemon is gone');
    const { operation, request } = operations.parse({ verb, ...(fields as RequestFields) });
    const { steps } = operation;
    let total = await socket.forward(request);
    let next = steps?.next(total, request);
    while (steps !== undefined && next !== undefined) {
      const answer = await socket.forward({ ...next, verb: steps.verb });
      total = steps.join(total, answer);
      next = steps.next(answer, request);
    }
    return total as AnswerOf<V>;
  };

  async awaitJob(kind: string): Promise<AnswerOf<'job'>['job']> {
    const ask = async () => (await this.call('job', { kind, action: 'status' })).job;
    await eventually(`${kind} ends`, async () => !['waiting', 'running'].includes((await ask()).state));
    return ask();
  }

  async tryJob(kind: string, options: InputOf<'job'>['options'] = {}): Promise<AnswerOf<'job'>['job']> {
    await this.awaitJob(kind);
    await this.call('job', { kind, action: 'start', options });
    return this.awaitJob(kind);
  }

  async runJob(kind: string, options: InputOf<'job'>['options'] = {}): Promise<void> {
    const { state, message } = await this.tryJob(kind, options);
    claim(`the end of ${kind} (${message})`, state, 'done');
    if (kind === 'scrub') this.disks.rotten = undefined;
  }

  /** The daemon may still work for a command that has died. */
  async awaitTransfers(): Promise<void> {
    await eventually('no backup runs', async () => {
      const { backups } = await this.call('backup-list', {});
      return backups.every(({ running }) => running === null);
    });
  }

  /** Waits for the next daemon if one is on its way, and otherwise mounts the pool. */
  async start(): Promise<void> {
    let hasDaemon = false;
    const isSettled = async (): Promise<boolean> => {
      await this.#disconnect();
      const status = await this.call('status', {}).catch(() => undefined);
      hasDaemon = status?.state === 'mounted' && status.s3?.endpoint !== null && status.console?.url !== null;
      // A daemon that a command has started stays for as long as it has a connection.
      await this.#disconnect();
      return hasDaemon || (await this.#hasNoProcess());
    };
    await until('the daemon serves, or is gone', isSettled, HANG_MS, 300);
    if (hasDaemon) return;
    await this.ostraka(words`mount tank ${this.pool.mountpoint} -o allow_other`);
    this.#hasKeeperRestarted = false;
  }

  async stop(): Promise<void> {
    await this.call('stop', {});
    await this.#disconnect();
    await until('the daemon exits', () => this.#hasNoProcess(), HANG_MS);
  }

  /** After an unmount, the disks alone must hold everything. */
  async loseMemory(): Promise<void> {
    await forgetJournals(this.folders.config);
    await rm(poolPaths(this.folders, this.pool.name).working, { recursive: true, force: true });
  }

  /** Kills the daemon and its keeper, which ends the mount and empties all caches. */
  async crash(): Promise<void> {
    await this.pool.kill9();
  }

  /** The keeper replaces the first daemon at once. It would wait before the next, so it is killed with that one. */
  async killDaemon(): Promise<void> {
    if (this.#hasKeeperRestarted) return this.crash();
    this.#hasKeeperRestarted = true;
    await this.pool.killPid(await this.pool.pid());
  }

  async addressOf(server: ServerName): Promise<Address> {
    const definition = await this.definition();
    const { port, tls } = must(definition[server], `${server} is enabled`);
    return { port, ca: tls && this.#ca, region: definition.s3?.region };
  }

  async askConsole(path: string, request: Request): Promise<Reply> {
    const headers = { 'content-type': 'application/json', ...request.headers, connection: 'close' };
    return send(await this.addressOf('console'), path, { ...request, headers });
  }

  async s3(key: Key | undefined, name: string, request?: S3Request): Promise<Reply> {
    return sendS3(await this.addressOf('s3'), key, name, request);
  }

  async canGet(key: Key | undefined, name: string, request?: S3Request): Promise<boolean> {
    return isServed(await this.s3(key, name, request));
  }

  async get(name: string, request?: S3Request): Promise<Buffer> {
    const { status, body } = await this.s3(ADMIN, name, request);
    expect(status === 200, 'bytes', () => `GET ${name} has failed: ${String(body)}`);
    return body;
  }

  /** Returns the id of the new version. */
  async put(name: string, content: Buffer | string, key = ADMIN): Promise<string> {
    const { status, headers, body } = await this.s3(key, name, { method: 'PUT', body: content });
    expect(status === 200, 'progress', () => `PUT ${name} has failed: ${String(body)}`);
    return String(headers['x-amz-version-id']);
  }

  async verifyFiles(): Promise<void> {
    await this.clients.verify();
    await claimTree(this.documents.root, this.documents.state);
  }

  /** Ends a history. */
  async verifyPool(): Promise<void> {
    await this.readers.verifyAll();
    await this.runJob('scrub');
    await this.disks.awaitRedundancy();
    await this.ostraka(words`check tank --data`);
    const log = await readFile(poolPaths(this.folders, this.pool.name).log, 'utf8');
    const [bug] = /.*internal error.*/.exec(log) ?? [];
    expect(bug === undefined, 'I8 loud', `the daemon has logged: ${bug}`);
  }

  async #disconnect(): Promise<void> {
    const socket = await this.#socket?.catch(() => undefined);
    socket?.close();
    this.#socket = undefined;
  }

  async #hasNoProcess(): Promise<boolean> {
    const pids = await pidsOf([this.folders.run]);
    return pids.length === 0;
  }

  /** Returns whether a user without any rights can read a file of this name, wherever it was copied to. */
  async #strangerFinds(name: string): Promise<boolean> {
    const search = words`find ${this.pool.mountpoint} -name bucket* -prune -o -name ${name} -readable -print`;
    const asStranger = words`--reuid 4242 --regid 4242 --clear-groups ${search}`;
    const { stdout } = await run('setpriv', asStranger, { cwd: '/', mayFail: true, limitMs: HANG_MS });
    return stdout !== '';
  }
}
