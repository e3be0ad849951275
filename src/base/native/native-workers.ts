/**
 * The typed bindings of what the daemon shares with its worker processes: listening sockets, and memory. A negative
 * number is an errno.
 */

export interface NativeWorkers {
  /**
   * Returns the descriptor of a new listening socket. It does not block, and is closed on execve(2).
   * @param address a numeric IP address, or the absolute path of a Unix socket
   */
  listenOn(address: string, port: number, backlog: number): number;
  /**
   * Sets close-on-exec on an inherited listening socket. Returns its port, or 0 for a Unix socket. It fails for any
   * other descriptor.
   */
  adoptListener(descriptor: number): number;
  /** Returns the descriptor of the next connection, or -EAGAIN if none is waiting. */
  accept(listener: number): number;
  /**
   * Resolves when a connection is waiting, which another process may take first. A thread makes one such call at a
   * time.
   */
  awaitConnection(listener: number): Promise<number | undefined>;
  /** Makes the call of `awaitConnection` resolve. It must precede the closing of the socket. */
  stopAwaitingConnection(): void;
  /**
   * Maps a range of a file from `createMemoryFile`, until the result is collected. Its pages are allocated when they
   * are first used.
   * @param grows whether the file is extended if it ends earlier
   */
  mapMemoryFile(descriptor: number, offset: number, bytes: number, grows: boolean): ArrayBuffer | number;
  /** Allocates the huge pages that lie wholly within `memory`, a view of a mapped memory file, if the kernel can. */
  takeHugePages(memory: Uint8Array): void;
  /**
   * Frees the pages that lie wholly within `memory`, a view of a mapped memory file (madvise(2), MADV_REMOVE). All
   * processes then read zeros there.
   */
  removePages(memory: Uint8Array): void;
  /** Asks the kernel to kill this process when its parent ends. */
  endWithParent(): void;
}
