/** Finds and adds the protections that a new bucket has, and that one of an earlier release may lack (I24). */
import { ACCESS_SETTINGS, keepsOldPublicAcls } from '../../engine/namespace/api/access-settings.js';
import { HELD } from '../../engine/namespace/api/held-access.js';
import type { Bucket } from '../../engine/namespace/api/object-store.js';
import type { OperationContext } from '../api/operation-context.js';
import type { AccessProtection } from './reports.js';

type Context = Pick<OperationContext, 'pool' | 'store'>;

/** What the operator has switched off is not missing. */
export async function listMissingProtections({ pool }: Context, bucket: Bucket): Promise<AccessProtection[]> {
  const { metadataStore } = pool.namespace;
  const { settings, directory, madeDirectory } = bucket;
  // All else in a mirror follows its source.
  if ((await metadataStore.mirrors.around(directory)) !== undefined) {
    return settings.has(ACCESS_SETTINGS.hold) ? [] : ['hold'];
  }

  const missing: AccessProtection[] = [];
  const row = madeDirectory ? await metadataStore.inode(directory) : undefined;
  if (row !== undefined && (row.mode & 0o007) !== 0) missing.push('closed-directory');
  if (!madeDirectory && !settings.has(ACCESS_SETTINGS.filePermissions)) missing.push('file-permissions');
  if (keepsOldPublicAcls(settings) && !settings.has(ACCESS_SETTINGS.acls)) missing.push('no-public-acls');
  return missing;
}

export async function addMissingProtections(context: Context, bucket: Bucket): Promise<void> {
  const { buckets } = context.store;
  const remedies: Record<AccessProtection, () => Promise<void>> = {
    'closed-directory': () => buckets.closeDirectory(bucket, {}),
    'file-permissions': () => buckets.configure(bucket, ACCESS_SETTINGS.filePermissions, 'on'),
    'no-public-acls': () => buckets.configure(bucket, ACCESS_SETTINGS.ignoresPublicAcls, ''),
    hold: () => buckets.configure(bucket, ACCESS_SETTINGS.hold, HELD),
  };
  for (const protection of await listMissingProtections(context, bucket)) await remedies[protection]();
}
