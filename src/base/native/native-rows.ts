/** The typed door to the native module that writes and verifies rows of the index (native/io/rows.h). For `index/` alone. */
import { loadNative, nativePath } from './native-io.js';

export interface NativeRows {
  /** For SQLite, which loads it as an extension. */
  readonly path: string;
  /**
   * Finds the net effect of log entries (native/io/batch.h), for `write_rows` on this thread, in place of the one before. They must not change while it is used.
   * @returns how many rows it has, or -EBADMSG
   */
  readonly stageBatch: (entries: Uint8Array) => number;
}

let loaded: NativeRows | undefined;

/**
 * The native module.
 * @throws OperatingError ENOENT when it was not built.
 */
export function nativeRows(): NativeRows {
  const path = nativePath('rows');
  return (loaded ??= { ...(loadNative(path) as Omit<NativeRows, 'path'>), path });
}
