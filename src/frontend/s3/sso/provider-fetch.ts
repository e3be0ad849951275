/**
 * Sends every request to a provider. It follows no redirect, bounds the time and the size, and trusts the provider's
 * own CA.
 */
import type { IncomingMessage } from 'node:http';
import type { Clock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { HttpClient, readBody } from '../../../base/net/http.js';
import { printable } from '../../../base/printable.js';
import type { Provider } from '../../../engine/namespace/api/accounts.js';
import { isPermitted } from './issuers.js';
import { PROVIDER_RESPONSE_BYTES_MAX, PROVIDER_TIMEOUT_MS } from './limits.js';

/** The provider cannot be reached, or does not answer as the protocol demands. */
export class ProviderError extends OperatingError {
  constructor(problem: string, hint?: string) {
    super('ENOTCONN', printable(problem), { hint });
  }
}

export interface ProviderRequest {
  readonly method: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: unknown;
}

/** Only the headers that the libraries read are passed on. */
function responseOf({ statusCode: status = 0, headers }: IncomingMessage, body: Buffer): Response {
  const kept = ['content-type', 'www-authenticate'].flatMap((name): [string, string][] => {
    const value = headers[name];
    return typeof value === 'string' && /^[ -~]*$/.test(value) ? [[name, value]] : [];
  });
  return new Response(body.toString(), { status, headers: kept });
}

/** Sends one HTTP request to a provider. @throws ProviderError */
export async function providerFetch(
  { settings }: Provider,
  clock: Clock,
  address: string,
  wanted: ProviderRequest,
): Promise<Response> {
  const url = URL.canParse(address) ? new URL(address) : undefined;
  if (url === undefined || !isPermitted(url, settings) || url.username + url.password !== '') {
    throw new ProviderError(
      'the provider names an address that does not use https',
      'If its network is safe, allow that with --allow-http.',
    );
  }
  const { method, headers, body } = wanted;
  if (!Object.values(headers).every((value) => /^[ -~]*$/.test(value))) {
    throw new ProviderError('the provider has sent an invalid token');
  }
  const http = new HttpClient(url, { ca: settings.ca }, clock);
  const place = url.origin + url.pathname;
  const failed = (thrown: unknown): never => {
    const { code, message } = asOperatingError(thrown);
    if (code === 'E2BIG') {
      throw new ProviderError(`${place} answers with more than ${PROVIDER_RESPONSE_BYTES_MAX} bytes`);
    }
    if (code === 'ETIMEDOUT') {
      throw new ProviderError(`${place} has not answered in ${PROVIDER_TIMEOUT_MS / 1000} seconds`);
    }
    throw new ProviderError(
      `${place} cannot be reached: ${message}`,
      code === 'EPROTO' ? 'Give a private CA with --ca-file.' : undefined,
    );
  };
  try {
    const form = body instanceof URLSearchParams ? body.toString() : undefined;
    const response = await http.send({ method, headers, body: form, limitMs: PROVIDER_TIMEOUT_MS }).catch(failed);
    const status = response.statusCode ?? 0;
    if (status !== 200 && (status < 400 || status > 499)) {
      throw new ProviderError(`${place} answers with the status ${status}`);
    }
    return responseOf(response, await readBody(response, PROVIDER_RESPONSE_BYTES_MAX).catch(failed));
  } finally {
    http.close();
  }
}
