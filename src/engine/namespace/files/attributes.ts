/**
 * Implements setattr. A new size goes to the write buffer, and so do times while the file has one. Everything else goes
 * to the inode row.
 */
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import type { Clock, Time } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { decodeBytes, encodeBytes } from '../../../metadata/index/schema/dirent-row.js';
import {
  changedInode,
  INODE_HAS_XATTRS,
  TIME_SECONDS_MAX,
  type InodeRow,
} from '../../../metadata/index/schema/inode-row.js';
import { xattrKey } from '../../../metadata/index/schema/tables.js';
import { ACCESS_ACL, aclWithMode, decodePosixAcl, encodePosixAcl } from '../api/acl.js';
import type { MetadataTransaction } from '../transactions/metadata-transaction.js';
import type { Files } from './files.js';
import type { MetadataStore } from '../transactions/metadata-store.js';
import { PERMISSION_BITS, privilegesLost } from '../api/modes.js';
import type { AttributeChange, Attributes, FileCaller, OpenHandle, Ino } from '../api/namespace.js';
import type { GivenTimes } from '../inodes/active-inode.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import { FILE_BYTES_MAX } from '../limits.js';
import type { WriteBack } from '../write/write-back.js';

/** A requested change with its timestamps. */
interface Dated extends Pick<AttributeChange, 'size' | 'mode' | 'uid' | 'gid'> {
  /** Undefined if the request has no times, and only those implied by a new size or owner apply. */
  readonly times: GivenTimes | undefined;
  readonly ctime: Time;
  /** True if the mode, user or group changes. */
  readonly owned: boolean;
  /** The open file through which the change was requested. */
  readonly handle: OpenHandle | undefined;
}

/** Clamps a time to the range that a row can store, as the kernel does for other file systems. */
function storable(time: Time | undefined): Time | undefined {
  if (time === undefined || Math.abs(time.seconds) <= TIME_SECONDS_MAX) return time;
  return { seconds: Math.sign(time.seconds) * TIME_SECONDS_MAX, nanoseconds: time.nanoseconds };
}

export class AttributeChanges {
  readonly #metadataStore: MetadataStore;
  readonly #activeInodes: ActiveInodes;
  readonly #files: Files;
  readonly #writeBack: WriteBack;
  readonly #clock: Clock;

  constructor(
    metadataStore: MetadataStore,
    activeInodes: ActiveInodes,
    files: Files,
    writeBack: WriteBack,
    clock: Clock,
  ) {
    this.#metadataStore = metadataStore;
    this.#activeInodes = activeInodes;
    this.#files = files;
    this.#writeBack = writeBack;
    this.#clock = clock;
  }

  set(ino: Ino, wanted: AttributeChange, caller: FileCaller, handle?: OpenHandle): Awaitable<Attributes> {
    const { size, mode, uid, gid } = wanted;
    if (size !== undefined) {
      if (!Number.isSafeInteger(size) || size < 0) refuse('EINVAL', `the size ${size} is out of range`);
      if (size > FILE_BYTES_MAX) refuse('EFBIG', `the size ${size} is out of range`);
    }
    const now = this.#clock.now();
    const atime = wanted.atime === 'now' ? now : storable(wanted.atime);
    const mtime = wanted.mtime === 'now' ? now : storable(wanted.mtime);
    const owned = mode !== undefined || uid !== undefined || gid !== undefined;
    const times = atime === undefined && mtime === undefined ? undefined : { atime, mtime, ctime: now };
    const dated: Dated = { size, mode, uid, gid, times, ctime: now, owned, handle };
    return when(this.#change(ino, dated, caller), () => this.#files.attributes(ino));
  }

  #change(ino: Ino, dated: Dated, caller: FileCaller): Awaitable<void> {
    const { size, times, owned } = dated;
    if (size !== undefined) {
      const truncated = this.#files.truncate(ino, size, caller, times, dated.handle);
      return owned ? when(truncated, () => this.#changeRow(ino, dated, undefined, caller)) : truncated;
    }
    const isFolded = times !== undefined && this.#fold(ino, times);
    return owned || !isFolded ? this.#changeRow(ino, dated, isFolded ? undefined : times, caller) : undefined;
  }

  #changeRow(
    ino: Ino,
    { mode, uid, gid, ctime }: Dated,
    times: GivenTimes | undefined,
    caller: FileCaller,
  ): Awaitable<void> {
    const changed = this.#metadataStore.change((change) =>
      when(change.inode(ino), (committed) => {
        const row = committed ?? this.#activeInodes.ghost(ino) ?? refuse('ESTALE', 'the file does not exist any more');
        let newMode = mode === undefined ? row.mode : (row.mode & ~PERMISSION_BITS) | (mode & PERMISSION_BITS);
        if (mode === undefined && (uid !== undefined || gid !== undefined)) newMode &= ~privilegesLost(row, caller);
        const updated = changedInode(row, { atime: times?.atime, mtime: times?.mtime, mode: newMode, uid, gid, ctime });
        if (committed === undefined) {
          this.#activeInodes.changeGhost(updated);
          return;
        }
        if (mode !== undefined) {
          change.onCommit(() => {
            // Earlier writes must not clear bits of the mode that is set now.
            const active = this.#activeInodes.get(ino);
            for (const writeBuffer of [active?.committing, active?.current]) {
              if (writeBuffer !== undefined) writeBuffer.modeLost = 0;
            }
          });
        }
        return when(mode === undefined ? undefined : this.#changeAcl(change, row, newMode), () => {
          change.putInode(updated);
          caller.recordChange?.(change);
        });
      }),
    );
    return when(changed, ({ position }) => {
      const active = this.#activeInodes.get(ino);
      // With durability=close, a close waits for this change too.
      if (active !== undefined && position > 0) active.position = position;
    });
  }

  /** Updates the ACL to match a new mode. */
  #changeAcl(change: MetadataTransaction, row: InodeRow, mode: number): Awaitable<void> {
    if ((row.flags & INODE_HAS_XATTRS) === 0) return;
    const key = xattrKey(row.ino, ACCESS_ACL);
    return when(change.get(key), (value) => {
      if (value !== undefined) {
        const oldAcl = decodePosixAcl(decodeBytes(value, 'xattr'));
        const newAcl = aclWithMode(oldAcl, mode);
        change.put(key, encodeBytes(encodePosixAcl(newAcl)));
      }
    });
  }

  /** Puts the times in the write buffer, if there is one, because its commit would replace those of the row. */
  #fold(ino: Ino, times: GivenTimes): boolean {
    const active = this.#activeInodes.get(ino);
    if (active?.top === undefined) return false;
    this.#writeBack.date(active, times);
    return true;
  }
}
