/** What the parts of the world need of it. `World` describes the members. */
import type { AnswerOf, InputOf, Verb } from '../../../src/admin/operations.js';
import type { Teardown, TestPool } from '../../support/pool.js';

export interface Machine extends Teardown {
  readonly pool: TestPool;
  readonly program: string;
  readonly programs: string;
  readonly log: (line: string) => void;
  readonly call: <V extends Verb>(verb: V, fields: InputOf<V>) => Promise<AnswerOf<V>>;
  fresh(kind: string): string;
  scratch(kind: string): string;
  tryJob(kind: string): Promise<AnswerOf<'job'>['job']>;
  start(): Promise<void>;
  crash(): Promise<void>;
  get(name: string): Promise<Buffer>;
  put(name: string, content: Buffer | string): Promise<string>;
  verifyFiles(): Promise<void>;
}
