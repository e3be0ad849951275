/**
 * Starts the servers that the S3 benchmark compares. Each listens on 127.0.0.1, uses six directories, and survives the
 * loss of two.
 */
import { spawn } from 'node:child_process';
import { randomBytes, randomInt } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, open, readFile, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { mainProgram, TestPool, until, type PoolOptions, type Teardown } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';
import { lacksS3Program, s3Program } from '../../support/s3-programs.js';
import { programOf } from '../checkout.js';
import type { DiskCounts } from '../subjects/rotating.js';
import { BenchClient } from './client.js';
import { ProcessorMeter } from './usage.js';

export const BUCKET = 'bench';
const START_LIMIT_MS = 180_000;
const WARM_UP_OBJECTS = 64;
/** SeaweedFS also listens this far above each of its ports. */
const GRPC_OFFSET = 10_000;
const PORTS = 9;

export interface Running {
  readonly client: BenchClient;
  readonly meter: ProcessorMeter;
  /** What each of its rotating disks has done so far. */
  readonly diskCounts?: () => Promise<DiskCounts[]>;
}

interface Server {
  /** Returns why the server cannot run here, or false. */
  lacking(): string | false;
  start(t: Teardown, prepare?: PoolOptions['prepare']): Promise<Running>;
}

export const clientOf = ({ endpoint, credentials }: S3Pool): BenchClient =>
  new BenchClient(Number(new URL(endpoint).port), credentials);

async function isFree(port: number): Promise<boolean> {
  const server = createServer().listen(port, '127.0.0.1');
  const free = await once(server, 'listening').then(
    () => true,
    () => false,
  );
  if (free) await once(server.close(), 'close');
  return free;
}

/** Returns the first of several free ports. They lie below the range from which the kernel picks. */
async function freePorts(): Promise<number> {
  for (let attempt = 0; attempt < 20; attempt++) {
    const first = randomInt(20_000, 22_000);
    const ports = Array.from({ length: PORTS }, (_, i) => [first + i, first + i + GRPC_OFFSET]).flat();
    if ((await Promise.all(ports.map(isFree))).every(Boolean)) return first;
  }
  throw new Error('no free ports were found');
}

/**
 * A peer's directories and processes. The `TestPool` provides only the former, and cleans up if the benchmark is
 * killed.
 */
export class Peer {
  readonly credentials = { accessKeyId: 'benchmark', secretAccessKey: randomBytes(20).toString('hex') };

  private constructor(
    private readonly t: Teardown,
    readonly place: TestPool,
    readonly port: number,
  ) {}

  static async create(t: Teardown, prepare?: PoolOptions['prepare']): Promise<Peer> {
    return new Peer(t, await TestPool.create(t, { raw: true, prepare }), await freePorts());
  }

  async spawn(program: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<void> {
    const { root, env: poolEnv } = this.place;
    const log = await open(join(root, 'log'), 'a');
    const child = spawn(s3Program(program), args, {
      cwd: root,
      env: { PATH: process.env.PATH, HOME: root, OSTRAKA_RUN_DIR: poolEnv.OSTRAKA_RUN_DIR, ...env },
      stdio: ['ignore', log.fd, log.fd],
    });
    const ended = once(child, 'exit');
    this.t.teardown(async () => {
      child.kill('SIGKILL');
      await ended;
    });
    await log.close();
  }

  spawnMinio(directories: string, env: NodeJS.ProcessEnv = {}): Promise<void> {
    return this.spawn('minio', ['server', '--address', `127.0.0.1:${this.port}`, directories], {
      MINIO_UPDATE: 'off',
      MINIO_BROWSER: 'off',
      MINIO_CALLHOME_ENABLE: 'off',
      // This lets the directories share the root file system.
      MINIO_CI_CD: '1',
      MINIO_ROOT_USER: this.credentials.accessKeyId,
      MINIO_ROOT_PASSWORD: this.credentials.secretAccessKey,
      ...env,
    });
  }

  /** Waits until the server stores many objects at once. SeaweedFS creates volumes then, and may fail meanwhile. */
  async client(): Promise<BenchClient> {
    const client = new BenchClient(this.port, this.credentials);
    const samples = Array.from({ length: WARM_UP_OBJECTS }, (_, number) => ({
      key: `first-${number}`,
      number,
      bytes: 4096,
    }));
    const stores = async (): Promise<boolean> => {
      await client.createBucket(BUCKET).catch(() => undefined);
      const puts = samples.map((sample) => client.put(BUCKET, sample));
      // A late request of a failed attempt would restore an object after its deletion.
      await Promise.allSettled(puts);
      await Promise.all(puts);
      return true;
    };
    await until('the server stores objects', stores, START_LIMIT_MS).catch(async (error: unknown) => {
      throw new Error(`${String(error)}\n${(await readFile(join(this.place.root, 'log'), 'utf8')).slice(-2000)}`);
    });
    for (const sample of samples) await client.delete(BUCKET, sample);
    return client;
  }
}

const running = async (peer: Peer): Promise<Running> => ({
  client: await peer.client(),
  meter: new ProcessorMeter(peer.place.root),
});

const ostraka = (program: string): Server => ({
  lacking: () => false,
  async start(t, prepare) {
    const s3 = await S3Pool.create(t, { mounted: false, program, prepare });
    const client = clientOf(s3);
    await client.createBucket(BUCKET);
    return { client, meter: new ProcessorMeter(s3.pool.root, await s3.pool.pid()) };
  },
});

const minio: Server = {
  lacking: () => lacksS3Program('minio'),
  async start(t, prepare) {
    const peer = await Peer.create(t, prepare);
    await peer.spawnMinio(join(peer.place.root, 'disk{0...5}'), { MINIO_STORAGE_CLASS_STANDARD: 'EC:2' });
    return running(peer);
  },
};

const seaweedfs: Server = {
  lacking: () => lacksS3Program('weed'),
  async start(t, prepare) {
    const peer = await Peer.create(t, prepare);
    const { port, place, credentials } = peer;
    const at = (name: string): string => join(place.root, name);
    const keys = [{ accessKey: credentials.accessKeyId, secretKey: credentials.secretAccessKey }];
    const identities = [{ name: 'bench', credentials: keys, actions: ['Admin', 'Read', 'Write', 'List'] }];
    await writeFile(at('s3.json'), JSON.stringify({ identities }), { mode: 0o600 });
    await writeFile(at('master.toml'), '[master.volume_growth]\ncopy_3 = 2\n');
    await mkdir(at('meta'));
    const loopback = ['-ip=127.0.0.1', '-ip.bind=127.0.0.1'];
    await peer.spawn('weed', [
      'server',
      ...loopback,
      '-volume=false',
      `-dir=${at('meta')}`,
      '-master.telemetry=false',
      '-master.peers=none',
      `-master.port=${port + 1}`,
      '-master.volumeSizeLimitMB=1024',
      '-master.defaultReplication=002',
      '-filer',
      `-filer.port=${port + 2}`,
      `-filer.localSocket=${at('filer.sock')}`,
      '-s3',
      `-s3.port=${port}`,
      '-s3.port.iceberg=0',
      `-s3.config=${at('s3.json')}`,
      `-s3.localSocket=${at('s3.sock')}`,
    ]);
    for (const [i, disk] of place.disks.entries()) {
      await peer.spawn('weed', [
        'volume',
        ...loopback,
        `-port=${port + 3 + i}`,
        `-master=127.0.0.1:${port + 1}`,
        `-dir=${disk}`,
        '-max=200',
      ]);
    }
    return running(peer);
  },
};

const servers: ReadonlyMap<string, Server> = new Map(
  Object.entries({ ostraka: ostraka(mainProgram), minio, seaweedfs }),
);
export const SERVER_NAMES = [...servers.keys()];

/** The name `ostraka@DIRECTORY` stands for another checkout, which must be built. */
export function serverNamed(name: string): Server | undefined {
  const checkout = /^ostraka@(.+)/.exec(name)?.[1];
  return checkout === undefined ? servers.get(name) : ostraka(programOf(checkout));
}
