/**
 * Finds the endpoint of a bucket in another region. A request can carry a session token, so it stays within the
 * source's domain.
 */
import { isIP } from 'node:net';

/** Where a response of the source says that a bucket is. */
export interface Redirect {
  readonly bucket: string;
  readonly region: string | undefined;
  /** The host that the error document or the Location header names. It may begin with the bucket's name. */
  readonly host: string | undefined;
}

const AWS_HOST = /^(s3(?:-fips)?(?:\.dualstack)?)(?:[.-][a-z\d-]+)?(\.amazonaws\.com(?:\.cn)?)$/;

/**
 * Returns the endpoint to which a redirect leads. Returns undefined if the redirect must not be followed. The protocol
 * never changes.
 */
export function redirected(from: URL, { bucket, region, host }: Redirect, present = from): URL | undefined {
  // AWS may name an endpoint that serves the bucket only as a virtual host.
  const regional =
    region !== undefined && AWS_HOST.test(from.host) ? from.host.replace(AWS_HOST, `$1.${region}$2`) : undefined;
  const named = regional ?? (host?.startsWith(`${bucket}.`) === true ? host.slice(bucket.length + 1) : host);
  if (named === undefined) return present;
  if (!/^[\w.:[\]-]+$/.test(named) || !URL.canParse(`${from.protocol}//${named}`)) return undefined;
  const to = new URL(`${from.protocol}//${named}`);
  if (from.hostname.includes('.amazonaws.com')) return AWS_HOST.test(to.host) ? to : undefined;
  const labels = from.hostname.split('.');
  const domain = labels.slice(labels.length > 2 ? 1 : 0).join('.');
  return to.hostname === from.hostname ||
    (isIP(from.hostname) === 0 && labels.length > 1 && to.hostname.endsWith(`.${domain}`))
    ? to
    : undefined;
}
