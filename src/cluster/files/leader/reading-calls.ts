/** Carries out the calls of a mount that read, open and close files. */
import { Buffer } from 'node:buffer';
import { FUSE_IO_BYTES_MAX } from '../../../base/limits.js';
import { opensForWrite, truncatesOnOpen } from '../../../engine/namespace/api/modes.js';
import type { DirectoryEntry, Ino, OpenHandle } from '../../../engine/namespace/api/namespace.js';
import type { Describe } from '../../../frontend/api/mount.js';
import type { RepeatableCalls, Served } from '../protocol.js';
import { findSplitPath } from './bucket-calls.js';
import { showAttributes, showLookedUp, type CallContext } from './call-context.js';

/** The entries in one answer to a listing. The kernel usually asks for a page, which holds at most 128. */
export const LISTED_ENTRIES_MAX = 128;

/** Notes an answer about the entries of a directory. */
async function showDirectory({ pool, notes }: CallContext, ino: Ino): Promise<void> {
  const split = await findSplitPath(pool, ino);
  notes.shown.push(ino);
  if (split !== undefined) notes.split = split;
  if (split !== undefined) notes.uncached.push(ino);
}

export async function readOpenFile(
  { namespace, files, notes }: CallContext,
  chosen: OpenHandle,
  offset: number,
  bytes: number,
): Promise<Buffer> {
  const [ino, handle] = files.file(chosen);
  notes.shown.push(ino);
  const content = await namespace.read(ino, handle, offset, Math.min(bytes, FUSE_IO_BYTES_MAX));
  const copy = Buffer.concat(content.pieces);
  content.release();
  return copy;
}

export function readingCalls(context: CallContext, describe: Describe): Served<RepeatableCalls> {
  const { namespace, pool, files, notes } = context;
  const about = (ino: Ino): Ino => {
    notes.shown.push(ino);
    return ino;
  };
  return {
    lookup: async (parent, name, caller) => {
      const found = await namespace.lookup(parent, name, caller);
      if (found !== undefined) showLookedUp(context, found);
      await showDirectory(context, parent);
      return found;
    },
    getattr: async (ino) => showAttributes(context, await namespace.getattr(ino)),
    readlink: (ino) => namespace.readlink(about(ino)),
    readdir: async (ino, offset, plus = false) => {
      const entries: DirectoryEntry[] = [];
      const room = (entry: DirectoryEntry): boolean =>
        entries.length < LISTED_ENTRIES_MAX && entries.push({ ...entry }) > 0;
      await namespace.readdir(ino, offset, plus, room);
      for (const { attributes } of entries) {
        if (attributes !== undefined) showLookedUp(context, attributes);
      }
      await showDirectory(context, ino);
      return entries;
    },
    getxattr: (ino, name) => namespace.getxattr(about(ino), name),
    listxattr: (ino) => namespace.listxattr(about(ino)),
    describe,
    statfs: (ino) => namespace.statfs(ino),
    open: async (chosen, ino, flags, caller) => {
      if (opensForWrite(flags) || truncatesOnOpen(flags)) context.checkWritable();
      if (files.isNew(chosen)) {
        const handle = await namespace.open(ino, flags, caller);
        await files.keep(namespace, chosen, [ino, handle], flags);
      }
      notes.shown.push(ino);
      if (opensForWrite(flags)) notes.roomBytes = files.grantFirst(pool.remoteFiles, chosen);
    },
    hold: async (chosen, ino) => {
      if (files.isNew(chosen)) await files.hold(namespace, chosen, ino);
    },
    read: (chosen, offset, bytes) => readOpenFile(context, chosen, offset, bytes),
    seek: (chosen, offset, whence) => namespace.seek(...files.file(chosen), offset, whence),
    release: (chosen) => files.release(chosen),
  };
}
