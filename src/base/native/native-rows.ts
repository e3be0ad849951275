/** The typed bindings of the native module that writes and verifies index rows. Only index/ uses them. */
import { builtPath, loadNative } from './load-native.js';

export interface NativeRows {
  /** The path from which SQLite loads the module as an extension. */
  readonly path: string;
  /**
   * Computes the net effect of log entries for the next `write_rows` on this thread, replacing the previous batch. The
   * entries must not change while the batch is in use.
   * @returns the number of rows, or -EBADMSG
   */
  readonly stageBatch: (entries: Uint8Array) => number;
}

let loaded: NativeRows | undefined;

/**
 * Returns the native module.
 * @throws OperatingError ENOENT if it was not built
 */
export function nativeRows(): NativeRows {
  const path = builtPath('io', 'ostraka_rows.node');
  loaded ??= { ...(loadNative(path) as Omit<NativeRows, 'path'>), path };
  return loaded;
}
