/** The typed bindings of native/io's MD5. The state of a stream is a buffer of MD5_STATE_BYTES. */

export const MD5_STATE_BYTES = 128;
export const MD5_THREADS = 4;

export interface NativeMd5 {
  /**
   * Returns true if ISA-L crypto is installed and computes correctly. One thread then hashes up to 16 streams at once.
   */
  md5HasLanes(): boolean;
  startMd5(state: Uint8Array): void;
  /**
   * Adds each piece to the state with the same index. A state may occur more than once, but belongs to one thread,
   * which runs its calls in order. No buffer may change or be detached until the call has resolved, with 0 or a
   * negative errno.
   * @param thread a number below MD5_THREADS
   */
  updateMd5(thread: number, states: readonly Uint8Array[], pieces: readonly Uint8Array[]): Promise<number>;
  /** Fills the 16 bytes of `digest`. */
  finishMd5(state: Uint8Array, digest: Uint8Array): void;
}
