/**
 * Runs the image with all that a strict host takes away: no capabilities, no writable root, no /tmp, no /dev/fuse and
 * 64 MB of shared memory. A container is killed under load, and the next one gets nothing of it but the volumes.
 */
import { createHash, randomBytes } from 'node:crypto';
import { copyFile, mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import { GetObjectCommand, PutObjectCommand, DeleteObjectCommand, S3Client } from '@aws-sdk/client-s3';
import t from 'tap';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { lacksSshd, TestSshd } from '../../copies/backup/ssh/sshd.js';
import { TestPool, until, type Teardown } from '../../support/pool.js';
import type { RunResult } from '../../support/run.js';
import type { Credentials } from '../../support/s3-pool.js';
import { ADDED_BYTES_MAX, Engine, IMAGE, lacksEngine } from './engine.js';
import { freePort } from '../../support/ports.js';

process.env.AWS_EC2_METADATA_DISABLED = 'true';
process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true';

const ROOT = { accessKeyId: 'admin', secretAccessKey: 'a password for tests' };
const STRICT = [
  '--read-only',
  '--read-only-tmpfs=false',
  '--cap-drop=all',
  '--security-opt=no-new-privileges',
  '--shm-size=64m',
];
const LIMIT_MS = 180_000;
/** Objects of these sizes lie in the index, in one blob and in several. */
const SIZES = [100, 5000, 300_000, 70, 2000, 9_000_000, 40_000];

const md5 = (data: Uint8Array): string => createHash('md5').update(data).digest('hex');

/** A series of containers on the same volumes. Each has its own name and hostname. */
class Server {
  region = 'us-east-1';
  #count = 0;
  #port = 0;
  readonly #clients: S3Client[] = [];

  constructor(
    t: Teardown,
    private readonly engine: Engine,
    private readonly label: string,
    /** The volume or host directory for each directory of the server. */
    readonly volumes: Readonly<Record<string, string>>,
    private readonly options: readonly string[] = [],
  ) {
    t.teardown(async () => {
      for (const client of this.#clients) client.destroy();
      await this.remove();
    });
  }

  get name(): string {
    return `${this.label}-${this.#count}`;
  }

  /** @param forgotten the directories that get no volume */
  async run(forgotten: readonly string[] = [], strict = STRICT): Promise<void> {
    this.#count++;
    this.#port = await freePort();
    const env = {
      OSTRAKA_ROOT_USER: ROOT.accessKeyId,
      OSTRAKA_ROOT_PASSWORD: ROOT.secretAccessKey,
      OSTRAKA_LISTEN: `127.0.0.1:${this.#port}`,
      OSTRAKA_CONSOLE: '127.0.0.1:0',
    };
    await this.engine.podman([
      'run',
      '-d',
      '--pull=never',
      '--network=host',
      '--passwd=false',
      `--name=${this.name}`,
      `--hostname=${this.name}`,
      ...strict,
      ...this.options,
      ...Object.entries(env).map(([name, value]) => `--env=${name}=${value}`),
      ...Object.entries(this.volumes).flatMap(([at, from]) =>
        forgotten.includes(at) ? [] : [`--volume=${from}:${at}`],
      ),
      IMAGE,
      'server',
      ...Object.keys(this.volumes),
      '--bucket',
      'load',
    ]);
  }

  async start(forgotten: readonly string[] = [], strict = STRICT): Promise<void> {
    await this.run(forgotten, strict);
    const isOver = async (): Promise<boolean> =>
      /^S3: /m.test(await this.log()) || (await this.state('Running')) === 'false';
    await until('the server has started', isOver, LIMIT_MS);
    if ((await this.state('Running')) === 'false') throw new Error(`the server has exited:\n${await this.log()}`);
  }

  async state(field: string): Promise<string> {
    return (await this.engine.podman(['inspect', `--format={{.State.${field}}}`, this.name])).stdout.trim();
  }

  async log(): Promise<string> {
    const { stdout, stderr } = await this.engine.podman(['logs', this.name]);
    return stdout + stderr;
  }

  async exitCode(): Promise<number> {
    return Number((await this.engine.podman(['wait', this.name], { limitMs: LIMIT_MS })).stdout);
  }

  /** Signals the first process, removes the container once it has ended, and returns its exit code. */
  async end(signal: 'TERM' | 'KILL'): Promise<number> {
    await this.engine.podman(['kill', `--signal=${signal}`, this.name]);
    const code = await this.exitCode();
    await this.remove();
    return code;
  }

  async remove(): Promise<void> {
    await this.engine.podman(['rm', '--force', '--ignore', '--time=0', this.name]);
  }

  exec(...command: readonly string[]): Promise<RunResult> {
    return this.engine.podman(['exec', this.name, ...command]);
  }

  async status(): Promise<StatusReport> {
    const { stdout } = await this.engine.podman(['exec', this.name, 'ostraka', 'status', 'main', '--json'], {
      mayFail: true,
    });
    return JSON.parse(stdout) as StatusReport;
  }

  async isHealthy(): Promise<boolean> {
    return (await this.engine.podman(['healthcheck', 'run', this.name], { mayFail: true })).code === 0;
  }

  client(credentials: Credentials = ROOT): S3Client {
    const endpoint = `http://127.0.0.1:${this.#port}`;
    const client = new S3Client({
      endpoint,
      region: this.region,
      forcePathStyle: true,
      maxAttempts: 1,
      defaultsMode: 'legacy',
      credentials,
    });
    this.#clients.push(client);
    return client;
  }
}

/** The MD5 of each acknowledged object, or "NoSuchKey" once its deletion was acknowledged. */
type Acknowledged = Map<string, string>;

/** Writes and deletes through eight connections, and kills the container while they go on. */
async function killUnderLoad(server: Server, acknowledged: Acknowledged): Promise<number> {
  const client = server.client();
  const enough = acknowledged.size + 150;
  let next = 0;
  let killed: Promise<number> | undefined;
  const write = async (): Promise<void> => {
    while (next < 100_000) {
      const at = next++;
      const Bucket = 'load';
      const Key = `${server.name}/${at}`;
      const Body = randomBytes(SIZES[at % SIZES.length] ?? 0);
      await client.send(new PutObjectCommand({ Bucket, Key, Body }));
      if (at % 10 === 9) await client.send(new DeleteObjectCommand({ Bucket, Key }));
      acknowledged.set(Key, at % 10 === 9 ? 'NoSuchKey' : md5(Body));
      if (acknowledged.size >= enough) killed ??= server.end('KILL');
    }
  };
  const writeUntilKilled = (): Promise<void> =>
    write().catch((error: unknown) => {
      if (killed === undefined) throw error;
    });
  await Promise.all(Array.from({ length: 8 }, writeUntilKilled));
  return killed ?? -1;
}

/** Returns the keys whose content is not what was acknowledged. */
async function differences(client: S3Client, acknowledged: Acknowledged): Promise<string[]> {
  const wrong: string[] = [];
  for (const [Key, wanted] of acknowledged) {
    const found = await client.send(new GetObjectCommand({ Bucket: 'load', Key })).then(
      async ({ Body }) => md5((await Body?.transformToByteArray()) ?? new Uint8Array()),
      (error: unknown) => (error as Error).name,
    );
    if (found !== wanted) wrong.push(`${Key}: ${found}`);
  }
  return wrong;
}

/**
 * Changes a user, a setting of the pool, a receiver of alerts and an option of S3, which the server stores in different
 * places.
 */
async function administer(server: Server): Promise<Credentials> {
  const key = JSON.parse(
    (await server.exec('ostraka', 'key', 'create', 'main', 'alice', '--admin', '--json')).stdout,
  ) as NewKeyReport;
  await server.exec('ostraka', 'settings', 'main', 'compression=zstd:2');
  await server.exec('ostraka', 'alert', 'add', 'main', '--command', '/usr/bin/true');
  server.region = 'eu-north-1';
  const listen = new URL((await server.status()).s3?.endpoint ?? '').host;
  await server.exec('ostraka', 's3', 'enable', 'main', '--listen', listen, '--region', server.region);
  return { accessKeyId: key.access_key, secretAccessKey: key.secret_key };
}

type Checks = Pick<typeof t, 'same' | 'match'>;

async function hasEverything(t: Checks, server: Server, alice: Credentials, acknowledged: Acknowledged): Promise<void> {
  t.same(
    await differences(server.client(alice), acknowledged),
    [],
    `alice finds all ${acknowledged.size} keys as they were acknowledged`,
  );
  t.match((await server.exec('ostraka', 'settings', 'main', 'compression')).stdout, /zstd:2/, 'the setting');
  t.match((await server.exec('ostraka', 'alert', 'list', 'main')).stdout, '/usr/bin/true', 'the receiver');
  t.match((await server.status()).s3, { region: 'eu-north-1' }, 'the region');
}

const named = (label: string, count: number): Record<string, string> =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`/data${at + 1}`, `${label}${at + 1}`]));

t.test('the image', { skip: await lacksEngine() }, async (t) => {
  const engine = await Engine.create(t);
  await engine.buildFromCheckout();

  await t.test('has what a server needs, and little else', async (t) => {
    const addedBytes = await engine.addedBytes();
    t.ok(addedBytes < ADDED_BYTES_MAX, `it adds ${(addedBytes / 1e6).toFixed(1)} MB to its base`);
    const script =
      'id -u; for name in cc gcc g++ make python3 npm; do command -v $name; done; grep -c BEGIN /etc/ssl/certs/ca-certificates.crt';
    const { stdout } = await engine.podman([
      'run',
      '--rm',
      '--pull=never',
      '--network=none',
      '--entrypoint=sh',
      IMAGE,
      '-c',
      script,
    ]);
    t.match(stdout, /^1000\n\d{3}\n$/, 'a user other than root, no compiler, and certificate authorities');
    const loadAll = 'for (const file of process.argv.slice(1)) Object.values(require(file)).forEach((load) => load())';
    const load = `cd /usr/lib/ostraka/current && ./node -e '${loadAll}' ./dist/bundle/*.cjs`;
    const loaded = engine.podman([
      'run',
      '--rm',
      '--pull=never',
      '--network=none',
      '--entrypoint=sh',
      IMAGE,
      '-c',
      load,
    ]);
    await t.resolves(loaded, 'the libraries that are loaded only on demand are complete');
  });

  await mkdir(engine.at('single'), { mode: 0o700 });
  await engine.shell('chown 1000:1000 "$1"', [engine.at('single')]);
  for (const [what, label, volumes, options] of [
    ['one directory of the host', 'single', { '/data': engine.at('single') }, []],
    ['four named volumes, and a uid without a name', 'four', named('four', 4), ['--user=54321:54321']],
    ['six named volumes, and root without capabilities', 'six', named('six', 6), ['--user=0']],
  ] as const) {
    await t.test(`a killed container is replaced: ${what}`, async (t) => {
      const server = new Server(t, engine, label, volumes, options);
      const acknowledged = new Map<string, string>();
      await server.start();
      const { pool_id } = await server.status();
      const alice = await administer(server);
      for (let round = 0; round < 2; round++) {
        t.equal(await killUnderLoad(server, acknowledged), 137);
        await server.start();
        await hasEverything(t, server, alice, acknowledged);
      }
      await until('the pool is healthy', async () => (await server.status()).health === 'good', LIMIT_MS);
      t.match(await server.status(), { pool_id });
      t.equal(await server.end('TERM'), 0, 'SIGTERM stops it cleanly');
    });
  }

  await t.test('three volumes', async (t) => {
    const server = new Server(t, engine, 'three', named('three', 3));
    const acknowledged = new Map<string, string>();
    await server.start();
    const { pool_id } = await server.status();
    const alice = await administer(server);
    const limits =
      'grep -h CapEff /proc/1/status; cat /proc/1/comm; df --output=size /dev/shm; ls /dev/fuse; touch /tmp/a /run/a /data4/a';
    const { stdout } = await server.exec('sh', '-c', `exec 2>&1; ${limits}; true`);
    t.match(
      stdout,
      /^CapEff:\t0+\n(node|MainThread|ostraka).*\n.*\n *65536\n.*No such file.*\n(.*Read-only file system\n){3}$/,
      'the limits hold',
    );

    await t.test('the health check follows the daemon', async (t) => {
      t.ok(await server.isHealthy());
      const { daemon_pid } = await server.status();
      await server.exec('sh', '-c', `kill -STOP ${daemon_pid ?? ''}`);
      t.notOk(await server.isHealthy(), 'a daemon that hangs');
      await server.exec('sh', '-c', `kill -KILL ${daemon_pid ?? ''}`);
      await until('another daemon serves', () => server.isHealthy(), LIMIT_MS);
      await server.exec('ostraka', 'restart', 'main');
      await until('the restarted daemon serves', () => server.isHealthy(), LIMIT_MS);
      const zombies = async (): Promise<string> =>
        (await server.exec('sh', '-c', 'grep -l "^State:.Z" /proc/*/status; true')).stdout;
      await t.resolves(until('no zombie is left', async () => (await zombies()) === ''));
    });
    await t.test('a second container cannot take the volumes', async (t) => {
      const second = new Server(t, engine, 'second', server.volumes);
      await second.run();
      t.not(await second.exitCode(), 0);
      t.match(await second.log(), /in use|locked|another process/);
    });
    await killUnderLoad(server, acknowledged);

    for (const [directory, strict] of [
      ['/data1', STRICT],
      ['/data3', []],
    ] as const) {
      await t.test(
        `${directory} is forgotten, with a ${strict.length > 0 ? 'read-only' : 'writable'} root`,
        async (t) => {
          await server.start([directory], [...strict]);
          const { disks, ...status } = await server.status();
          t.match(status, { pool_id, health: 'degraded' });
          t.same(
            disks.filter(({ state }) => state !== 'online').map(({ path }) => path),
            [directory],
          );
          t.ok(await server.isHealthy(), 'the container serves');
          t.equal((await server.exec('ls', '-A', directory)).stdout, '', 'nothing is written in place of the volume');
          await hasEverything(t, server, alice, acknowledged);
          await killUnderLoad(server, acknowledged);
          await server.start();
          await hasEverything(t, server, alice, acknowledged);
          await until('the disk has caught up', async () => (await server.status()).health === 'good', LIMIT_MS);
          t.equal(await server.end('TERM'), 0);
        },
      );
    }

    await t.test('all are forgotten', async (t) => {
      for (const strict of [STRICT, []]) {
        await server.run(Object.keys(server.volumes), strict);
        t.not(await server.exitCode(), 0);
        t.match(await server.log(), /no volume/);
        t.notMatch((await engine.podman(['diff', server.name])).stdout, '/data', 'nothing is written in their place');
        await server.remove();
      }
    });
  });

  await t.test('SIGHUP makes the first process reload', async (t) => {
    const folder = engine.at('config');
    await mkdir(folder, { mode: 0o755 });
    await writeFile(`${folder}/ostraka.yaml`, 'buckets: { first: {} }', { mode: 0o644 });
    const options = [`--volume=${folder}:/config:ro`, '--env=OSTRAKA_CONFIG=/config/ostraka.yaml'];
    const server = new Server(t, engine, 'reload', named('reload', 1), options);
    await server.start();
    await writeFile(`${folder}/ostraka.yaml`, 'buckets: { first: {}, second: {} }');
    await engine.podman(['kill', '--signal=HUP', server.name]);
    await until('it has reloaded', async () => (await server.log()).includes('The reload is complete'), LIMIT_MS);
    t.match((await server.exec('ostraka', 'bucket', 'list', 'main')).stdout, /^second /m);
    t.equal(await server.end('TERM'), 0);
  });

  for (const uid of [1000, 54321]) {
    await t.test(`uid ${uid} backs up over ssh`, { skip: lacksSshd }, async (t) => {
      const vault = await TestPool.create(t, { name: 'tank', disks: 3 });
      const sshd = await TestSshd.start(t, vault.env);
      const folder = engine.at(`ssh${uid}`);
      await mkdir(folder, { mode: 0o700 });
      await copyFile(`${sshd.folder}/user`, `${folder}/id_ed25519`);
      await copyFile(`${sshd.folder}/known_hosts`, `${folder}/known_hosts`);
      await writeFile(`${folder}/config`, `Host vault\nHostName 127.0.0.1\nPort ${sshd.port}\nUser root\n`);
      await engine.shell('chown -R "$1" "$2"', [String(uid), folder]);
      const options = [`--user=${uid}:${uid}`, `--volume=${folder}:/ssh:ro,z`];
      const server = new Server(t, engine, `ssh${uid}`, named(`ssh${uid}-`, 1), options);
      await server.start();
      await server.client().send(new PutObjectCommand({ Bucket: 'load', Key: 'bill', Body: 'paid' }));
      await server.exec('ostraka', 'backup', 'add', 'main', 'vault', '--to', 'ssh://vault/tank/main');
      await server.exec('ostraka', 'backup', 'run', 'main', 'vault');
      t.equal(await server.end('TERM'), 0);
      await vault.mount();
      t.equal(await readFile(vault.at('main', 'load', 'bill'), 'utf8'), 'paid');
      await vault.unmount();
    });
  }

  await t.test('one volume is forgotten at the first start', async (t) => {
    const volumes = { '/data1': engine.at('first'), '/data2': 'forgotten' };
    await engine.shell('install -d -o 1000 "$1"', [engine.at('first')]);
    const server = new Server(t, engine, 'first', volumes);
    await server.run(['/data2'], []);
    t.not(await server.exitCode(), 0);
    t.match(await server.log(), /\/data2.*no volume|no volume.*\/data2/s);
    t.same(await readdir(engine.at('first')), []);
  });
});
