/** Turns an S3 request into lines of the audit log. It runs for every request. */
import { Buffer } from 'node:buffer';
import { printableJson } from '../../../base/printable.js';
import type { EndedRequest } from '../../../frontend/s3/api/audit.js';
import type { RequestNotes } from '../../../frontend/s3/api/caller.js';
import { DETAIL_BYTES_MAX, NAME_LENGTH_MAX, TEXT_LENGTH_MAX } from './limits.js';
import { bounded, type AuditLine, type AuditResult } from './line.js';

/** The longest key or path. It holds a copy's source: a bucket, a key of 1,024 bytes and a version. */
const PATH_LENGTH_MAX = 1200;

/** A client that encodes the "?" of a presigned URL sends the query as part of the path. */
const QUERY_IN_PATH =
  /(?:X-Amz-(?:Algorithm|Credential|Signature|Security-Token)|AWSAccessKeyId|Signature)(?:=|%3D)[^]*/i;

const TOKEN_ERRORS: ReadonlySet<string | undefined> = new Set([
  'ExpiredToken',
  'InvalidToken',
  'ExpiredTokenException',
  'InvalidIdentityToken',
]);

function resultOf({ status, error, complete }: EndedRequest): AuditResult {
  if (error === 'SlowDown') return 'throttled';
  if (((status === 401 || status === 403) && error !== 'QuotaExceeded') || TOKEN_ERRORS.has(error)) return 'denied';
  if (!complete) return 'aborted';
  return error === undefined && status < 400 ? 'ok' : 'failed';
}

export function requestLine(
  request: EndedRequest,
  time: string,
  userOfKey: (id: string) => string | undefined,
): AuditLine {
  const { notes, claimedKeyId } = request;
  const { identity, requested } = notes;
  const session = identity?.session;
  const result = resultOf(request);
  let bucket = request.bucket;
  let key = notes.key ?? request.key;
  if (identity === undefined) {
    bucket = bucket.replace(QUERY_IN_PATH, '…');
    key = key.replace(QUERY_IN_PATH, '…');
  }
  const claimedUser = claimedKeyId === undefined ? undefined : userOfKey(claimedKeyId);
  const refused = result === 'denied' || result === 'throttled';
  return {
    time,
    kind: identity === undefined || refused ? 'untrusted' : 'authenticated',
    request_id: request.id,
    address: bounded(request.address, NAME_LENGTH_MAX),
    user: bounded(identity?.person?.shownName ?? identity?.user.name ?? notes.tokenUser, TEXT_LENGTH_MAX),
    access_key: identity?.keyId,
    claimed_key: claimedUser === undefined ? undefined : claimedKeyId,
    claimed_user: claimedUser,
    session_key: session?.keyId ?? requested?.keyId,
    role: session?.role?.name ?? requested?.role,
    session: bounded(session?.role?.session ?? requested?.session, NAME_LENGTH_MAX),
    method: bounded(request.method, NAME_LENGTH_MAX),
    operation: notes.operation,
    bucket: bounded(bucket, NAME_LENGTH_MAX),
    key: bounded(key, PATH_LENGTH_MAX),
    version: bounded(request.version, NAME_LENGTH_MAX),
    source: bounded(notes.source, PATH_LENGTH_MAX),
    result,
    status: request.status,
    error: request.error,
    reason: bounded(notes.refusal, TEXT_LENGTH_MAX),
    bytes_in: request.bytesIn,
    bytes_out: request.bytesOut,
    duration_ms: Math.round(request.durationMs),
    user_agent: bounded(request.userAgent, TEXT_LENGTH_MAX),
  };
}

/** Anything but the printable ASCII characters that a JSON string can hold as they are. */
const NEEDS_ESCAPING = /[^ !#-[\]-~]/;

function field(start: string, value: string | undefined): string {
  if (value === undefined) return '';
  return NEEDS_ESCAPING.test(value) ? start + printableJson(JSON.stringify(value)) : `${start}"${value}"`;
}

/** Equals `lineText` for a result of `requestLine`, in about half the time. */
export function requestText(line: AuditLine): string {
  return (
    `{"time":"${line.time}","kind":"${line.kind}"` +
    field(',"request_id":', line.request_id) +
    field(',"address":', line.address) +
    field(',"user":', line.user) +
    field(',"access_key":', line.access_key) +
    field(',"claimed_key":', line.claimed_key) +
    field(',"claimed_user":', line.claimed_user) +
    field(',"session_key":', line.session_key) +
    field(',"role":', line.role) +
    field(',"session":', line.session) +
    field(',"method":', line.method) +
    field(',"operation":', line.operation) +
    field(',"bucket":', line.bucket) +
    field(',"key":', line.key) +
    field(',"version":', line.version) +
    field(',"source":', line.source) +
    `,"result":"${line.result}","status":${line.status ?? 0}` +
    field(',"error":', line.error) +
    field(',"reason":', line.reason) +
    `,"bytes_in":${line.bytes_in ?? 0},"bytes_out":${line.bytes_out ?? 0},"duration_ms":${line.duration_ms ?? 0}` +
    field(',"user_agent":', line.user_agent) +
    '}\n'
  );
}

/**
 * Adds the keys of a DeleteObjects to its line. Keys that do not fit go into further lines, because a client could
 * otherwise hide a deletion behind long keys.
 */
export function* deletionLines(line: AuditLine, all: NonNullable<RequestNotes['deletions']>): Generator<AuditLine> {
  // A request in which every key was denied is a refusal, although its status is 200.
  const denied = all.length > 0 && all.every(({ error }) => error === 'AccessDenied');
  let head: AuditLine = denied ? { ...line, kind: 'untrusted', result: 'denied' } : line;
  let deletions: unknown[] = [];
  let usedBytes = 0;
  for (const { key, version, error } of all) {
    const deletion = { key: bounded(key, PATH_LENGTH_MAX), version: bounded(version, NAME_LENGTH_MAX), error };
    const bytes = Buffer.byteLength(printableJson(JSON.stringify(deletion))) + 1;
    if (usedBytes + bytes > DETAIL_BYTES_MAX) {
      yield { ...head, deletions };
      head = { ...head, bytes_in: 0, bytes_out: 0, continued: true };
      deletions = [];
      usedBytes = 0;
    }
    deletions.push(deletion);
    usedBytes += bytes;
  }
  yield { ...head, deletions };
}
