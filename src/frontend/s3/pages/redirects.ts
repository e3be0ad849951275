/** Builds the redirects of a website. A visitor chooses the key, so it must never decide the host. */
import { percentEncode, percentEncodePath } from '../../../base/values/percent-encoding.js';
import type { S3Request, S3Response } from '../api/exchange.js';
import type { RoutingRule, Website } from '../website/configuration.js';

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
 * Applies the first rule that matches, if there is one.
 * @param status that of the error, or undefined before the page is read
 */
export function redirectByRule(request: S3Request, website: Website, status?: number): S3Response | undefined {
  if (website.RedirectAllRequestsTo !== undefined) return follow(request, { Redirect: website.RedirectAllRequestsTo });
  const rule = website.RoutingRules?.find(
    ({ Condition }) =>
      Condition?.HttpErrorCodeReturnedEquals === status?.toString() &&
      request.key.startsWith(Condition?.KeyPrefixEquals ?? ''),
  );
  return rule && follow(request, rule);
}

/** Returns the redirect to the request's path with a slash appended. */
export function redirectToFolder(request: S3Request): S3Response {
  // A browser would take what follows two slashes for a host.
  return redirect(302, `/${percentEncodePath(request.key).replace(/^\//, '%2F')}/`, request);
}
