/** The names, addresses and CAs of providers. Every daemon loads this file, so it must stay small. */
import { X509Certificate } from 'node:crypto';
import { crashOnBug, refuse } from '../../../base/errors.js';
import { isLoopbackHost } from '../../../base/net/proxies.js';
import type { Provider } from '../../../engine/namespace/api/accounts.js';
import { ACCOUNT } from '../policy/arns.js';

/** The issuer in Google's tokens. */
export const GOOGLE = 'https://accounts.google.com';
export const DISCOVERY_PATH = '/.well-known/openid-configuration';

/**
 * Returns an issuer without its scheme and a final slash. ARNs and condition keys have this form, and no two providers
 * share it.
 */
export const issuerName = (issuer: string): string => issuer.replace(/^https?:\/\//, '').replace(/\/$/, '');

export const PROVIDER_ARN_PREFIX = `arn:aws:iam::${ACCOUNT}:oidc-provider/`;

export const providerArn = ({ settings }: Provider): string => PROVIDER_ARN_PREFIX + issuerName(settings.issuer);

/** Returns true if the server may contact this address of a provider. */
export function isPermitted(
  url: URL,
  { issuer, allowHttp }: Pick<Provider['settings'], 'issuer' | 'allowHttp'>,
): boolean {
  if (url.protocol !== 'http:') return url.protocol === 'https:';
  return allowHttp || (isLoopbackHost(url.hostname) && isLoopbackHost(new URL(issuer).hostname));
}

/** Returns only the certificates, so that a private key in the same file is not stored. */
export function extractCertificates(pem: string): string {
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  try {
    if (blocks.length > 0 || pem === '') return blocks.map((block) => new X509Certificate(block).toString()).join('');
  } catch (error) {
    crashOnBug(error);
  }
  return refuse('EINVAL', 'the CA is not a certificate in PEM');
}
