/** Starts the console's server. */
import { isDeepStrictEqual } from 'node:util';
import * as v from 'valibot';
import { must } from '../../base/assert.js';
import { integer } from '../../base/data/schemas.js';
import type { S3Handler } from '../s3/api/exchange.js';
import { Hasher } from '../s3/hashing/hasher.js';
import { listen } from '../s3/http/listener.js';
import { PRESIGNED_SECONDS_MAX } from '../s3/protocol/limits.js';
import { s3Handler } from '../s3/server.js';
import { HTTP_LIMITS } from './api/limits.js';
import { CONNECTION_HEADER } from './api/messages.js';
import type { ConsoleCall, ConsoleRoute } from './api/route.js';
import type { ConsoleOptions, ConsoleServer, ConsoleBackend } from './api/server.js';
import { TASKS_PATH } from './api/tasks.js';
import { Assets } from './assets.js';
import { ControlConnections } from './control-connections.js';
import { count } from './files/parameters.js';
import { FileRoutes } from './files/routes.js';
import { Sessions } from './sessions.js';
import { ConsoleApplication } from './application.js';

const shareSchema = v.strictObject({ bucket: v.string(), key: v.string(), seconds: integer(1, PRESIGNED_SECONDS_MAX) });

const taskSchema = v.strictObject({
  title: v.pipe(v.string(), v.maxLength(8192)),
  request: v.record(v.string(), v.unknown()),
  everywhere: v.boolean(),
});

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

function connectionName({ session, headers }: ConsoleCall): string | undefined {
  const name = headers.get(CONNECTION_HEADER);
  return name === undefined ? undefined : `${session.id} ${name}`;
}

/** The routes that lead to the daemon: the operator's control requests and tasks, and a user's shared links. */
export function ownRoutes(backend: ConsoleBackend, connections: ControlConnections): ConsoleRoute[] {
  const control = async (call: ConsoleCall): ReturnType<ConsoleRoute['run']> => {
    const message = await call.json(v.unknown());
    return {
      json: await connections.run(connectionName(call), (connection) =>
        backend.control(message, connection, call.actor, call.partition),
      ),
    };
  };
  const endConnection = async (call: ConsoleCall): ReturnType<ConsoleRoute['run']> => {
    connections.end(connectionName(call) ?? '');
    return { json: {} };
  };
  const share = async (call: ConsoleCall): ReturnType<ConsoleRoute['run']> => {
    const wanted = await call.json(shareSchema);
    // A user's request gets no line among the administrative actions, which it could displace. The use of the link is
    // recorded.
    return {
      json: await backend.share({ keyId: must(call.session.keyId, 'a user has a key'), web: call.session.web }, wanted),
    };
  };
  const startTask = async (call: ConsoleCall): ReturnType<ConsoleRoute['run']> => {
    const task = await call.json(taskSchema);
    return { json: await backend.tasks.start(task, call.actor, call.partition) };
  };
  const endTask = async (call: ConsoleCall): ReturnType<ConsoleRoute['run']> => {
    backend.tasks.end(count(call, 'id'));
    return { json: {} };
  };
  return [
    { method: 'GET', path: TASKS_PATH, access: 'operator', run: async () => ({ json: backend.tasks.list() }) },
    { method: 'POST', path: TASKS_PATH, access: 'operator', run: startTask },
    { method: 'DELETE', path: TASKS_PATH, access: 'operator', run: endTask },
    { method: 'POST', path: '/api/control', access: 'operator', run: control },
    { method: 'DELETE', path: '/api/control', access: 'operator', run: endConnection },
    { method: 'POST', path: '/api/share', access: 'user', run: share },
  ];
}
