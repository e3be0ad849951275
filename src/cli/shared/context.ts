/** The directories, the output streams and the source of keys that every verb receives. */
import type { DaemonClient } from '../../admin/operations.js';
import type { KeyContext } from '../keys/key-context.js';
import type { Output } from './output.js';

export interface CommandContext extends KeyContext {
  readonly output: Output;
  /** The value of an `--endpoint` before the verb. */
  readonly endpoint?: string | undefined;
  /**
   * Reaches a pool of another machine. While it is set, nothing may be read from `folders`, and no path of the pool may
   * be resolved.
   */
  readonly remote?: ((pool: string | undefined) => DaemonClient) | undefined;
}
