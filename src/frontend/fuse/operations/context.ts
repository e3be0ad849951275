/** What all operations share: the namespace below, the way out, and what is open. */
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { Ino, Namespace } from '../../../namespace/api/namespace.js';
import type { Describe } from '../../api/mount.js';
import type { Validity } from '../wire/encode.js';
import type { MountState } from '../session/mount-state.js';
import type { Outbox } from '../session/outbox.js';
import type { Priming } from '../cache/priming.js';
import type { Request } from '../wire/request.js';
import type { Retries } from '../session/retries.js';

/** Answers one request: a reply goes to the outbox, or it throws. Everything in the request's memory is used before the first await, or before it returns. */
export type Operation = (request: Request) => Awaitable<void>;

export interface Context {
  readonly namespace: Namespace;
  readonly outbox: Outbox;
  readonly validity: Validity;
  /** Knows the open files, among others: they are released when the mount ends without the kernel's doing it. */
  readonly state: MountState;
  /** Who looks a name up again. */
  readonly retries: Retries;
  /** Is told of files that are opened. */
  readonly priming: Priming;
  /** Values of attributes that the file system makes. */
  readonly describe: Describe | undefined;
  /** SETXATTR_EXT was negotiated. */
  setxattrExtended(): boolean;
  /** A name that is dropped costs nothing where it is still right (`Negotiated.expiresNames`). */
  expiresNames(): boolean;
  /** The namespace has taken (positive) or finished (negative) so many bytes of writes. */
  writing(bytes: number): void;
  /** Written-back data of this inode was refused: what the kernel has cached of it must go. */
  writebackFailed(ino: Ino): void;
  /** Has the kernel write back what it holds of this inode's content, or of its listing, and forget it. */
  dropPages(ino: Ino): Promise<void>;
  /** Makes the kernel forget the cached attributes of this inode. It takes no lock, so a request on the inode may wait for it. */
  dropAttributes(ino: Ino): Promise<void>;
  /** Has the kernel look again before it uses a name, once it lets go of the directory: that waits for the answer to the request under way. */
  dropName(parent: Ino, name: string): void;
}
