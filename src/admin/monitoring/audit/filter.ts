/**
 * Decides which lines of the audit log a search returns. A file may have been edited, so no field is trusted to have
 * its type.
 */
import { LINES_DROPPED, type AuditLine } from './line.js';

/** A line as a search has parsed it. Only `time` is known to have its type. */
export type FoundLine = Readonly<Partial<Record<keyof AuditLine, unknown>>> & { readonly time: string };

/** One value, or several of which one must match. */
export type AnyOf<T> = T | T[] | undefined;

function allows<T>(wanted: AnyOf<T>, test: (value: T) => boolean): boolean {
  if (wanted === undefined) return true;
  return Array.isArray(wanted) ? wanted.some(test) : test(wanted);
}

/** The conditions of a search. A line must meet every condition that is given. */
export interface AuditFilter {
  /** The range includes its start, and excludes its end. */
  readonly sinceMs?: number | undefined;
  readonly untilMs?: number | undefined;
  /** The user that acted, or that an administrative action concerned. */
  readonly user?: AnyOf<string>;
  readonly accessKey?: AnyOf<string>;
  /**
   * The buckets and the key prefixes to select. Both also match the source of a copy, and the keys of a DeleteObjects.
   */
  readonly bucket?: AnyOf<string>;
  readonly prefix?: AnyOf<string>;
  /** In any case of letters. */
  readonly operation?: AnyOf<string>;
  readonly address?: AnyOf<(address: string) => boolean>;
  readonly requestId?: AnyOf<string>;
  readonly denied?: boolean | undefined;
  /** Every result but success, which includes denials. */
  readonly failed?: boolean | undefined;
  readonly admin?: boolean | undefined;
}

type Fields = Readonly<Record<string, unknown>>;

/** Returns a value as an object with unknown fields. Anything but an object becomes an empty one. */
export const asFields = (value: unknown): Fields =>
  typeof value === 'object' && value !== null ? (value as Fields) : {};
/** Returns the deletions that the line of a DeleteObjects lists. */
export const listDeletions = ({ deletions }: FoundLine): Fields[] =>
  Array.isArray(deletions) ? deletions.map(asFields) : [];

const equalsInAnyCase = (value: unknown, text: string): boolean =>
  typeof value === 'string' && value.toLowerCase() === text.toLowerCase();

/** Tests all conditions but the time and the kind, which a search tests before it parses a line. */
export function matchesAuditFilter(filter: AuditFilter, line: FoundLine): boolean {
  const { user, accessKey, operation, address, requestId } = filter;
  const details = asFields(line.details);
  if (
    !allows(user, (name) =>
      [line.user, line.claimed_user, line.sudo_user, details.user, details.users].flat().includes(name),
    )
  ) {
    return false;
  }
  const keys = [line.access_key, line.claimed_key, line.session_key, details.access_key, details.old_key];
  if (!allows(accessKey, (id) => keys.includes(id))) return false;
  if (!allows(operation, (name) => equalsInAnyCase(line.operation, name))) return false;
  if (!allows(requestId, (id) => equalsInAnyCase(line.request_id, id))) return false;
  if (!allows(address, (has) => typeof line.address === 'string' && has(line.address))) return false;
  if (filter.denied === true && !wasDenied(line)) return false;
  if (filter.failed === true && !hasFailed(line)) return false;
  return (filter.bucket === undefined && filter.prefix === undefined) || touches(filter, line);
}

function wasDenied(line: FoundLine): boolean {
  return line.result === 'denied' || listDeletions(line).some(({ error }) => error === 'AccessDenied');
}

function hasFailed(line: FoundLine): boolean {
  return (
    (line.result !== 'ok' && line.result !== 'started') || listDeletions(line).some(({ error }) => error !== undefined)
  );
}

function touches({ bucket, prefix }: AuditFilter, line: FoundLine): boolean {
  const fits = (inBucket: unknown, key: unknown): boolean =>
    allows(bucket, (name) => inBucket === name) &&
    allows(prefix, (start) => typeof key === 'string' && key.startsWith(start));
  const details = asFields(line.details);
  const [, sourceBucket, sourceKey] =
    (typeof line.source === 'string' ? /^([^/]*)\/([^]*)$/.exec(line.source) : null) ?? [];
  return (
    fits(line.bucket, line.key) ||
    fits(details.bucket, details.key) ||
    fits(sourceBucket, sourceKey) ||
    listDeletions(line).some(({ key }) => fits(line.bucket, key))
  );
}

/** Returns the number of dropped lines that a line reports, or 0. */
export function countDroppedLines({ operation, dropped }: FoundLine): number {
  return operation === LINES_DROPPED && typeof dropped === 'number' ? dropped : 0;
}
