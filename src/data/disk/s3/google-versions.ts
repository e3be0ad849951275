/**
 * Adapts the listings of versions of Google Cloud Storage. It names versions by their generation, a number that grows,
 * and lists them in the order of that number.
 */
import { OperatingError } from '../../../base/errors.js';
import type { AnswerElement } from './answers.js';
import type { StoreVersion, StoreVersionPage } from './versioned-client.js';

/** Asks for S3's names of the elements. Google refuses a request that mixes x-goog and x-amz headers. */
export const GOOGLE_LISTING_HEADERS = { 'x-amz-interop-list-objects-format': 'enabled' };

/** Whether a page has Google's own names, and so no version ids. */
export function isGoogleListing(page: AnswerElement): boolean {
  return page
    .all('Version')
    .some((entry) => entry.first('Generation') !== undefined && entry.first('VersionId') === undefined);
}

function compare(a: StoreVersion, b: StoreVersion): number {
  if (a.key !== b.key) return a.key < b.key ? -1 : 1;
  return b.version.localeCompare(a.version, 'en', { numeric: true });
}

/**
 * Puts the versions of each key into S3's order. A key that may continue on the next page is left for that page.
 * @throws OperatingError EIO if the versions of one key fill a page
 */
export function sortVersionPage({ versions, next }: StoreVersionPage, disk: string): StoreVersionPage {
  const openKey = versions.at(-1)?.key;
  if (next === undefined || openKey === undefined) return { versions: [...versions].sort(compare), next };
  const whole = versions.filter(({ key }) => key !== openKey);
  const last = whole.at(-1);
  if (last === undefined) {
    throw new OperatingError('EIO', 'an object has more versions than one page of a listing holds', {
      disk,
      path: openKey,
      hint: 'Delete its later versions in the store. The oldest one belongs to the backup.',
    });
  }
  return { versions: whole.sort(compare), next: { key: last.key, version: last.version } };
}
