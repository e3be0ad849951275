/** Describes trees for comparison, and moves changes from a sender to a receiver through the format of streams. */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { parse } from 'valibot';
import { must } from '../../../../src/base/assert.js';
import { uuid } from '../../../../src/base/data/schemas.js';
import type { TreeTransfer } from '../../../../src/metadata/index/schema/mirror-rows.js';
import { withHold } from '../../../../src/engine/namespace/api/held-access.js';
import type { OutgoingTransfer, Received, ReceiveOptions } from '../../../../src/engine/namespace/api/mirrors.js';
import { type Change, type ChangePosition, START } from '../../../../src/engine/namespace/api/tree-changes.js';
import type { PoolNamespace } from '../../../../src/engine/filesystem/pool-namespace.js';
import { StreamReader, StreamWriter } from '../../../../src/copies/backup/stream/stream-format.js';
import { type Pool, ROOT } from '../../namespace/fixture.js';
import { contentOfReader } from '../../objects/fixture.js';
import { readLive, type Tree } from '../snapshots/trees.js';

export const SOURCE = parse(uuid, '01'.repeat(16));
export const TARGET = parse(uuid, '02'.repeat(16));

export async function inoAt({ metadataStore }: PoolNamespace, path: readonly string[]): Promise<number> {
  let ino = ROOT;
  for (const name of path) ino = must(await metadataStore.dirent(ino, name), `/${path.join('/')}`).ino;
  return ino;
}

/**
 * Leaves out only what depends on the pool. Each inode number becomes the file's first path, which shows its hard
 * links. The count of links would include names outside the tree.
 */
export function comparable(tree: Tree): Record<string, unknown> {
  const firstPaths = new Map<number, string>();
  const files = [...tree].sort(([a], [b]) => (a < b ? -1 : 1));
  return Object.fromEntries(
    files.map(([path, { attributes, content, ...file }]) => {
      if (!firstPaths.has(attributes.ino)) firstPaths.set(attributes.ino, path);
      const isDir = attributes.mode >> 12 === 4;
      const kept = { ...attributes, ino: firstPaths.get(attributes.ino), links: isDir ? attributes.links : 0 };
      return [path, { ...kept, ...file, content: isDir ? '' : content }];
    }),
  );
}

/** Returns a live tree as the mount shows it, with its locks, and its buckets as S3 shows them. */
export async function describeTree(
  namespace: PoolNamespace,
  path: readonly string[],
): Promise<Record<string, unknown>> {
  const { objects, metadataStore } = namespace;
  const tree = await readLive(namespace, await inoAt(namespace, path));
  const found = comparable(tree);
  for (const [at, { attributes }] of tree) {
    const { flags, lockedUntilMs } = must(await metadataStore.inode(attributes.ino), at);
    if ((flags & 0x1f0) !== 0 || lockedUntilMs !== 0) found[`lock of ${at}`] = [flags & 0x1f0, lockedUntilMs];
    const bucket = metadataStore.buckets.get(attributes.ino);
    if (bucket === undefined) continue;
    found[`bucket at ${at}`] = { ...withHold(bucket, undefined), directory: 0 };
    const { versions } = await objects.versions.list(bucket, { prefix: '', delimiter: '', after: '', limit: 100_000 });
    for (const [number, listed] of versions.entries()) {
      const reader = await objects.open(bucket, listed.key, listed.version);
      const content =
        reader &&
        createHash('md5')
          .update(await contentOfReader(reader))
          .digest('hex');
      // The age of a file of the mount counts from another time than that of a file with a stored ETag.
      const info = reader && { ...reader.info, age: 0, parts: await reader.parts() };
      found[`version ${number} in ${at}`] = { ...listed, age: 0, info, content };
      await reader?.close();
    }
  }
  return found;
}

/** Reports only the first difference. */
export function assertSameTree(
  found: Record<string, unknown>,
  wanted: Record<string, unknown> = {},
  what = 'the tree',
): void {
  for (const key of new Set([...Object.keys(wanted), ...Object.keys(found)])) {
    assert.deepEqual({ [`${what}: ${key}`]: found[key] }, { [`${what}: ${key}`]: wanted[key] });
  }
}

export function outgoing(
  { namespace }: Pool,
  name: string,
  since?: string,
  path: readonly string[] = [],
  pool = SOURCE,
): Promise<OutgoingTransfer> {
  const { snapshots, mirrors } = namespace;
  return mirrors.outgoing({
    pool,
    snapshot: must(snapshots.get(name), name),
    since: since === undefined ? undefined : snapshots.get(since),
    path,
  });
}

export async function changesOf(sender: OutgoingTransfer, from?: ChangePosition, mayShare = false): Promise<Change[]> {
  const all: Change[] = [];
  for await (const changes of sender.changes(from, false, mayShare)) all.push(...changes);
  return all;
}

export function encodeStream(transfer: TreeTransfer, changes: readonly Change[], from = START): Buffer {
  const writer = new StreamWriter();
  return Buffer.concat([...writer.header({ transfer, from }), ...writer.changes(changes), ...writer.end()]);
}

export const streamOf = async (sender: OutgoingTransfer): Promise<Buffer> =>
  encodeStream(sender.transfer, await changesOf(sender));

export async function receiveStream(
  { namespace }: Pool,
  stream: Buffer,
  path: readonly string[],
  options: Partial<ReceiveOptions> = {},
): Promise<Received> {
  const pieces = [stream].values();
  const reader = new StreamReader({ next: async () => pieces.next() });
  const incoming = await namespace.mirrors.incoming({ pool: TARGET, path, ...(await reader.header()), ...options });
  try {
    for await (const changes of reader.changes()) await incoming.add(changes);
    await reader.checkEnd();
    return await incoming.finish();
  } finally {
    await incoming.close();
  }
}

export const dataBytesOf = (changes: readonly Change[]): number =>
  changes.reduce((sum, change) => sum + (change.kind === 'data' ? change.bytes : 0), 0);
