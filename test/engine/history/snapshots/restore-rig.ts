/** Restores from a snapshot, checks the rows, and returns what was left out. */
import { must } from '../../../../src/base/assert.js';
import type { SnapshotRestoreOptions, RestoreProgress } from '../../../../src/engine/namespace/api/snapshots.js';
import { checkRows } from '../../namespace/check.js';
import type { Pool } from '../../namespace/fixture.js';

const namesOf = (path: string): string[] => path.split('/').filter((name) => name !== '');

/**
 * Restores from the snapshot "s". `omissions` has the kind and the path of each, and `reasons` the texts of omissions
 * and failures.
 */
export async function restore(
  { namespace, index }: Pool,
  path: string,
  { to = path, ...options }: SnapshotRestoreOptions & { readonly to?: string } = {},
): Promise<RestoreProgress & { omissions: string[]; reasons: string }> {
  const omissions: string[] = [];
  const reasons: string[] = [];
  const progress = await namespace.snapshots.restore(
    must(namespace.snapshots.get('s'), 'the snapshot'),
    namesOf(path),
    namesOf(to),
    {
      onOmission: ({ kind, path: at, reason }) => {
        omissions.push(`${kind} /${at.join('/')}`);
        reasons.push(reason);
      },
      onFailure: (_, reason) => reasons.push(reason),
      ...options,
    },
  );
  await namespace.idle();
  await checkRows(index);
  return { ...progress, omissions, reasons: reasons.join('\n') };
}

export async function inoAt({ namespace }: Pool, path: string): Promise<number> {
  let ino = 1;
  for (const name of namesOf(path)) ({ ino } = must(await namespace.lookup(ino, name), path));
  return ino;
}
