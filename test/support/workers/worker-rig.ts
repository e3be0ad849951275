/** Reaches the single S3 workers of a real daemon, through connections whose worker is known. */
import { readdir, readFile, readlink } from 'node:fs/promises';
import { Agent } from 'node:http';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { GetObjectCommand, ListBucketsCommand, PutObjectCommand, type S3Client } from '@aws-sdk/client-s3';
import { ControlClient } from '../../../src/admin/socket/control-client.js';
import type { S3Report } from '../../../src/admin/monitoring/api/server-report.js';
import { until } from '../pool.js';
import type { Credentials, S3Pool } from '../s3-pool.js';

export const Bucket = 'photos';
export const TWO_WORKERS = { disks: 3, s3Arguments: ['--workers', '2'] } as const;
/** Nearly every connection goes to the worker with the fewest. */
const ATTEMPTS_MAX = 100;
/** The SDK would print a warning for each upload that is cut off. */
const SILENT = { debug: () => undefined, info: () => undefined, warn: () => undefined, error: () => undefined };

/** Returns `ok`, or the code of the S3 error or of the broken connection. */
export function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'ok',
    (error: unknown) => (error as { code?: string }).code ?? (error as Error).name,
  );
}

/** Returns what the descriptors of a process refer to. */
export async function openFiles(pid: number): Promise<string[]> {
  const names = await readdir(`/proc/${pid}/fd`);
  return Promise.all(names.map((name) => readlink(`/proc/${pid}/fd/${name}`).catch(() => '')));
}

export async function hasEnded(pid: number): Promise<boolean> {
  return /^$|^State:\s+Z/m.test(
    await readFile(`/proc/${pid}/status`, 'utf8').then(
      (text) => text.trim(),
      () => '',
    ),
  );
}

/** Asks the daemon directly, which is much cheaper than `ostraka status`. */
async function reportOf({ pool }: S3Pool): Promise<S3Report | null | undefined> {
  const client = await ControlClient.connect(join(pool.root, 'run', `${pool.name}.sock`));
  return (await client?.request({ verb: 'status' }).finally(() => client.close()))?.s3;
}

export async function workerPids(s3: S3Pool): Promise<number[]> {
  return [...((await reportOf(s3))?.workers?.pids ?? [])];
}

export function untilInFlight(s3: S3Pool, requests: number): Promise<void> {
  return until(`${requests} requests are in flight`, async () => (await reportOf(s3))?.load?.requests === requests);
}

/** Waits until two workers serve, of which none is `gone`, and returns them. */
export async function replacementOf(s3: S3Pool, gone: number): Promise<number[]> {
  let pids: number[] = [];
  await until(
    'the worker is replaced',
    async () => (pids = await workerPids(s3)).length === 2 && !pids.includes(gone),
    90_000,
  );
  return pids;
}

/** A client with one connection. */
export class Line {
  readonly client: S3Client;
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 1 });

  private constructor(
    s3: S3Pool,
    credentials: Credentials,
    readonly worker: number,
  ) {
    const checksums = {
      requestChecksumCalculation: 'WHEN_REQUIRED',
      responseChecksumValidation: 'WHEN_REQUIRED',
    } as const;
    // With "Expect: 100-continue", the SDK would send a large body on another connection.
    this.client = s3.clientFor(credentials, {
      requestHandler: { httpAgent: this.#agent },
      expectContinueHeader: false,
      logger: SILENT,
      ...checksums,
    });
  }

  /** Opens connections until the given worker has accepted one. */
  static async to(s3: S3Pool, worker: number, credentials = s3.credentials): Promise<Line> {
    const others: Line[] = [];
    try {
      while (others.length < ATTEMPTS_MAX) {
        const line = new Line(s3, credentials, worker);
        await outcomeOf(line.client.send(new ListBucketsCommand()));
        if (await line.reachesWorker()) return line;
        others.push(line);
      }
    } finally {
      for (const { client } of others) client.destroy();
    }
    throw new Error(`worker ${worker} accepts no connection`);
  }

  /** Returns true if the connection is open, and the worker has its other end. */
  async reachesWorker(): Promise<boolean> {
    const [socket] = [this.#agent.freeSockets, this.#agent.sockets].flatMap((sockets) => Object.values(sockets).flat());
    const ends = [socket?.remotePort, socket?.localPort].map(
      (port = 0) => `0100007F:${port.toString(16).toUpperCase().padStart(4, '0')}`,
    );
    const row = (await readFile('/proc/net/tcp', 'utf8'))
      .split('\n')
      .find((each) => each.includes(`${ends.join(' ')} 01 `));
    return (await openFiles(this.worker)).includes(`socket:[${row?.trim().split(/\s+/)[9]}]`);
  }

  put(Key: string, Body: Buffer | string): Promise<unknown> {
    return this.client.send(new PutObjectCommand({ Bucket, Key, Body }));
  }

  async get(Key: string): Promise<Buffer> {
    const { Body } = await this.client.send(new GetObjectCommand({ Bucket, Key }));
    return Buffer.from((await Body?.transformToByteArray()) ?? []);
  }

  /** Sends all of an object except its last byte, which `finish` adds. */
  startPut(Key: string, data: Buffer): { readonly outcome: Promise<string>; finish(): Promise<string> } {
    const Body = new PassThrough();
    Body.write(data.subarray(0, -1));
    const outcome = outcomeOf(
      this.client.send(new PutObjectCommand({ Bucket, Key, Body, ContentLength: data.length })),
    );
    const finish = (): typeof outcome => {
      Body.end(data.subarray(-1));
      return outcome;
    };
    return { outcome, finish };
  }
}
