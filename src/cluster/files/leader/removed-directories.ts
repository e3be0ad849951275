/**
 * Remembers the directories that mounts have removed. Programs may still have one open, or be working in it, and expect
 * it to be empty. Any other inode that is gone gives ESTALE, such as a directory whose bucket has moved.
 */
import { LRUCache } from 'lru-cache';
import type { Awaitable } from '../../../base/async/awaitable.js';
import { isErrno, refuse } from '../../../base/errors.js';
import { isDirectory } from '../../../engine/namespace/api/modes.js';
import type { Attributes, Ino } from '../../../engine/namespace/api/namespace.js';
import type { ReceivedCall } from '../call-channel.js';

/** The removed directories that a leader remembers, at about 300 bytes each. */
const REMOVED_DIRECTORIES_MAX = 16_384;
const ASKING = ['lookup', 'getattr', 'readdir', 'getxattr', 'listxattr'];
const CHANGING = ['setattr', 'setxattr', 'removexattr', 'symlink', 'mknod', 'mkdir', 'unlink', 'rmdir'];
/** The positions of the arguments that may be directories. */
const DIRECTORY_ARGUMENTS = new Map<string, readonly number[]>([
  ...[...ASKING, ...CHANGING].map((name) => [name, [0]] as const),
  ['create', [1]],
  ['link', [1]],
  ['rename', [0, 2]],
]);

export class RemovedDirectories {
  readonly #attributes = new LRUCache<Ino, Attributes>({ max: REMOVED_DIRECTORIES_MAX });

  /** Runs a change that removes an inode's name. */
  async remove<T>(found: Attributes | undefined, change: () => Awaitable<T>): Promise<T> {
    if (found === undefined || !isDirectory(found.mode)) return change();
    const removed = { ...found, links: 0, provisional: true };
    // Other calls see the change before it returns.
    this.#attributes.set(found.ino, removed);
    try {
      const result = await change();
      // An attempt of another mount may have failed meanwhile.
      this.#attributes.set(found.ino, removed);
      return result;
    } catch (thrown) {
      // Another mount may have been faster.
      if (!isErrno(thrown, 'ENOENT') && !isErrno(thrown, 'ESTALE')) this.#attributes.delete(found.ino);
      throw thrown;
    }
  }

  /** Returns the result of a call that has failed because its directory was removed. @throws ENOENT, or `thrown` */
  answer({ name, given }: ReceivedCall, thrown: unknown): unknown {
    const inodes = (DIRECTORY_ARGUMENTS.get(name) ?? []).map((at) => given[at] as Ino);
    const removed = inodes.map((ino) => this.#attributes.get(ino)).find((found) => found !== undefined);
    if (removed === undefined || !isErrno(thrown, 'ESTALE')) throw thrown;
    if (name === 'getattr') return removed;
    if (name === 'getxattr') return undefined;
    if (name === 'listxattr') return [];
    return refuse('ENOENT', 'the directory has been removed');
  }
}
