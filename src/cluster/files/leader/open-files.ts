/**
 * The files that one mount has open on the leader, which keep their data (I5). The leader drops every lookup at once,
 * so an inode that has been deleted and is not open is stale.
 */
import type { Awaitable } from '../../../base/async/awaitable.js';
import { UseCounts } from '../../../base/data/use-counts.js';
import { refuse } from '../../../base/errors.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';
import { opensForWrite } from '../../../engine/namespace/api/modes.js';
import type { Ino, Namespace, OpenHandle } from '../../../engine/namespace/api/namespace.js';
import { OPEN_FILES_MAX } from '../limits.js';

/** An open file, or an inode that is only held. */
interface Open {
  readonly ino: Ino;
  /** The namespace's handle. */
  readonly handle: OpenHandle | undefined;
  readonly writes: boolean;
  release(): Awaitable<void>;
}

/** Each method takes the handle that the mount has chosen. */
export class SessionFiles {
  readonly #open = new Map<OpenHandle, Open & { endUse(): void }>();
  readonly #inodes = new UseCounts<Ino>();

  get handles(): OpenHandle[] {
    return [...this.#open.keys()];
  }

  has(chosen: OpenHandle): boolean {
    return this.#open.has(chosen);
  }

  hasInode(ino: Ino): boolean {
    return this.#inodes.has(ino);
  }

  writesTo(ino: Ino): boolean {
    return this.hasInode(ino) && [...this.#open.values()].some((open) => open.ino === ino && open.writes);
  }

  inoOf(chosen: OpenHandle): Ino | undefined {
    return this.#open.get(chosen)?.ino;
  }

  /** Returns the inode and the namespace's handle. @throws OperatingError ESTALE if it could not be opened again */
  file(chosen: OpenHandle): [Ino, OpenHandle] {
    const open = this.#open.get(chosen);
    return open?.handle === undefined ? refuse('ESTALE', 'the file is no longer open') : [open.ino, open.handle];
  }

  /** Returns false if the handle is open already. @throws OperatingError ENFILE */
  isNew(chosen: OpenHandle): boolean {
    if (this.has(chosen)) return false;
    return this.#open.size < OPEN_FILES_MAX || refuse('ENFILE', 'the mount has too many open files');
  }

  keep(namespace: Namespace, chosen: OpenHandle, [ino, handle]: [Ino, OpenHandle], flags: number): Awaitable<void> {
    const release = (): Awaitable<void> => namespace.release(ino, handle);
    return this.#keep(chosen, { ino, handle, writes: opensForWrite(flags), release });
  }

  async hold(namespace: Namespace, chosen: OpenHandle, ino: Ino): Promise<void> {
    await this.#keep(chosen, { ino, handle: undefined, writes: false, release: await namespace.hold(ino) });
  }

  async release(chosen: OpenHandle): Promise<void> {
    const open = this.#open.get(chosen);
    this.#open.delete(chosen);
    open?.endUse();
    await open?.release();
  }

  /** No call of the mount may be running. */
  async releaseAll(): Promise<void> {
    for (const chosen of this.handles) await this.release(chosen).catch(ignoreInCleanup);
  }

  /** A repeated call may have opened the file in the meantime. */
  #keep(chosen: OpenHandle, open: Open): Awaitable<void> {
    if (this.has(chosen)) return open.release();
    this.#open.set(chosen, { ...open, endUse: this.#inodes.use(open.ino) });
  }
}
