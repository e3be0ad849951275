/**
 * What the address of websites has in place of the S3 protocol: the bucket is in the host name, and errors are HTML.
 */
import { STATUS_CODES } from 'node:http';
import { isIP } from 'node:net';
import type { S3Response } from '../api/exchange.js';
import type { WebsiteHosts } from '../api/server.js';
import { S3Error } from './errors.js';
import { percentDecode, type RequestUri } from './request-uri.js';

/** The header in which a website's response names its S3 error. */
export const ERROR_CODE = 'x-amz-error-code';

/**
 * The prefix that a cluster's router puts before the path of a request to a website. A leader that knows no websites
 * then refuses the request, and does not take it for S3.
 */
export const WEBSITE_HOP = 'website://router';

const HOST = /^([a-z\d][a-z\d.-]{0,252}?)\.?(:\d{1,5})?$/;

/**
 * Returns the bucket that a Host header names. Cookies ignore ports, so no name under which a browser may know the
 * console is a website.
 * @throws S3Error
 */
export function bucketOfWebsite(host: string | undefined, { domain, reserved }: WebsiteHosts): string {
  const [, name = ''] = HOST.exec(host?.toLowerCase() ?? '') ?? [];
  if (!name.includes('.') || isIP(name) !== 0 || name === domain) {
    throw new S3Error('InvalidRequest', `The host name must name a bucket, as in BUCKET.${domain ?? 'localhost'}.`);
  }
  if (reserved().includes(name)) {
    throw new S3Error('AccessDenied', 'This host name belongs to the console, so it serves no website.');
  }
  const parent = [domain, 'localhost'].find((each) => each !== undefined && name.endsWith(`.${each}`));
  return parent === undefined ? name : name.slice(0, -parent.length - 1);
}

/**
 * Decodes the URL of a request to a bucket's website. The query belongs to the page's scripts, so it is not decoded.
 * @throws S3Error
 */
export function parseWebsiteTarget(method: string, url: string, bucket: string): RequestUri {
  if (!['GET', 'HEAD', 'OPTIONS'].includes(method)) {
    throw new S3Error('MethodNotAllowed', undefined, {
      fields: { Method: method },
      headers: { Allow: 'GET, HEAD, OPTIONS' },
    });
  }
  const [, rawPath, query = ''] = /^(\/[^?]*)(?:\?(.*))?$/s.exec(url) ?? [];
  if (rawPath === undefined) throw new S3Error('InvalidURI');
  const path = percentDecode(rawPath);
  const search =
    query && `?${query.replace(/[^!-~]|#/g, (char) => `%${char.charCodeAt(0).toString(16).padStart(2, '0')}`)}`;
  return { rawPath, path, bucket, virtualHost: true, key: path.slice(1), query: new Map(), search };
}

const escapeHtml = (text: string): string =>
  text.replace(/[&<>"]|[^ -\u{10ffff}]/gu, (char) => `&#${char.charCodeAt(0)};`);

export function errorHeaders({ s3Code, message }: S3Error): S3Response['headers'] {
  return { [ERROR_CODE]: s3Code, 'x-amz-error-message': message };
}

export function errorPage(error: S3Error, requestId: string): S3Response {
  const { status, s3Code, message, fields } = error;
  const items = Object.entries<string | number | undefined>({
    Code: s3Code,
    Message: message,
    ...fields,
    RequestId: requestId,
  })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `<li>${name}: ${escapeHtml(String(value))}</li>\n`);
  const title = `${status} ${STATUS_CODES[status] ?? ''}`;
  return {
    status,
    headers: { ...error.headers, ...errorHeaders(error), 'Content-Security-Policy': "default-src 'none'" },
    documentType: 'text/html; charset=utf-8',
    xml: `<!doctype html>\n<html lang="en">\n<title>${title}</title>\n<h1>${title}</h1>\n<ul>\n${items.join('')}</ul>\n</html>\n`,
  };
}
