/** What the leader's side of one call works with, and what it adds to the answer. */
import type { PoolNamespace } from '../../../engine/filesystem/pool-namespace.js';
import type { Attributes, FileCaller, Ino, Namespace } from '../../../engine/namespace/api/namespace.js';
import type { SentCaller, SplitPath } from '../protocol.js';
import type { SessionFiles } from './open-files.js';

/** A call fills these in. */
export interface AnswerNotes {
  /** The inodes on which the result rests. */
  shown: Ino[];
  /** The inodes that the mount must not cache. */
  uncached: Ino[];
  roomBytes?: number;
  split?: SplitPath;
}

export interface CallContext {
  /** The namespace as the mount sees it, with `/.ostraka`. */
  readonly namespace: Namespace;
  readonly pool: PoolNamespace;
  readonly files: SessionFiles;
  readonly notes: AnswerNotes;
  /** @throws OperatingError EROFS */
  checkWritable(): void;
}

/** Returns the caller as the namespace needs it. */
export function receivedCaller(caller: SentCaller): FileCaller {
  return { ...caller, inGroup: (gid) => caller.groups?.includes(gid) === true };
}

/** Notes that an answer has these attributes, and returns them. */
export function showAttributes({ notes }: Pick<CallContext, 'notes'>, attributes: Attributes): Attributes {
  notes.shown.push(attributes.ino);
  if (attributes.provisional === true) notes.uncached.push(attributes.ino);
  return attributes;
}

/** Works like `showAttributes`, for a result that the namespace has counted as a lookup. */
export function showLookedUp(context: Pick<CallContext, 'notes' | 'namespace'>, attributes: Attributes): Attributes {
  context.namespace.forget(attributes.ino, 1);
  return showAttributes(context, attributes);
}
