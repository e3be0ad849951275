/** Builds the console's responses, other than those with user content. */
import { Buffer } from 'node:buffer';
import { asOperatingError, type ErrnoName } from '../../base/errors.js';
import { MirrorError } from '../../engine/namespace/api/mirror-error.js';
import type { S3Response } from '../s3/api/exchange.js';
import { S3Error } from '../s3/protocol/errors.js';
import type { ErrorAnswer } from './api/messages.js';

type Headers = S3Response['headers'];

/** The security headers that every response of the console gets. */
export const COMMON_HEADERS = {
  'x-content-type-options': 'nosniff',
  'x-frame-options': 'DENY',
  'referrer-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
};

/** If a browser opens a response with these as a page, that page runs no script and has no origin. */
export const INERT_HEADERS = {
  'content-security-policy': "sandbox; default-src 'none'; frame-ancestors 'none'",
  'cache-control': 'no-store',
};

const STATUS_OF: Readonly<Partial<Record<ErrnoName, number>>> = {
  EPERM: 403,
  EACCES: 403,
  ENOENT: 404,
  EEXIST: 409,
  EBUSY: 409,
  ENOTEMPTY: 409,
  E2BIG: 413,
  EIO: 500,
  EAGAIN: 503,
  EROFS: 503,
  ECONNRESET: 503,
  ENOTCONN: 503,
  ENOSPC: 507,
  EDQUOT: 507,
};

export function bytesResponse(status: number, type: string, data: Uint8Array, headers?: Headers): S3Response {
  const content = (async function* () {
    yield data;
  })();
  return {
    status,
    headers: { ...INERT_HEADERS, ...headers, 'content-type': type, 'content-length': data.length },
    content,
  };
}

export function textResponse(status: number, text: string, type = 'text/plain; charset=utf-8'): S3Response {
  return bytesResponse(status, type, Buffer.from(text));
}

export function jsonResponse(value: unknown, headers?: Headers, status = 200): S3Response {
  return bytesResponse(status, 'application/json', Buffer.from(JSON.stringify(value ?? null)), headers);
}

export function errorResponse(status: number, error: ErrorAnswer['error'], headers?: Headers): S3Response {
  return jsonResponse({ error }, headers, status);
}

/** Converts a thrown error to an error response. @throws `thrown` itself if it is a programmer error */
export function failureResponse(thrown: unknown): S3Response {
  if (thrown instanceof S3Error) {
    return errorResponse(thrown.status, { code: thrown.s3Code, message: thrown.message }, thrown.headers);
  }
  const { code, message, hint, path, subcode, field, brief } = asOperatingError(thrown);
  const named = path === undefined || message.includes(path) ? message : `${message}: ${path}`;
  return errorResponse(thrown instanceof MirrorError ? 403 : (STATUS_OF[code] ?? 400), {
    code,
    message: named,
    hint,
    subcode,
    ...(field !== undefined && { field, brief }),
  });
}
