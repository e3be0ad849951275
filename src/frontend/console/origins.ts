/** Decides from a request's headers whether another site may have caused it. */
import { isIP } from 'node:net';
import type { ScreenedRequest } from '../s3/api/application.js';

/** Splits the Host header. Both parts are empty if it is malformed. */
export function splitHostHeader({ headers }: ScreenedRequest): { name: string; port: string } {
  const [, bracketed, plain, port = ''] =
    /^(?:\[([\da-f:.]+)\]|([\w.-]+?)\.?)(?::(\d{1,5}))?$/i.exec(headers.get('host') ?? '') ?? [];
  return { name: (bracketed ?? plain ?? '').toLowerCase(), port };
}

/**
 * Whether the Host header names this server. Another site can point a name of its own at this machine (DNS rebinding),
 * so only known names and plain addresses are accepted.
 */
export function hasKnownHost(request: ScreenedRequest, names: readonly string[]): boolean {
  const { name } = splitHostHeader(request);
  return isIP(name) !== 0 || name === 'localhost' || names.includes(name);
}

/**
 * Whether Origin or Sec-Fetch-Site shows that another site has caused the request. Another port of the same host is
 * another site here. Programs other than browsers send neither header.
 */
export function isFromOtherSite({ headers }: ScreenedRequest): boolean {
  const origin = headers.get('origin');
  const site = headers.get('sec-fetch-site') ?? 'none';
  if (site !== 'none' && site !== 'same-origin') return true;
  return origin !== undefined && origin.replace(/^https?:\/\//, '') !== headers.get('host')?.toLowerCase();
}

/**
 * Whether a request comes directly from the loopback address. A request that a local proxy has forwarded may come from
 * anywhere.
 */
export function isFromThisMachine({ client, headers }: ScreenedRequest): boolean {
  const forwarded = ['forwarded', 'x-forwarded-for', 'x-forwarded-host', 'x-real-ip', 'via'].some((name) =>
    headers.has(name),
  );
  return !forwarded && /^(127\.|::1$)/.test(client.address);
}
