/**
 * The typed bindings of the calls that make entries in an open directory. They block, so only a command may use them.
 * Each returns a negative errno if it fails. None follows a symbolic link, or replaces an entry.
 *
 * A name has one character for each byte. One with a slash or a NUL, or "..", throws a TypeError. In the calls that set
 * an attribute, the empty name stands for the descriptor itself.
 */

export interface NativeEntries {
  /** Returns a descriptor. A new file has the mode 600. */
  openEntry(fd: number, name: string, flags: number): number;
  /** Makes a directory, a symbolic link or a special file, as the type in `mode` says. Only its owner has access. */
  makeEntry(fd: number, name: string, mode: number, device: number, target: string): number;
  linkEntry(fd: number, name: string, toFd: number, toName: string): number;
  moveEntry(fd: number, name: string, toFd: number, toName: string): number;
  removeEntry(fd: number, name: string, isDirectory: boolean): number;
  entryMode(fd: number, name: string): number;
  /** An id of -1 stays as it is. */
  setEntryOwner(fd: number, name: string, uid: number, gid: number): number;
  setEntryMode(fd: number, name: string, mode: number): number;
  setEntryTimes(
    fd: number,
    name: string,
    accessSeconds: number,
    accessNanoseconds: number,
    modifiedSeconds: number,
    modifiedNanoseconds: number,
  ): number;
  setEntryXattr(fd: number, name: string, key: string, value: Uint8Array): number;
  /** Takes an exclusive lock until the descriptor is closed. It fails with EAGAIN if another one holds it. */
  lockDescriptor(fd: number): number;
  /** Since Linux 5.8, it also reports the writes that have failed since the descriptor was opened. */
  syncFileSystem(fd: number): number;
}
