/** Finds the directories of a point that keep users from a path in it. */
import { ACCESS_ACL } from '../../../engine/namespace/api/acl.js';
import { type PrivateAncestors, ancestorIdentity } from '../../../engine/namespace/api/restore-plan.js';
import { isOpenMode } from '../../../engine/namespace/tree/private-paths.js';
import type { TreeReference } from './log.js';
import type { RepositoryDependencies } from './dependencies.js';
import { decodeAttributes, decodeLinkRow, nameKey, ROW, rowKey } from './rows.js';

/**
 * Returns the directories above a path whose mode or ACL may keep users out.
 * @throws OperatingError, also if the point lacks the path
 */
export async function readPrivateAncestors(
  store: RepositoryDependencies,
  { root, top }: TreeReference,
  path: readonly string[],
): Promise<PrivateAncestors> {
  const get = async (key: string): Promise<string | undefined> =>
    (await store.trees.page(root, key, `${key}\0`)).values[0];
  const found: string[] = [];
  let id = top;
  for (const name of path) {
    const attributes = decodeAttributes((await get(rowKey(id, ROW.attributes))) ?? '');
    if (!isOpenMode(attributes.mode) || (await get(rowKey(id, ROW.xattr, ACCESS_ACL))) !== undefined) {
      found.push(ancestorIdentity(attributes));
    }
    const key = nameKey(id, name);
    const link = await get(key);
    id = decodeLinkRow(key, link ?? '').id;
  }
  return found;
}
