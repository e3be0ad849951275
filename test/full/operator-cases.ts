/** What the console's file routes and the commands for versions and snapshots need. */
import { must } from '../../src/base/assert.js';
import { systemClock, systemRandom } from '../../src/base/async/clock.js';
import { refuse } from '../../src/base/errors.js';
import type { ConsoleCall } from '../../src/frontend/console/api/route.js';
import type { StartedUploadReport } from '../../src/frontend/console/files/messages.js';
import { FileRoutes } from '../../src/frontend/console/files/routes.js';
import { versionIdText } from '../../src/engine/namespace/api/version-ids.js';
import type { Snapshot } from '../../src/engine/namespace/api/snapshots.js';
import { CONTENT, NEW_FILE, OLD_VERSION, simply, type Case, type Cases, type Need, type Place } from './rig.js';

export const fileRoutes = (namespace: Place['namespace']): FileRoutes =>
  new FileRoutes({
    namespace,
    clock: systemClock,
    random: systemRandom,
    backend: { openBackup: async () => refuse('ENOENT', 'no backup') },
  });

type Send = (line: string, query: Record<string, string | number>) => Promise<unknown>;

/** Returns a function that runs a route. Its `path` is relative to the bucket, and its body is CONTENT. */
function consoleOf({ namespace, bucket }: Place): Send {
  const { routes } = fileRoutes(namespace);
  return async (line, given) => {
    const route = routes.find(({ method, path }) => `${method} ${path}` === line);
    const query = Object.entries({ ...given, path: `${bucket.name}/${given.path ?? ''}` }).map(
      ([name, value]) => [name, String(value)] as const,
    );
    const call: ConsoleCall = {
      session: { id: 1, role: 'operator', keyId: undefined },
      partition: 0,
      actor: { address: '127.0.0.1' },
      query: new Map(query),
      headers: new Map(),
      bodyBytes: CONTENT.length,
      body: async function* () {
        yield CONTENT;
      },
      json: () => refuse('EINVAL', 'no file route takes JSON'),
      audit: () => undefined,
    };
    const answer = await must(route, line).run(call);
    return 'json' in answer ? answer.json : answer.content.close();
  };
}

const request = (
  line: string,
  needs: readonly Need[],
  query: (place: Place) => Parameters<Send>[1],
  versioned?: readonly Need[],
): Case => simply(needs, (place) => consoleOf(place)(line, query(place)), versioned);

const BEGIN = 'POST /api/files/upload';
const WRITE = 'PUT /api/files/upload';
const FINISH = 'POST /api/files/finish';
const CANCEL = 'DELETE /api/files/upload';

/**
 * Returns a case that takes the first `before` of the steps of an upload while there is room, and the others
 * afterwards.
 */
function uploading(
  path: string,
  steps: readonly string[],
  before: number,
  needs: readonly Need[],
  versioned?: readonly Need[],
): Case {
  const prepare = async (place: Place): Promise<() => unknown> => {
    const send = consoleOf(place);
    const query = { path, size: CONTENT.length, overwrite: 'true', offset: 0, id: '' };
    const take = async (lines: readonly string[]): Promise<void> => {
      for (const line of lines) query.id = ((await send(line, query)) as Partial<StartedUploadReport>).id ?? query.id;
    };
    await take(steps.slice(0, before));
    return () => take(steps.slice(before));
  };
  return { needs, versioned, prepare };
}

const UPLOAD = [BEGIN, WRITE, FINISH];

export const CONSOLE_CASES: Readonly<Record<string, Cases>> = {
  'GET /api/files/list': { '': request('GET /api/files/list', [], () => ({ path: 'folder' })) },
  'GET /api/files/tags': { '': request('GET /api/files/tags', [], () => ({ path: 'file' })) },
  'GET /api/files/content': { '': request('GET /api/files/content', [], () => ({ path: 'file' })) },
  'GET /api/files/version': {
    '': {
      needs: [],
      prepare: async (place) => {
        const id = versionIdText(await place.put('file'));
        return () => consoleOf(place)('GET /api/files/version', { bucket: place.bucket.name, key: 'file', id });
      },
    },
  },
  'GET /api/files/archive': { '': request('GET /api/files/archive', [], () => ({ path: 'folder' })) },
  'GET /api/files/archive-check': { '': request('GET /api/files/archive-check', [], () => ({ path: 'folder' })) },
  [BEGIN]: {
    new: uploading('a/new', UPLOAD, 0, NEW_FILE),
    'over a file': uploading('file', UPLOAD, 0, ['space'], OLD_VERSION),
  },
  [WRITE]: { '': uploading('new', UPLOAD, 1, NEW_FILE) },
  [FINISH]: { '': uploading('new', UPLOAD, 2, NEW_FILE) },
  [CANCEL]: { '': uploading('new', [BEGIN, WRITE, CANCEL], 2, []) },
  'POST /api/files/directory': {
    '': request('POST /api/files/directory', ['inodes', 'space'], () => ({ path: 'a/new' })),
  },
  'POST /api/files/rename': {
    '': request(
      'POST /api/files/rename',
      ['saved'],
      ({ bucket, file }) => ({ path: 'file', ino: file, to: `${bucket.name}/new` }),
      [...OLD_VERSION, 'index'],
    ),
  },
  'DELETE /api/files/entry': {
    file: request('DELETE /api/files/entry', ['saved'], ({ file }) => ({ path: 'file', ino: file })),
    tree: {
      needs: ['saved'],
      prepare: async (place) => {
        const ino = await place.ino('folder');
        return () => consoleOf(place)('DELETE /api/files/entry', { path: 'folder', ino });
      },
    },
  },
};

/** Returns a case with a snapshot of its own, after which `file` was overwritten. */
function withSnapshot(
  needs: readonly Need[],
  run: (place: Place, snapshot: Snapshot) => unknown,
  versioned?: readonly Need[],
): Case {
  const prepare = async (place: Place): Promise<() => unknown> => {
    const snapshot = await place.namespace.snapshots.create(place.bucket.name);
    await place.put('file', Buffer.alloc(CONTENT.length));
    return () => run(place, snapshot);
  };
  return { needs, versioned, prepare };
}

const restoring =
  (from: string, to: string) =>
  ({ namespace, bucket }: Place, snapshot: Snapshot) =>
    namespace.snapshots.restore(snapshot, [bucket.name, from], [bucket.name, to], {
      onFailure: (_path, reason) => refuse('EIO', reason),
    });

export const COMMAND_CASES: Readonly<Record<string, Cases>> = {
  'snapshot create': { '': simply(['space'], ({ namespace, bucket }) => namespace.snapshots.create(bucket.name)) },
  'snapshot delete': {
    '': withSnapshot([], async ({ namespace: { snapshots } }, { name }) => {
      await snapshots.delete(name);
      await snapshots.released();
    }),
  },
  // A restore stores no data, and may free some.
  'snapshot restore': {
    'of a file to a new name': withSnapshot(['bytes', 'inodes', 'index'], restoring('file', 'new')),
    'of a directory to a new name': withSnapshot(['inodes', 'index'], restoring('empty', 'new')),
    'in place': withSnapshot(['index'], restoring('file', 'file'), OLD_VERSION),
  },
  'versions restore': {
    '': {
      needs: [...OLD_VERSION, 'index'],
      onlyVersioned: true,
      prepare: async (place) => {
        const version = await place.put('file');
        await place.put('file');
        return () => place.namespace.objects.versions.restore(place.bucket, 'file', version);
      },
    },
  },
};
