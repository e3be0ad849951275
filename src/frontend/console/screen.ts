/**
 * The first step of every request, which needs no session. In a cluster, the node that has accepted the request takes
 * it.
 */
import type { S3Response } from '../s3/api/exchange.js';
import type { ScreenedRequest } from '../s3/api/application.js';
import { API_PATH } from './api/messages.js';
import { digestSecret } from './api/secrets.js';
import type { ConsoleBackend } from './api/server.js';
import { hasKnownHost, isFromOtherSite, isFromThisMachine } from './origins.js';
import { errorResponse, textResponse } from './responses.js';

type Backend = Pick<ConsoleBackend, 'isServing' | 'metrics' | 'metricsTokenSha256'>;

export const isRead = ({ method }: ScreenedRequest): boolean => method === 'GET' || method === 'HEAD';

export const bearerToken = ({ headers }: ScreenedRequest): string | undefined =>
  /^Bearer +(\S+)$/i.exec(headers.get('authorization') ?? '')?.[1];

export async function refuseRequest(
  request: ScreenedRequest,
  status: number,
  message: string,
  hint?: string,
): Promise<S3Response> {
  await request.refuse();
  return errorResponse(
    status,
    { code: 'EACCES', message, hint },
    status === 401 ? { 'www-authenticate': 'Bearer' } : {},
  );
}

async function health(request: ScreenedRequest, backend: Backend): Promise<S3Response> {
  await request.admit(undefined);
  return (await backend.isServing()) ? textResponse(200, 'ok\n') : textResponse(503, 'failing\n');
}

async function metrics(request: ScreenedRequest, names: readonly string[], backend: Backend): Promise<S3Response> {
  const token = bearerToken(request);
  const wanted = backend.metricsTokenSha256();
  const hasToken = token !== undefined && digestSecret(token) === wanted;
  // A proxy that adds no header makes each of its visitors look local.
  const seemsLocal = isFromThisMachine(request) && hasKnownHost(request, names) && !isFromOtherSite(request);
  const isAllowed = wanted === undefined ? seemsLocal : hasToken;
  if (!isAllowed) {
    return refuseRequest(
      request,
      401,
      'the metrics need a valid bearer token',
      'Create one with "ostraka console token".',
    );
  }
  await request.admit('metrics');
  const { contentType, text } = await backend.metrics();
  return textResponse(200, text, contentType);
}

/**
 * Answers /healthz and /metrics, and refuses an unknown host name. It returns undefined for any other request.
 * @param names the host names besides localhost and plain addresses
 */
export async function screenRequest(
  request: ScreenedRequest,
  names: readonly string[],
  backend: Backend,
): Promise<S3Response | undefined> {
  const [path = ''] = request.url.split('?', 1);
  // A load balancer and Prometheus may know this machine by any name.
  if (path === '/healthz' && isRead(request)) return health(request, backend);
  if (path === '/metrics' && isRead(request)) return metrics(request, names, backend);
  // A browser does not send a bearer token by itself, so another site gains nothing from reaching the admin API.
  if (path.startsWith(API_PATH) || hasKnownHost(request, names)) return undefined;
  return refuseRequest(
    request,
    403,
    'the console does not know this host name',
    'Allow it with "ostraka console set --domain".',
  );
}
