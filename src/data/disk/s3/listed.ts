/** Converts the entries of S3's listings of objects and of versions. */
import type { _Object } from '@aws-sdk/client-s3';
import { orElse } from '../../../base/errors.js';
import type { ListedObject } from '../object/object-client.js';
import type { AnswerElement } from './answers.js';

type Entry = Pick<_Object, 'Size' | 'LastModified' | 'RestoreStatus'> & { readonly StorageClass?: string | undefined };

/** Objects in these classes cannot be read without a restore. */
export const isArchive = (storageClass: string | undefined): boolean =>
  storageClass === 'GLACIER' || storageClass === 'DEEP_ARCHIVE';

export function listedObject(
  key: string,
  { Size = 0, LastModified, StorageClass, RestoreStatus }: Entry,
): ListedObject {
  const isArchived = isArchive(StorageClass) && RestoreStatus?.RestoreExpiryDate === undefined;
  return { key, bytes: Size, modifiedMs: LastModified?.getTime(), isArchived };
}

function dateOf(text: string | undefined): Date | undefined {
  const ms = Date.parse(text ?? '');
  return Number.isNaN(ms) ? undefined : new Date(ms);
}

/** Reads an element of a listing of objects. */
export function entryOf(element: AnswerElement): Entry & Pick<_Object, 'Key'> {
  return {
    Key: element.textOf('Key'),
    Size: Number(element.textOf('Size') ?? 0),
    LastModified: dateOf(element.textOf('LastModified')),
    StorageClass: element.textOf('StorageClass'),
    RestoreStatus: { RestoreExpiryDate: dateOf(element.first('RestoreStatus')?.textOf('RestoreExpiryDate')) },
  };
}

/**
 * A restored object keeps its class. Not every store knows the option that reveals it, so only a page with such a class
 * asks for it.
 */
export async function withRestoreStatus<
  Page extends { Contents?: Entry[] | undefined; Versions?: Entry[] | undefined },
>(list: (more: { OptionalObjectAttributes?: ['RestoreStatus'] }) => Promise<Page>): Promise<Page> {
  const page = await list({});
  const hasArchived = (page.Contents ?? page.Versions ?? []).some(({ StorageClass }) => isArchive(StorageClass));
  return hasArchived ? list({ OptionalObjectAttributes: ['RestoreStatus'] }).catch(orElse(page)) : page;
}
