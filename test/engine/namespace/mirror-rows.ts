/** Builds the rows of mirrors by hand, so that a test can hold a mirror in any phase. */
import { parse } from 'valibot';
import { uuid } from '../../../src/base/data/schemas.js';
import {
  encodeMirror,
  type Receipt,
  mirrorKey,
  type TreeState,
} from '../../../src/metadata/index/schema/mirror-rows.js';
import type { Ino } from '../../../src/engine/namespace/api/namespace.js';
import type { PoolNamespace } from '../../../src/engine/filesystem/pool-namespace.js';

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

/** Makes a directory a mirror. With `promoted`, it becomes an ordinary one. */
export async function setMirror(
  { metadataStore, objects }: PoolNamespace,
  directory: Ino,
  receipt?: Receipt | 'promoted',
): Promise<void> {
  const row = receipt === 'promoted' ? undefined : { directory, adopted: true, receipt };
  await objects.changes.first('replicas', async (change) => {
    if (row === undefined) change.delete(mirrorKey(directory));
    else change.put(mirrorKey(directory), encodeMirror(row));
    change.onCommit(() => metadataStore.mirrors.set(directory, row));
  });
}

/** Lets a test change the live rows of a mirror with the calls of the mount, as if they applied received changes. */
export async function asReceiver(namespace: PoolNamespace, act: (live: PoolNamespace) => Promise<void>): Promise<void> {
  const { mirrors } = namespace.metadataStore;
  const rows = mirrors.all();
  for (const { directory } of rows) mirrors.set(directory, undefined);
  await act(namespace);
  for (const row of rows) mirrors.set(row.directory, row);
}
