/** The state and services that all operations share. */
import type { Awaitable } from '../../../base/async/awaitable.js';
import type { Ino, Namespace } from '../../../engine/namespace/api/namespace.js';
import type { Describe } from '../../api/mount.js';
import type { SharedFiles } from '../../api/shared-files.js';
import type { OutdatedCaches } from '../cache/outdated-caches.js';
import type { Validity } from '../wire/encode.js';
import type { MountState } from '../session/mount-state.js';
import type { ReplyOutbox } from '../session/outbox.js';
import type { Priming } from '../cache/priming.js';
import type { RequestMeters } from '../session/meters.js';
import type { KernelFeatures } from '../wire/kernel-features.js';
import type { FuseRequest } from '../wire/request.js';
import type { LookupRetries } from '../session/retries.js';

/**
 * Answers one request, by putting a reply into the outbox or by throwing. It must finish using the request's memory
 * before it returns or first awaits.
 */
export type FuseOperation = (request: FuseRequest) => Awaitable<void>;

export interface FuseContext {
  readonly namespace: Namespace;
  readonly outbox: ReplyOutbox;
  readonly meters: RequestMeters;
  readonly validity: Validity;
  /** Tracks open files, among other things, so that they can be released if the mount ends without RELEASE requests. */
  readonly state: MountState;
  /** The threads that are retrying a path after ESTALE. */
  readonly retries: LookupRetries;
  /** Must be informed of every file that is opened. */
  readonly priming: Priming;
  /** The names that the object store has changed behind the kernel's caches. */
  readonly outdated: Pick<OutdatedCaches, 'inUse' | 'has' | 'renamed'>;
  /** Supplies the `user.ostraka.…` attributes. */
  readonly describe: Describe | undefined;
  /** Is set if other machines change the files too. */
  readonly shared: SharedFiles | undefined;
  kernel(): KernelFeatures;
  /** Records that the namespace has started (positive) or finished (negative) writing this many bytes. */
  writing(bytes: number): void;
  /** Schedules dropping the kernel's cached pages and attributes of this inode. */
  invalidate(ino: Ino): void;
  /** Returns true while the kernel may still have pages of this inode that must be dropped. */
  awaitsInvalidation(ino: Ino): boolean;
  /** Makes the kernel write back and drop this inode's cached content or listing. */
  dropPages(ino: Ino): Promise<void>;
  /** Call this after `dropPages` of an open file. It waits for the writes that the kernel had begun by itself. */
  awaitWriteBack(ino: Ino): Promise<void>;
  /**
   * Makes the kernel forget the cached attributes of this inode. It takes no lock, so a request on the inode may wait
   * for it.
   */
  dropAttributes(ino: Ino): Promise<void>;
  /**
   * Makes the kernel look a name up again before using it. This takes effect once the current request is answered and
   * its directory unlocked.
   */
  dropName(parent: Ino, name: string): void;
}

/**
 * Returns the validity for a reply whose attributes the kernel applies even if a notification has overtaken it
 * (SETATTR, LINK, MKDIR). While the object store is in use, the kernel may not cache those.
 */
export function unorderedValidity({ validity, outdated }: FuseContext): Validity {
  return outdated.inUse ? { ...validity, attributeSeconds: 0 } : validity;
}
