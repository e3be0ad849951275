/** Reaches the pools of another machine through its admin API, for `--endpoint`. */
import { AdminClient } from '../../admin/http/client.js';
import type { DaemonClient, ControlRequest } from '../../admin/operations.js';
import { systemRandom } from '../../base/async/clock.js';
import { newUuid } from '../../base/data/ids.js';
import { refuse } from '../../base/errors.js';
import { isLoopbackHost } from '../../base/net/proxies.js';
import { trimInvisible } from '../../base/values/text.js';
import type { Output } from './output.js';

/**
 * Returns a function that gives a client for a pool at the endpoint. The token comes from OSTRAKA_TOKEN.
 * @throws OperatingError EINVAL if the endpoint or the token is not valid
 */
export function remotePools(output: Output, endpoint: string): (pool: string | undefined) => DaemonClient {
  const token = trimInvisible(process.env.OSTRAKA_TOKEN ?? '');
  if (!token) refuse('EINVAL', '--endpoint needs a token in OSTRAKA_TOKEN', 'Create one with "ostraka token create".');
  const connect = (pool: string | undefined): DaemonClient => {
    // With a task, the server answers long work step by step, as the control socket does.
    const api = new AdminClient({ endpoint, token, pool });
    const task = newUuid(systemRandom);
    const request = <R extends ControlRequest>({ verb, ...fields }: R) =>
      api.call<R['verb']>(verb, fields as never, { task });
    return { request, close: () => undefined };
  };
  // The call checks the URL before it is used below.
  connect(undefined);
  const { protocol, hostname } = new URL(endpoint);
  if (protocol === 'http:' && !isLoopbackHost(hostname)) {
    output.warning('this is plain HTTP, so others on the network can read the token. Use an endpoint with HTTPS.');
  }
  return connect;
}
