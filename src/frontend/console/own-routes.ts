/** The routes that lead to the daemon: the operator's control requests and tasks, and a user's shared links. */
import * as v from 'valibot';
import { must } from '../../base/assert.js';
import { integer } from '../../base/data/schemas.js';
import { PRESIGNED_SECONDS_MAX } from '../s3/protocol/limits.js';
import { CONNECTION_HEADER } from './api/messages.js';
import type { ConsoleCall, ConsoleRoute } from './api/route.js';
import type { ConsoleBackend } from './api/server.js';
import { TASKS_PATH } from './api/tasks.js';
import type { ControlConnections } from './control-connections.js';
import { count } from './files/parameters.js';

const shareSchema = v.strictObject({ bucket: v.string(), key: v.string(), seconds: integer(1, PRESIGNED_SECONDS_MAX) });

const taskSchema = v.strictObject({
  title: v.pipe(v.string(), v.maxLength(8192)),
  request: v.record(v.string(), v.unknown()),
  everywhere: v.boolean(),
});

function connectionName({ session, headers }: ConsoleCall): string | undefined {
  const name = headers.get(CONNECTION_HEADER);
  return name === undefined ? undefined : `${session.id} ${name}`;
}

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
