/** Reads a whole tree, live or of a snapshot, into plain values that tests can compare. */
import { createHash } from 'node:crypto';
import { must } from '../../../../src/base/assert.js';
import { isDirectory, isRegular, S_IFLNK, fileType } from '../../../../src/engine/namespace/api/modes.js';
import type { Attributes, DirectoryEntry, Ino } from '../../../../src/engine/namespace/api/namespace.js';
import type { SnapshotTree } from '../../../../src/engine/namespace/api/snapshots.js';
import type { PoolNamespace } from '../../../../src/engine/filesystem/pool-namespace.js';
import { codeOf, O_RDONLY, ROOT, root } from '../../namespace/fixture.js';

export interface File {
  readonly attributes: Attributes;
  readonly xattrs: Record<string, string>;
  /** A digest of a file's bytes, the target of a link, or the names of a directory in order. */
  readonly content: string;
  /** The offsets at which data and holes begin. */
  readonly layout: readonly number[];
}

/** By path; the top is ''. */
export type Tree = Map<string, File>;

function liveTree(namespace: PoolNamespace): SnapshotTree {
  const opened = async <T>(ino: Ino, use: (handle: number) => Promise<T>): Promise<T> => {
    const handle = await namespace.open(ino, O_RDONLY, root);
    try {
      return await use(handle);
    } finally {
      await namespace.release(ino, handle);
    }
  };
  return {
    getattr: async (ino) => namespace.getattr(ino),
    lookup: async (parent, name) => namespace.lookup(parent, name),
    readlink: async (ino) => namespace.readlink(ino),
    readdir: async (ino, offset, _plus, room) => namespace.readdir(ino, offset, false, room),
    read: (ino, offset, bytes) => opened(ino, async (handle) => namespace.read(ino, handle, offset, bytes)),
    seek: (ino, offset, whence) => opened(ino, (handle) => namespace.seek(ino, handle, offset, whence)),
    getxattr: async (ino, name) => namespace.getxattr(ino, name),
    listxattr: async (ino) => namespace.listxattr(ino),
  };
}

export async function bytesOf(tree: SnapshotTree, ino: Ino): Promise<Buffer> {
  const parts: Buffer[] = [];
  for (let at = 0; parts.at(-1)?.length !== 0; at += 100_000) {
    const read = await tree.read(ino, at, 100_000);
    parts.push(Buffer.concat(read.pieces));
    read.release();
  }
  return Buffer.concat(parts);
}

async function layoutOf(tree: SnapshotTree, { ino, size }: Attributes): Promise<number[]> {
  const layout: number[] = [];
  const next = async () =>
    layout.push(await tree.seek(ino, layout.at(-1) ?? 0, layout.length % 2 === 0 ? 'data' : 'hole'));
  while ((layout.at(-1) ?? 0) < size && (await codeOf(next)) === 'none');
  return layout;
}

const digest = (bytes: Uint8Array): string => createHash('md5').update(bytes).digest('hex');

async function readInto(found: Tree, tree: SnapshotTree, attributes: Attributes, path: string): Promise<void> {
  const { ino, mode } = attributes;
  const xattrs: Record<string, string> = {};
  for (const name of await tree.listxattr(ino)) xattrs[name] = digest(must(await tree.getxattr(ino, name), name));
  const entries: DirectoryEntry[] = [];
  // Short pages make each listing resume several times.
  for (let listed = isDirectory(mode) ? -1 : 0; listed < entries.length;) {
    listed = entries.length;
    await tree.readdir(
      ino,
      entries.at(-1)?.nextOffset ?? 0,
      true,
      (entry) => entries.length < listed + 5 && entries.push(entry) > 0,
    );
  }
  const names = entries.slice(2).map(({ name }) => name);
  const other = fileType(mode) === S_IFLNK ? (await tree.readlink(ino)).toString() : names.join(' ');
  const content = isRegular(mode) ? digest(await bytesOf(tree, ino)) : other;
  found.set(path, { attributes, xattrs, content, layout: isRegular(mode) ? await layoutOf(tree, attributes) : [] });
  for (const name of names) await readInto(found, tree, must(await tree.lookup(ino, name), name), `${path}/${name}`);
}

export async function readTree(tree: SnapshotTree, top = ROOT): Promise<Tree> {
  const found: Tree = new Map();
  await readInto(found, tree, await tree.getattr(top), '');
  return found;
}

export const readLive = (namespace: PoolNamespace, top = ROOT): Promise<Tree> => readTree(liveTree(namespace), top);

export const readSnapshot = ({ snapshots }: PoolNamespace, name: string): Promise<Tree> =>
  readTree(snapshots.tree(must(snapshots.get(name), name)));

/**
 * Leaves out what a restored copy cannot keep. Each inode number becomes the file's first path, which shows its hard
 * links.
 */
export function asCopied(tree: Tree): unknown[] {
  const firstPaths = new Map<Ino, string>();
  return [...tree]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([path, { attributes, content, ...file }]) => {
      const { ino } = attributes;
      const kept = {
        ...attributes,
        ino: 0,
        ctime: 0,
        btime: isDirectory(attributes.mode) ? attributes.btime : undefined,
      };
      if (!firstPaths.has(ino)) firstPaths.set(ino, path);
      return { path, same: firstPaths.get(ino), ...kept, ...file, content: isDirectory(kept.mode) ? '' : content };
    });
}
