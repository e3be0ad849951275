/** Opens stores in a bucket in memory, and makes the changes of simple trees without a pool. */
import { createCipheriv, createHash } from 'node:crypto';
import { parse } from 'valibot';
import { must } from '../../../../src/base/assert.js';
import { type Clock, systemClock, systemRandom } from '../../../../src/base/async/clock.js';
import { Secret } from '../../../../src/base/crypto/secret.js';
import { uuid } from '../../../../src/base/data/schemas.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import type { TreeTransfer, TreeState } from '../../../../src/metadata/index/schema/mirror-rows.js';
import type { OutgoingTransfer } from '../../../../src/engine/namespace/api/mirrors.js';
import {
  type Change,
  isContent,
  type NodeAttributes,
  type ChangePosition,
  Resumption,
} from '../../../../src/engine/namespace/api/tree-changes.js';
import type {
  Repository,
  IncomingOptions,
  RestorePoint,
  RepositoryKey,
  RepositoryOptions,
} from '../../../../src/copies/backup/repository/api.js';
import { newRepositoryKey } from '../../../../src/copies/backup/repository/keys.js';
import { createRepository, openRepository } from '../../../../src/copies/backup/repository/open-repository.js';
import { MemoryBucket } from './memory-bucket.js';

export const TOP = 1;
const TIME = { seconds: 1_700_000_000, nanoseconds: 5 };
const EMPTY = Buffer.alloc(0);

/** Returns bytes that do not compress. */
export function noise(seed: number, bytes: number): Buffer {
  return createCipheriv('aes-256-ctr', createHash('sha256').update(String(seed)).digest(), Buffer.alloc(16)).update(
    Buffer.alloc(bytes),
  );
}

/** It is random, and so needs no Argon2id. */
export const SECRET = new Secret(noise(0, 64));

export class TestBackup {
  private constructor(
    readonly bucket: MemoryBucket,
    readonly options: RepositoryOptions,
    readonly key: RepositoryKey,
  ) {}

  static optionsOf(bucket: MemoryBucket): RepositoryOptions {
    const clock: Clock = { ...systemClock, now: () => ({ seconds: bucket.nowSeconds, nanoseconds: 0 }) };
    return { address: 'memory', clock, random: systemRandom };
  }

  static async create(bucket = new MemoryBucket(), secret: Secret | 'unencrypted' = SECRET): Promise<TestBackup> {
    const options = TestBackup.optionsOf(bucket);
    const { header, key } = await newRepositoryKey(options, secret);
    await createRepository(options, header, async () => bucket.client());
    return new TestBackup(bucket, options, key);
  }

  /** Returns a store of its own with the same objects. */
  copy(): TestBackup {
    const bucket = this.bucket.copy();
    return new TestBackup(bucket, TestBackup.optionsOf(bucket), this.key);
  }

  open(options: Partial<RepositoryOptions> = {}, lifeRequests?: number): Promise<Repository> {
    return openRepository({ ...this.options, ...options }, this.key, async () => this.bucket.client(lifeRequests));
  }
}

const idOf = (text: string): TreeState['id'] => parse(uuid, createHash('md5').update(text).digest('hex'));
const stateOf = (name: string): TreeState => ({ id: idOf(name), name, createdSeconds: TIME.seconds });

export function transferOf(target: string, base?: string, pool = 'pool'): TreeTransfer {
  return {
    source: idOf(pool),
    path: '/top',
    target: stateOf(target),
    ...(base !== undefined && { base: stateOf(base) }),
  };
}

function attributesOf(mode: number, size = 0): NodeAttributes {
  const times = { atime: TIME, mtime: TIME, ctime: TIME, btime: undefined };
  const s3 = { lockedUntilMs: 0, version: 0, etag: '', storageClass: '', object: EMPTY, parts: EMPTY };
  return { mode, uid: 0, gid: 0, rdev: 0, size, flags: 0, target: EMPTY, ...times, ...s3 };
}

export const top = (): Change => ({
  kind: 'node',
  id: TOP,
  place: { kind: 'top' },
  attributes: attributesOf(0o40755),
  base: 0,
  hasLinks: false,
});
export const locateTop = (): Change => ({ kind: 'locate', id: TOP, place: { kind: 'top' } });
export const unlink = (id: number, name: string, parent = TOP): Change => ({
  kind: 'unlink',
  id,
  place: { kind: 'name', parent, name },
  isGone: true,
});

export function node(id: number, name: string, size: number | 'directory', parent = TOP, base = 0): Change {
  const attributes = size === 'directory' ? attributesOf(0o40755) : attributesOf(0o100644, size);
  return { kind: 'node', id, place: { kind: 'name', parent, name }, attributes, base, hasLinks: false };
}

export function data(content: Buffer, offset = 0): Change[] {
  return Array.from({ length: Math.ceil(content.length / MiB) }, (_, at) => {
    const piece = content.subarray(at * MiB, (at + 1) * MiB);
    return { kind: 'data', offset: offset + at * MiB, bytes: piece.length, data: piece };
  });
}

export const file = (id: number, name: string, content: Buffer, parent = TOP): Change[] => [
  node(id, name, content.length, parent),
  ...data(content),
];

/** A sender whose content changes are never divided in another way. */
export function senderOf(
  transfer: TreeTransfer,
  all: Iterable<Change>,
): Pick<OutgoingTransfer, 'transfer' | 'changes'> {
  async function* changes(from?: ChangePosition): AsyncGenerator<readonly Change[], void, undefined> {
    const resumption = new Resumption(from);
    let batch: Change[] = [];
    let bytes = 0;
    for (const change of all) {
      if (isContent(change) ? change.offset < resumption.contentOffset : !resumption.needs(change)) continue;
      batch.push(change);
      bytes += change.kind === 'data' ? change.bytes : 256;
      if (bytes < MiB) continue;
      yield batch;
      batch = [];
      bytes = 0;
    }
    yield batch;
  }
  return { transfer, changes };
}

export async function pump(
  store: Repository,
  sender: Pick<OutgoingTransfer, 'transfer' | 'changes'>,
  options?: IncomingOptions,
): Promise<RestorePoint> {
  const incoming = await store.incoming(sender.transfer, options);
  try {
    for await (const changes of sender.changes(incoming.position)) await incoming.add(changes);
    return await incoming.finish();
  } finally {
    await incoming.close();
  }
}

export function save(
  store: Repository,
  target: string,
  base: string | undefined,
  changes: Iterable<Change>,
): Promise<RestorePoint> {
  return pump(store, senderOf(transferOf(target, base), changes));
}

export const digestOf = (content: Buffer): string => createHash('md5').update(content).digest('hex');

/** Returns the digest of each file of a point by its path. */
export async function restored(
  store: Repository,
  point: RestorePoint,
  path?: readonly string[],
): Promise<Record<string, string>> {
  const paths = new Map<number, string>();
  const files = new Map<string, Buffer>();
  let content = EMPTY;
  for await (const changes of (await store.outgoing(point, path)).changes()) {
    for (const change of changes) {
      if (change.kind === 'data') {
        change.data.copy(content, change.offset);
      } else if (change.kind === 'lost') {
        content.fill('lost', change.offset, change.offset + change.bytes);
      } else if (change.kind === 'node') {
        const { id, place, attributes } = change;
        const at = place.kind === 'name' ? `${paths.get(place.parent) ?? '?'}/${place.name}` : '';
        if (attributes.mode >> 12 === 4) {
          paths.set(id, at);
        } else {
          content = Buffer.alloc(attributes.size);
          files.set(at.slice(1), content);
        }
      }
    }
  }
  return Object.fromEntries([...files].map(([name, bytes]) => [name, digestOf(bytes)]));
}

/** The digests of files by their paths. */
export type Files = Readonly<Record<string, string>>;

/** Returns the files of every point, by the name of its state. */
export async function restoredAll(store: Repository): Promise<Record<string, Files>> {
  const found: Record<string, Files> = {};
  for (const point of await store.points()) found[point.state.name] = await restored(store, point);
  return found;
}

/**
 * A history of three states. "one" has a large and a small file in one pack. "two" replaces the large one, so that the
 * expiry of "one" rewrites that pack. "three" adds a file.
 */
export const CONTENT = { a: noise(1, 100 * KiB), b: noise(2, 10 * KiB), c: noise(3, 40 * KiB), d: noise(4, 5 * KiB) };
const a = digestOf(CONTENT.a);
const b = digestOf(CONTENT.b);
const c = digestOf(CONTENT.c);
const d = digestOf(CONTENT.d);
export const FILES = { one: { a, b }, two: { b, c }, three: { b, c, d } };
export const SENDERS = {
  one: senderOf(transferOf('one'), [top(), ...file(2, 'a', CONTENT.a), ...file(3, 'b', CONTENT.b)]),
  two: senderOf(transferOf('two', 'one'), [locateTop(), unlink(2, 'a'), ...file(4, 'c', CONTENT.c)]),
  three: senderOf(transferOf('three', 'two'), [locateTop(), ...file(5, 'd', CONTENT.d)]),
};

/** Returns a store with the points "one" and "two", and the key of the pack that holds "a" and "b". */
export async function twoPoints(
  bucket = new MemoryBucket(),
): Promise<{ backup: TestBackup; one: RestorePoint; two: RestorePoint; shared: string }> {
  const backup = await TestBackup.create(bucket);
  const store = await backup.open();
  const one = await pump(store, SENDERS.one);
  const shared = must(
    bucket.keys('packs/').find((key) => bucket.bytes(key) > CONTENT.a.length),
    'the pack of the data',
  );
  return { backup, one, two: await pump(store, SENDERS.two), shared };
}
