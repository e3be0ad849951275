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
import type { RemoteFiles } from '../../../engine/namespace/files/remote-files.js';
import type { RoomGrant } from '../../../engine/namespace/write/grant.js';
import { FIRST_GRANT_BYTES } from '../limits.js';

/** The files that one mount may have open. Each costs the leader a few hundred bytes. */
const OPEN_FILES_MAX = 100_000;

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
  readonly #grants = new Map<Ino, RoomGrant>();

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

  /** Returns the room that the mount has for a file, which all its handles share. */
  grant(remoteFiles: RemoteFiles, chosen: OpenHandle): RoomGrant {
    const [ino, handle] = this.file(chosen);
    const grant = this.#grants.getOrInsertComputed(ino, () => remoteFiles.newGrant(ino, handle));
    return grant;
  }

  /** Gives a new writer some room, unless the mount has some for the file. Returns the bytes granted. */
  grantFirst(remoteFiles: RemoteFiles, chosen: OpenHandle): number {
    const grant = this.grant(remoteFiles, chosen);
    return grant.isEmpty ? grant.add(FIRST_GRANT_BYTES) : 0;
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
    if (open === undefined) return;
    open.endUse();
    if (!this.hasInode(open.ino)) {
      this.#grants.get(open.ino)?.end();
      this.#grants.delete(open.ino);
    }
    await open.release();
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
