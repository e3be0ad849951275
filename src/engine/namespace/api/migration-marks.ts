/**
 * The marks that a migration leaves on buckets and versions. ../../../copies/migration/README.md describes their
 * formats.
 */
import { unescape } from 'node:querystring';
import { sha256Of } from '../../../base/crypto/sha256.js';
import { toMs } from './locks.js';
import type { ObjectInfo } from './object-store.js';

/** The setting of a bucket that a migration has copied. */
export const MIGRATION_SETTING = 'migration';
/** The entry of an object's metadata that holds the mark. The S3 API neither shows nor copies it. */
export const MARK_ENTRY = 'migrated';

/** The digests of what the source had when the version was last copied or updated. */
export interface MigrationMark {
  /** The version's id at the source, percent-encoded. */
  readonly id: string;
  readonly tags: string;
  readonly lock: string;
  /** The source has twice sent the same bytes, which contradict its own ETag or checksum. */
  readonly isSuspect: boolean;
}

/** Returns a short digest of a text, or "-" for an empty one. */
export const shortDigest = (text: string): string =>
  text === '' ? '-' : sha256Of(text).toString('base64url').slice(0, 12);

/** Decodes the id with which a mark begins. */
export const parseSourceId = (mark: string): string => unescape(mark.split(' ')[0] ?? '');

type Content = Pick<ObjectInfo, 'key' | 'modified' | 'etag'>;

const contentDigest = ({ key, modified, etag }: Content): string => shortDigest(`${toMs(modified)} ${etag} ${key}`);

/** Encodes a version's mark, with a digest of the content that it applies to. */
export function markText(content: Content, { id, tags, lock, isSuspect }: MigrationMark): string {
  return `${id} ${contentDigest(content)} ${tags} ${lock}${isSuspect ? ' suspect' : ''}`;
}

/**
 * Returns the mark in an object's metadata, or undefined if no mark matches the object's content. A file that was
 * written to, copied or renamed through the mount keeps its attributes, but the mark then does not count.
 */
export function readMigrationMark(info: Content & Pick<ObjectInfo, 'metadata'>): MigrationMark | undefined {
  const [id = '', content, tags = '', lock = '', note] = info.metadata.get(MARK_ENTRY)?.split(' ') ?? [];
  return content === contentDigest(info) ? { id, tags, lock, isSuspect: note === 'suspect' } : undefined;
}
