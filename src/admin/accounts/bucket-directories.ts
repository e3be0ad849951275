/** Keeps the directory of a bucket with the local user as whom its owner stores files (I24). */
import { S_ISGID } from '../../engine/namespace/api/modes.js';
import type { Bucket } from '../../engine/namespace/api/object-store.js';
import { UNPRIVILEGED_ID } from '../../engine/objects/accounts/account-store.js';
import type { OperationContext } from '../api/operation-context.js';

type Context = Pick<OperationContext, 'pool' | 'store'>;

/** Gives a closed directory to the bucket's new owner or uid, so that the former one cannot enter it any more. */
export async function handOverDirectory({ pool, store }: Context, bucket: Bucket): Promise<void> {
  const row = bucket.madeDirectory ? await pool.namespace.metadataStore.inode(bucket.directory) : undefined;
  if (row === undefined || (row.mode & 0o007) !== 0) return;
  const { uid = UNPRIVILEGED_ID } = bucket.files ?? store.accounts.user(bucket.owner) ?? {};
  await store.buckets.closeDirectory(bucket, { uid, group: (row.mode & S_ISGID) === 0 ? undefined : row.gid });
}
