/**
 * A webhook, writers that note what was acknowledged, and the comparison of a bucket with its events and its replica.
 */
import { createHash } from 'node:crypto';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { open, rename, unlink, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import * as s3 from '@aws-sdk/client-s3';
import type { Test } from 'tap';
import { inParallel } from '../../../src/base/async/in-parallel.js';
import type { TargetReport } from '../../../src/copies/targets/target-report.js';
import { sleep, type TestPool, until } from '../../support/pool.js';
import type { Credentials } from '../../support/s3-pool.js';
import { s3Program } from '../../support/s3-programs.js';

export const LIMIT_MS = 300_000;

interface EventRecord {
  readonly eventName: string;
  readonly s3: {
    readonly bucket: { readonly name: string };
    readonly object: { key: string; size?: number; sequencer: string };
  };
}

/** The size of an object, or this for its removal. */
const REMOVED = -1;

export class Hook {
  url = '';
  isDown = false;
  /** The events of each "BUCKET/KEY" by their sequencers, in the order of their first arrival. */
  readonly #events = new Map<string, Map<string, number>>();
  readonly #last = new Map<string, number>();

  static async start(t: Test): Promise<Hook> {
    const hook = new Hook();
    const server = createServer((request, response) => {
      const answer = (body: string): void => {
        if (!hook.isDown) {
          for (const record of (JSON.parse(body) as { Records: EventRecord[] }).Records) hook.#note(record);
        }
        response.writeHead(hook.isDown ? 503 : 204).end();
      };
      text(request).then(answer, () => undefined);
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => server.close().closeAllConnections());
    hook.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/hook`;
    return hook;
  }

  #note({ eventName, s3: { bucket, object } }: EventRecord): void {
    if (!/Created|Removed|Expiration/.test(eventName)) return;
    const name = `${bucket.name}/${decodeURIComponent(object.key.replaceAll('+', ' '))}`;
    const size = eventName.startsWith('ObjectCreated') ? (object.size ?? NaN) : REMOVED;
    this.#events.set(name, (this.#events.get(name) ?? new Map<string, number>()).set(object.sequencer, size));
    this.#last.set(name, size);
  }

  sizes(name: string): number[] {
    return [...(this.#events.get(name)?.values() ?? [])];
  }

  /** The keys whose events first arrived in another order than that of their sequencers. */
  get disordered(): string[] {
    return [...this.#events].flatMap(([name, events]) =>
      [...events.keys()].join() === [...events.keys()].sort().join() ? [] : name,
    );
  }

  /** Returns the sizes of the objects that a reader of the events believes a bucket to have. */
  mirror(bucket: string): Record<string, number> {
    const present = [...this.#last].filter(([name, size]) => name.startsWith(`${bucket}/`) && size !== REMOVED);
    return Object.fromEntries(present.map(([name, size]) => [name.slice(bucket.length + 1), size]));
  }
}

export async function listing(client: s3.S3Client, Bucket: string): Promise<Record<string, number>> {
  const sizes: Record<string, number> = {};
  for await (const { Contents = [] } of s3.paginateListObjectsV2({ client }, { Bucket })) {
    for (const { Key = '', Size = 0 } of Contents) sizes[Key] = Size;
  }
  return sizes;
}

/**
 * Returns the digests of each key's versions, the oldest first, and then that of the current one. A crash may repeat a
 * copy.
 */
export async function contents(client: s3.S3Client, Bucket: string): Promise<Record<string, string[]>> {
  const versions: s3.ObjectVersion[] = [];
  for (let next: object | undefined = {}; next !== undefined;) {
    const page: s3.ListObjectVersionsOutput = await client.send(new s3.ListObjectVersionsCommand({ Bucket, ...next }));
    versions.push(...(page.Versions ?? []));
    next =
      page.IsTruncated === true
        ? { KeyMarker: page.NextKeyMarker, VersionIdMarker: page.NextVersionIdMarker }
        : undefined;
  }
  const digests = new Map<s3.ObjectVersion, string>();
  await inParallel(versions, 4, async (version) => {
    const { Body } = await client.send(
      new s3.GetObjectCommand({ Bucket, Key: version.Key, VersionId: version.VersionId }),
    );
    const bytes = (await Body?.transformToByteArray()) ?? Buffer.alloc(0);
    digests.set(version, `${bytes.length} ${createHash('md5').update(bytes).digest('hex').slice(0, 8)}`);
  });
  const history = (all: readonly s3.ObjectVersion[]): string[] => [
    ...new Set(all.toReversed().map((version) => digests.get(version) ?? '')),
    `current: ${all.flatMap((version) => (version.IsLatest === true ? digests.get(version) : [])).join()}`,
  ];
  return Object.fromEntries(
    [...new Set(versions.map(({ Key = '' }) => Key))].map((key) => [
      key,
      history(versions.filter(({ Key }) => Key === key)),
    ]),
  );
}

/** Every write has a size of its own, by which its event is found. */
export class Load {
  count = 0;
  readonly #acknowledged = new Map<string, number[]>();
  #size = 0;
  #isStopped = false;

  /** Writes until `stop` or the first failure of each writer. @param directory the bucket in the mount */
  async run(client: s3.S3Client, Bucket: string, directory?: string): Promise<void> {
    this.#isStopped = false;
    const viaS3 = (Key: string, Body: Buffer | undefined): Promise<unknown> =>
      Body
        ? client.send(new s3.PutObjectCommand({ Bucket, Key, Body }))
        : client.send(new s3.DeleteObjectCommand({ Bucket, Key }));
    const viaMount = (isRenamed: boolean) => async (key: string, body: Buffer | undefined) => {
      const path = join(directory ?? '', key);
      await (body ? writeFile(isRenamed ? `${path}.tmp` : path, body, { flush: true }) : unlink(path));
      if (body && isRenamed) await rename(`${path}.tmp`, path);
      const parent = await open(directory ?? '');
      await parent.sync().finally(() => parent.close());
    };
    const writers = {
      'one/é +': viaS3,
      two: viaS3,
      ...(directory !== undefined && { direct: viaMount(false), renamed: viaMount(true) }),
    };
    await Promise.allSettled(Object.entries(writers).map(([name, write]) => this.#lane(Bucket, name, write)));
  }

  async #lane(
    bucket: string,
    name: string,
    write: (key: string, body: Buffer | undefined) => Promise<unknown>,
  ): Promise<void> {
    for (let step = 0; !this.#isStopped && step < 2000; step++) {
      const key = `${name}${step % 3}`;
      const deletes = step % 7 === 6;
      if (!deletes) this.#size += 37;
      const body = deletes ? undefined : Buffer.alloc(this.#size, `${key} ${step}`);
      await write(key, body);
      this.#acknowledged.set(`${bucket}/${key}`, [
        ...(this.#acknowledged.get(`${bucket}/${key}`) ?? []),
        body?.length ?? REMOVED,
      ]);
      this.count++;
      await sleep(20);
    }
  }

  /** Waits for some more acknowledged changes. */
  async advance(changes = 40): Promise<void> {
    const wanted = this.count + changes;
    await until('the writers advance', async () => this.count >= wanted, LIMIT_MS, 10);
  }

  stop(): void {
    this.#isStopped = true;
  }

  check(t: Test, hook: Hook): void {
    const lacking = [...this.#acknowledged].flatMap(([name, sizes]) => {
      const found = hook.sizes(name).reduce((at, size) => (size === sizes[at] ? at + 1 : at), 0);
      return found === sizes.length
        ? []
        : `${name}: ${sizes.join()} were acknowledged, ${hook.sizes(name).join()} arrived`;
    });
    t.same(lacking, [], `each of ${this.count} changes has its event`);
    t.same(hook.disordered, []);
  }
}

export function areDrained(targets: readonly TargetReport[]): boolean {
  if (targets.every(({ backlog, scanning }) => backlog === 0 && !scanning)) return true;
  throw new Error(JSON.stringify(targets));
}

export async function targetsOf(pool: TestPool): Promise<TargetReport[]> {
  return JSON.parse((await pool.ostraka(['target', 'list', pool.name, '--json'])).stdout) as TargetReport[];
}

export function drain(pool: TestPool): Promise<void> {
  return until('the backlogs are empty', async () => areDrained(await targetsOf(pool)), LIMIT_MS);
}

/** Returns the environment in which mc knows the alias "pool". */
export function mcEnvironment(
  home: string,
  endpoint: string,
  { accessKeyId, secretAccessKey }: Credentials,
): NodeJS.ProcessEnv {
  return {
    PATH: process.env.PATH,
    HOME: home,
    MC_UPDATE: 'off',
    MC_HOST_pool: endpoint.replace('//', `//${accessKeyId}:${secretAccessKey}@`),
  };
}

/**
 * Starts `mc watch`. The result repeats a change until mc has printed `wanted`, because mc does not say when it
 * listens.
 */
export function watch(
  t: Test,
  env: NodeJS.ProcessEnv,
  path: string,
): (wanted: string, change: () => Promise<unknown>) => Promise<void> {
  const child = spawn(s3Program('mc'), ['--json', 'watch', path], { env, stdio: ['ignore', 'pipe', 'pipe'] });
  t.teardown(() => void child.kill('SIGKILL'));
  let printed = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (piece: string) => (printed += piece));
  }
  const hasHeard = async (wanted: string, change: () => Promise<unknown>): Promise<boolean> =>
    printed.includes(wanted) ||
    change().then(() => Promise.reject(new Error(`exit code ${child.exitCode}: ${printed.slice(-600)}`)));
  return (wanted, change) =>
    t
      .resolves(
        until(wanted, () => hasHeard(wanted, change), 60_000, 300),
        `${path} shows ${wanted}`,
      )
      .then();
}
