/** Answers a visitor of a website. Every object is read with the rights of an anonymous GetObject. */
import { percentEncode, percentEncodePath } from '../../../base/values/percent-encoding.js';
import type { S3Request, S3Response } from '../api/exchange.js';
import { demandOnOpening, findBucket } from '../calls/access.js';
import type { BucketCall, S3Context } from '../calls/call.js';
import { metadataHeaders, REDIRECT_HEADER } from '../calls/metadata.js';
import { withRequester } from '../calls/requester.js';
import { answerRead, withObject } from '../operations/reading.js';
import { asS3Error, type S3Error } from '../protocol/errors.js';
import { errorHeaders } from '../protocol/website.js';
import { requiredWebsite, type Website, type RoutingRule } from '../website/configuration.js';

/** Policies can test these. */
const OF_VISITOR = ['referer', 'user-agent'];
const OF_PAGE = [
  ...OF_VISITOR,
  'range',
  'if-range',
  'if-match',
  'if-none-match',
  'if-modified-since',
  'if-unmodified-since',
];

/** Reads an object, and passes on only the headers in `names`. */
async function read(
  site: BucketCall,
  key: string,
  names: readonly string[],
  method = site.request.method,
): Promise<S3Response | S3Error> {
  const headers = new Map([...site.request.headers].filter(([name]) => names.includes(name)));
  const call = { ...site, request: { ...site.request, method, key, headers } };
  const name = { bucket: site.bucket, key, version: undefined };
  try {
    return await withObject(call, name, await demandOnOpening(call, 's3:GetObject', name), (reader) => {
      const location = metadataHeaders(reader.info)[REDIRECT_HEADER];
      return location === undefined
        ? answerRead(call, reader)
        : Promise.resolve({ status: 301, headers: { location } });
    });
  } catch (thrown) {
    return asS3Error(thrown);
  }
}

async function answerError(call: BucketCall, website: Website, error: S3Error): Promise<S3Response> {
  const redirect = redirectByRule(call.request, website, error.status);
  if (redirect !== undefined) return redirect;
  // A browser that asked for a range or under a condition expects no page.
  const key = error.status === 403 || error.status === 404 ? website.ErrorDocument?.Key : undefined;
  const page = key === undefined ? error : await read(call, key, OF_VISITOR);
  if (page instanceof Error) throw error;
  if (page.status !== 200) return page;
  return {
    ...page,
    status: error.status,
    headers: { ...page.headers, 'accept-ranges': undefined, ...errorHeaders(error) },
  };
}

/**
 * Returns the page or the redirect that a website has for a request.
 * @throws S3Error if the website has no page for the error
 */
export async function servePage(context: S3Context, request: S3Request): Promise<S3Response> {
  const outer = { ...context, request };
  const named = findBucket(outer, request.bucket, undefined);
  const call = { ...outer, bucket: withRequester(outer, 's3:GetObject', named, request.key) };
  const website = requiredWebsite(call.bucket);
  const redirect = redirectByRule(request, website);
  if (redirect !== undefined) return redirect;
  const { key } = request;
  const index = website.IndexDocument?.Suffix ?? '';
  const isFolder = key === '' || key.endsWith('/');
  const page = await read(call, isFolder ? key + index : key, OF_PAGE);
  if (!(page instanceof Error)) return page;
  const mayBeFolder = !isFolder && (page.status === 403 || page.status === 404);
  if (!mayBeFolder || (await read(call, `${key}/${index}`, OF_VISITOR, 'HEAD')) instanceof Error) {
    return answerError(call, website, page);
  }
  request.notes.refusal = undefined;
  return redirectToFolder(request);
}

/** Encodes only what a URL cannot hold, so that a rule can add a query or a fragment. */
const printable = (text: string): string => text.replace(/[^!-~]+/g, percentEncode);

/** Adds the request's query, unless the URL has its own. */
function redirect(status: number, url: string, { search = '' }: S3Request): S3Response {
  return { status, headers: { location: url.includes('?') ? url : url.replace(/#|$/, (mark) => search + mark) } };
}

function originOf({ bucketUrl }: S3Request, { Protocol, HostName }: RoutingRule['Redirect']): string {
  const [scheme = '', host = ''] = bucketUrl.split('://');
  // The request's port does not speak the other protocol.
  const own = (Protocol ?? scheme) === scheme ? host : host.replace(/:\d+$/, '');
  return `${Protocol ?? scheme}://${HostName?.replace(/\/$/, '') ?? own}`;
}

function follow(request: S3Request, { Condition, Redirect }: RoutingRule): S3Response {
  const { ReplaceKeyWith: whole, ReplaceKeyPrefixWith: prefix, HttpRedirectCode: code = '301' } = Redirect;
  const kept = prefix === undefined ? request.key : request.key.slice(Condition?.KeyPrefixEquals?.length ?? 0);
  const path = whole === undefined ? printable(prefix ?? '') + percentEncodePath(kept) : printable(whole);
  return redirect(Number(code), `${originOf(request, Redirect)}/${path}`, request);
}

/**
 * Applies the first rule that matches, if there is one. A visitor chooses the key, so it must never decide the host.
 * @param status that of the error, or undefined before the page is read
 */
function redirectByRule(request: S3Request, website: Website, status?: number): S3Response | undefined {
  if (website.RedirectAllRequestsTo !== undefined) return follow(request, { Redirect: website.RedirectAllRequestsTo });
  const rule = website.RoutingRules?.find(
    ({ Condition }) =>
      Condition?.HttpErrorCodeReturnedEquals === status?.toString() &&
      request.key.startsWith(Condition?.KeyPrefixEquals ?? ''),
  );
  return rule && follow(request, rule);
}

/** Returns the redirect to the request's path with a slash appended. */
function redirectToFolder(request: S3Request): S3Response {
  // A browser would take what follows two slashes for a host.
  return redirect(302, `/${percentEncodePath(request.key).replace(/^\//, '%2F')}/`, request);
}
