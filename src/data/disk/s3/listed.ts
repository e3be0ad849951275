/** Converts the entries of S3's listings of objects and of versions. */
import { orElse } from '../../../base/errors.js';
import type { ListedObject } from '../object/object-client.js';
import { type AnswerElement, parseDateMs } from './answers.js';
import type { HttpFields } from './bucket-http.js';

/** Objects in these classes cannot be read without a restore. */
export const isArchive = (storageClass: string | undefined): boolean =>
  storageClass === 'GLACIER' || storageClass === 'DEEP_ARCHIVE';

const hasArchiveClass = (entry: AnswerElement): boolean => isArchive(entry.textOf('StorageClass'));

/** Converts one entry of a listing. The key of the result still has the store's prefix. */
export function listedObject(entry: AnswerElement): ListedObject {
  const restoredUntilMs = parseDateMs(entry.first('RestoreStatus')?.textOf('RestoreExpiryDate'));
  return {
    key: entry.textOf('Key') ?? '',
    bytes: Number(entry.textOf('Size') ?? 0),
    modifiedMs: parseDateMs(entry.textOf('LastModified')),
    isArchived: hasArchiveClass(entry) && restoredUntilMs === undefined,
  };
}

/**
 * Requests a page of a listing, and requests it again with the restore status if it has archived objects. A restored
 * object keeps its class. Not every store knows the option that reveals it, so only a page with such a class asks for
 * it.
 */
export async function withRestoreStatus(list: (headers: HttpFields) => Promise<AnswerElement>): Promise<AnswerElement> {
  const page = await list({});
  if (!page.children.some(hasArchiveClass)) return page;
  return list({ 'x-amz-optional-object-attributes': 'RestoreStatus' }).catch(orElse(page));
}
