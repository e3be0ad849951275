/** The directories, the output streams and the source of keys that every verb receives. */
import type { KeyContext } from '../keys/key-context.js';
import type { Output } from './output.js';

export interface Context extends KeyContext {
  readonly output: Output;
}
