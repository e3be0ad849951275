/** Builds the rows of replicas by hand, so that a test can hold a replica in any phase. */
import { parse } from 'valibot';
import { uuid } from '../../src/base/data/schemas.js';
import type { Receipt, TreeState } from '../../src/index/schema/replica-rows.js';

const SOURCE = parse(uuid, 'a1'.repeat(16));
export const STATE: TreeState = { id: parse(uuid, 'b2'.repeat(16)), name: 'one', createdSeconds: 7 };

export const receiptOf = (fields: Partial<Receipt>): Receipt => ({
  transfer: { source: SOURCE, path: '/', target: STATE },
  phase: 'staging',
  records: 0,
  data: 0,
  position: { count: 0, offset: 0, hash: 0 },
  recovery: 0,
  promotes: false,
  before: 0,
  ...fields,
});
