/** Stores one version through the object store, as a client or as a migration does. */
import { createHash } from 'node:crypto';
import type { ServedStore } from '../../../src/frontend/s3/api/store.js';
import type { Bucket, Draft, ObjectSummary } from '../../../src/engine/namespace/api/object-store.js';
import { ImportedVersions, type VersionState } from '../../../src/engine/objects/imports/imported-versions.js';
import type { PoolNamespace } from '../../../src/engine/filesystem/pool-namespace.js';
import type { ModelLock } from './version-model.js';

export const owner = { uid: 0, gid: 0, name: 'ann' };

const describe = (content: Buffer) => ({
  owner,
  etag: createHash('md5').update(content).digest('hex'),
  metadata: new Map([['meta.a', 'b']]),
});

async function withDraft<T>(
  store: ServedStore,
  bucket: Bucket,
  key: string,
  content: Buffer,
  use: (draft: Draft) => Promise<T>,
): Promise<T> {
  const draft = await store.draft(bucket, key, content.length);
  try {
    await draft.write(content);
    return await use(draft);
  } finally {
    await draft.close();
  }
}

export function putObject(
  store: ServedStore,
  bucket: Bucket,
  key: string,
  content: Buffer,
  lock: ModelLock,
): Promise<ObjectSummary> {
  return withDraft(store, bucket, key, content, (draft) =>
    store.put(bucket, key, draft, { ...describe(content), lock }),
  );
}

/** Without content, the version is a delete marker. */
export async function importVersion(
  namespace: PoolNamespace,
  bucket: Bucket,
  key: string,
  content: Buffer | undefined,
  seconds: number,
): Promise<VersionState> {
  const { objects, activity } = namespace;
  const imports = new ImportedVersions(objects, activity);
  const present = await objects.versions.of(bucket, key, 1000);
  const seen = { latest: present[0], nullVersion: present.find(({ version }) => version === 0) };
  const arrival = {
    key,
    id: String(seconds),
    modified: { seconds, nanoseconds: 0 },
    isNull: bucket.versioning !== 'enabled',
    ...seen,
  };
  const added = await (content === undefined
    ? imports.addMarker(bucket, arrival)
    : withDraft(objects, bucket, key, content, (draft) =>
        imports.put(bucket, arrival, draft, { ...describe(content), parts: [] }),
      ));
  await objects.settled();
  return added;
}
