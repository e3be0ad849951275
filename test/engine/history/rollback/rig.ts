/** Rolls an in-memory pool back, and describes all that a rollback must return. */
import { withHold } from '../../../../src/engine/namespace/api/held-access.js';
import { must } from '../../../../src/base/assert.js';
import type { RollbackOptions, RollbackProgress } from '../../../../src/engine/namespace/api/rollback.js';
import { checkRows } from '../../namespace/check.js';
import type { Pool } from '../../namespace/fixture.js';
import { ageless, contentOfReader, md5 } from '../../objects/fixture.js';
import { asCopied, readLive } from '../snapshots/trees.js';

export interface Outcome extends RollbackProgress {
  readonly present: string;
  /** Each has the path and the reason. */
  readonly failures: string[];
  readonly omissions: string[];
}

export async function rollBack(
  { namespace, index }: Pool,
  name: string,
  path = '',
  options: Partial<RollbackOptions> = {},
): Promise<Outcome> {
  const failures: string[] = [];
  const omissions: string[] = [];
  const present = `present-${namespace.snapshots.all().length}`;
  const progress = await namespace.rollbacks.run(
    must(namespace.snapshots.get(name), name),
    path === '' ? [] : path.split('/'),
    {
      presentName: present,
      onFailure: (at, reason) => failures.push(`/${at.join('/')}: ${reason}`),
      onOmission: ({ path: at, reason }) => omissions.push(`/${at.join('/')}: ${reason}`),
      ...options,
    },
  );
  await namespace.idle();
  await checkRows(index);
  return { ...progress, present, failures, omissions };
}

/** Returns the tree, and each bucket with its settings and versions. One that was deleted returns with a hold. */
export async function stateOf({ namespace }: Pool): Promise<unknown[]> {
  const { objects } = namespace;
  const found = asCopied(await readLive(namespace));
  for (const bucket of objects.buckets.all()) {
    found.push({ ...withHold(bucket, undefined), directory: 0, createdSeconds: 0 });
    const { versions } = await objects.versions.list(bucket, {
      prefix: '',
      delimiter: '',
      after: '',
      afterVersion: undefined,
      limit: 1000,
    });
    for (const listed of versions) {
      const version = bucket.versioning === undefined ? undefined : listed.version;
      const reader = listed.isMarker ? undefined : must(await objects.open(bucket, listed.key, version), listed.key);
      found.push({
        ...ageless(listed),
        ...ageless(reader?.info),
        version,
        content: reader && md5(await contentOfReader(reader)),
      });
      await reader?.close();
    }
  }
  return found;
}
