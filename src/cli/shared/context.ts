/** The directories and the output streams that every verb receives. */
import type { Folders } from '../../daemon/config/folders.js';
import type { Output } from './output.js';

export interface Context {
  readonly folders: Folders;
  readonly output: Output;
}
