/** The text of a version id, as S3 clients and `ostraka versions` show it. */
import type { VersionId } from './object-store.js';

/** No version ever has this id. */
export const ABSENT_VERSION: VersionId = Number.MAX_SAFE_INTEGER;

export const versionIdText = (id: VersionId): string => (id === 0 ? 'null' : id.toString(16).padStart(16, '0'));

/** Returns undefined for a text that `versionIdText` cannot produce. */
export function parseVersionId(text: string): VersionId | undefined {
  if (text === 'null') return 0;
  return (/^00[01][\da-f]{13}$/.test(text) && parseInt(text, 16)) || undefined;
}
