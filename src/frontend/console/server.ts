/** Starts the console's server. */
import { isDeepStrictEqual } from 'node:util';
import type { S3Handler } from '../s3/api/exchange.js';
import { Hasher } from '../s3/hashing/hasher.js';
import { listen } from '../s3/http/listener.js';
import { s3Handler } from '../s3/server.js';
import { HTTP_LIMITS } from './api/limits.js';
import type { ConsoleOptions, ConsoleServer } from './api/server.js';
import { Assets } from './assets.js';
import { ControlConnections } from './control-connections.js';
import { FileRoutes } from './files/routes.js';
import { ownRoutes } from './own-routes.js';
import { Sessions } from './sessions.js';
import { ConsoleApplication } from './application.js';

/**
 * Starts the console's HTTP server, and resolves when it listens.
 * @throws OperatingError if the certificate, the address or the bundled application cannot be used
 */
export async function startConsole(options: ConsoleOptions): Promise<ConsoleServer> {
  const { namespace, clock, random, backend } = options;
  const store = namespace.objects;
  const sessions = new Sessions(store.accounts, clock, random, options.backend.operator);
  const connections = new ControlConnections(clock);
  const files = new FileRoutes(options);
  const routes = [...ownRoutes(backend, connections), ...files.routes];
  const application = new ConsoleApplication(options, sessions, await Assets.load(), routes);
  const hasher = new Hasher(clock);
  const fixed = { ...options, store, application, signatureV2: false, limits: HTTP_LIMITS };
  let settings = backend.s3Settings();
  let handler = s3Handler({ ...fixed, ...settings }, hasher);
  const runS3: S3Handler = (request) => {
    if (!isDeepStrictEqual(settings, backend.s3Settings())) {
      settings = backend.s3Settings();
      handler = s3Handler({ ...fixed, ...settings }, hasher);
    }
    return handler(request);
  };
  const http = await listen({ ...fixed, ...settings }, hasher, () => runS3);
  const interruptTasks = (): void => {
    connections.close();
    backend.api.close();
  };
  const ended = http.ended.then(() => {
    interruptTasks();
    return files.close();
  });
  return {
    url: http.url,
    ended,
    createLink: (user) => sessions.createLink(user),
    update: async ({ tls, trustedProxies, domains }) => {
      await http.update({ ...fixed, ...settings, tls, trustedProxies });
      application.setDomains(domains);
    },
    stopListening: () => http.stopListening(),
    retire: () => http.retire(),
    close: async () => {
      interruptTasks();
      await http.close();
      await ended;
    },
  };
}
