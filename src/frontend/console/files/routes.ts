/**
 * The routes with which the operator browses and changes the whole tree of the pool. A user reaches files only through
 * the S3 gateway.
 */
import { Buffer } from 'node:buffer';
import type { Clock, Random } from '../../../base/async/clock.js';
import { autoClose } from '../../../base/auto-close.js';
import { refuse } from '../../../base/errors.js';
import { ignoreCodes } from '../../../base/expected-errors.js';
import { NAME_BYTES_MAX, KEY_BYTES_MAX } from '../../../base/limits.js';
import { INCLUDED_PATHS_MAX } from '../../../engine/namespace/api/included-paths.js';
import { S_IFDIR } from '../../../engine/namespace/api/modes.js';
import { needsCustomerKey, type ObjectStore } from '../../../engine/namespace/api/object-store.js';
import type { PathStore, PoolPath } from '../../../engine/namespace/api/path-store.js';
import type { Snapshot, SnapshotStore } from '../../../engine/namespace/api/snapshots.js';
import { parseVersionId } from '../../../engine/namespace/api/version-ids.js';
import { objectTags } from '../../s3/protocol/tags.js';
import type { BackupSelection, ArchiveEntry, ArchiveSource } from '../api/archive-source.js';
import type { ConsoleAnswer, ConsoleCall, ConsoleRoute } from '../api/route.js';
import type { ConsoleBackend } from '../api/server.js';
import { type ArchiveRequest, Archives } from './archives.js';
import { listDirectory, listWithDeleted } from './listing.js';
import type { RemovalReport, TagsReport, StartedUploadReport } from './messages.js';
import { unescapeBytes, count, parsePathParameter, required, savedName, formatAuditPath } from './parameters.js';
import { Uploads } from './uploads.js';

/** The entries that one request removes. The browser repeats the request, so it can show progress and stop. */
const REMOVALS_MAX = 256;
/** The entries that are listed between two yields. */
const STEP_ENTRIES = 100;

/** A directory of the pool or of a snapshot as the source of an archive. */
class FolderSource implements ArchiveSource {
  constructor(
    private readonly paths: Pick<PathStore, 'list' | 'open'>,
    private readonly clock: Pick<Clock, 'yield'>,
    private readonly top: PoolPath,
    private readonly snapshot: Snapshot | undefined,
  ) {}

  async *entries(): AsyncGenerator<ArchiveEntry, void, undefined> {
    const folders = [this.top];
    for (const folder of folders) {
      let after: string | undefined = '';
      while (after !== undefined) {
        const page = await this.paths.list(folder, { prefix: '', after, limit: STEP_ENTRIES }, this.snapshot);
        for (const { name, type, details } of page.entries) {
          const path = [...folder, name];
          yield { path, type, details };
          if (type === S_IFDIR) folders.push(path);
        }
        after = page.next;
        await this.clock.yield();
      }
    }
  }

  async *read(path: PoolPath, size: number): AsyncGenerator<Buffer, void, undefined> {
    await using reader = autoClose(await this.paths.open(path, this.snapshot));
    if (reader.size !== size) refuse('ESTALE', 'the file has changed since it was listed');
    // The streams keep a piece for longer than the reader does.
    for await (const piece of reader.read(0, size)) yield Buffer.from(piece);
  }
}

export interface FileRoutesOptions {
  readonly namespace: { readonly paths: PathStore; readonly objects: ObjectStore; readonly snapshots: SnapshotStore };
  readonly clock: Pick<Clock, 'after' | 'yield'>;
  readonly random: Random;
  readonly backend: Pick<ConsoleBackend, 'openBackup'>;
}

/** `names` are entries of the directory `path`, separated by slashes. Without any, the directory is meant. */
function selectionOf(call: ConsoleCall): BackupSelection {
  const top = parsePathParameter(call);
  const names = [...new Set(parsePathParameter(call, 'names'))];
  if (names.length > INCLUDED_PATHS_MAX) refuse('E2BIG', `more than ${INCLUDED_PATHS_MAX} entries are selected`);
  const paths = names.length === 0 ? [top] : names.map((name) => [...top, name]);
  return { backup: required(call, 'backup'), point: required(call, 'point'), paths };
}

export class FileRoutes {
  readonly routes: readonly ConsoleRoute[];
  readonly #namespace: FileRoutesOptions['namespace'];
  readonly #uploads: Uploads;
  readonly #archives: Archives;

  constructor(private readonly options: FileRoutesOptions) {
    const { namespace, clock, random } = options;
    this.#namespace = namespace;
    this.#uploads = new Uploads(namespace.paths, clock, random);
    this.#archives = new Archives(clock);
    const route = (method: ConsoleRoute['method'], name: string, run: ConsoleRoute['run']): ConsoleRoute => {
      return { method, path: `/api/files/${name}`, access: 'operator', ofPartition: true, run };
    };
    const json = (
      method: ConsoleRoute['method'],
      name: string,
      run: (call: ConsoleCall) => Promise<unknown>,
    ): ConsoleRoute => route(method, name, async (call) => ({ json: (await run(call)) ?? {} }));
    this.routes = [
      json('GET', 'list', (call) => this.#list(call)),
      json('GET', 'tags', (call) => this.#tags(call)),
      { ...route('GET', 'content', (call) => this.#content(call)), content: true },
      { ...route('GET', 'version', (call) => this.#version(call)), content: true },
      { ...route('GET', 'archive', (call) => this.#archive(call)), content: true },
      json('GET', 'archive-check', (call) => this.#archives.check(this.#folderRequest(call))),
      { ...route('GET', 'backup', (call) => this.#fromBackup(call)), content: true },
      json('GET', 'backup-check', (call) => this.#archives.check(this.#backupRequest(call))),
      json('POST', 'upload', (call) => this.#beginUpload(call)),
      json('PUT', 'upload', (call) => this.#uploads.write(this.#upload(call), count(call, 'offset'), call.body())),
      json('DELETE', 'upload', (call) => this.#uploads.cancel(this.#upload(call))),
      json('POST', 'finish', (call) => this.#finishUpload(call)),
      json('POST', 'directory', (call) => this.#makeDirectory(call)),
      json('POST', 'rename', (call) => this.#rename(call)),
      json('DELETE', 'entry', (call) => this.#remove(call)),
    ];
  }

  /** Drops the unfinished uploads. The caller has ended all requests, and closes the pool afterwards. */
  close(): Promise<void> {
    return this.#uploads.close();
  }

  #snapshot({ query }: ConsoleCall): Snapshot | undefined {
    const name = query.get('snapshot');
    if (name === undefined) return undefined;
    return (
      this.#namespace.snapshots.get(name) ?? refuse('ENOENT', `there is no snapshot "${name.slice(0, NAME_BYTES_MAX)}"`)
    );
  }

  #list(call: ConsoleCall): Promise<unknown> {
    const { paths, objects } = this.#namespace;
    const request = {
      path: parsePathParameter(call),
      prefix: unescapeBytes(call.query.get('prefix')),
      after: unescapeBytes(call.query.get('after')),
    };
    if (request.prefix.length > NAME_BYTES_MAX || request.after.length > KEY_BYTES_MAX) {
      refuse('ENAMETOOLONG', 'the filter or the start of the page is longer than any name');
    }
    return call.query.has('deleted')
      ? listWithDeleted(paths, objects, request)
      : listDirectory(paths, request, this.#snapshot(call));
  }

  async #tags(call: ConsoleCall): Promise<TagsReport> {
    return { tags: objectTags(await this.#namespace.paths.metadata(parsePathParameter(call), this.#snapshot(call))) };
  }

  async #content(call: ConsoleCall): Promise<ConsoleAnswer> {
    const path = parsePathParameter(call);
    call.audit('file-download', { path: formatAuditPath(path), snapshot: call.query.get('snapshot') });
    const reader = await this.#namespace.paths.open(path, this.#snapshot(call));
    const name = savedName(path);
    return {
      content: { name, size: reader.size, read: (start, end) => reader.read(start, end), close: () => reader.close() },
    };
  }

  async #archive(call: ConsoleCall): Promise<ConsoleAnswer> {
    const path = parsePathParameter(call);
    call.audit('folder-download', { path: formatAuditPath(path), snapshot: call.query.get('snapshot') });
    return { content: await this.#archives.open(this.#folderRequest(call)) };
  }

  #folderRequest(call: ConsoleCall): ArchiveRequest {
    const top = parsePathParameter(call);
    const source = new FolderSource(this.#namespace.paths, this.options.clock, top, this.#snapshot(call));
    return { top, name: top.at(-1) ?? 'files', openSource: async () => source };
  }

  async #fromBackup(call: ConsoleCall): Promise<ConsoleAnswer> {
    const { backup, point, paths } = selectionOf(call);
    call.audit('backup-download', { backup, point, paths: paths.map(formatAuditPath) });
    return { content: await this.#archives.open(this.#backupRequest(call)) };
  }

  #backupRequest(call: ConsoleCall): ArchiveRequest {
    const top = parsePathParameter(call);
    const selection = selectionOf(call);
    const isSingle = selection.paths.length === 1;
    const named = (isSingle ? selection.paths[0] : undefined) ?? top;
    return {
      top,
      name: named.at(-1) ?? 'files',
      unwrapsFile: named.length > top.length,
      openSource: () => this.options.backend.openBackup(selection),
    };
  }

  async #version(call: ConsoleCall): Promise<ConsoleAnswer> {
    const { objects } = this.#namespace;
    const name = required(call, 'bucket');
    const key = required(call, 'key');
    const id = required(call, 'id');
    call.audit('file-download', { bucket: name, key, id });
    const bucket = objects.buckets.get(name);
    const version = parseVersionId(id);
    const reader =
      bucket === undefined || version === undefined || key === ''
        ? undefined
        : await objects.open(bucket, key, version);
    if (reader === undefined) refuse('ENOENT', 'there is no such version, or it is a delete marker');
    const { size, customerKey } = reader.info;
    const close = (): Promise<void> => reader.close();
    if (customerKey === undefined) {
      return {
        content: {
          name: key.slice(key.lastIndexOf('/') + 1),
          size,
          read: (start, end) => reader.read(start, end),
          close,
        },
      };
    }
    await close();
    throw needsCustomerKey();
  }

  #upload(call: ConsoleCall): ReturnType<Uploads['get']> {
    return this.#uploads.get(call.session.id, required(call, 'id'));
  }

  /** An upload gets its line in the audit log when it is refused or finished. */
  async #beginUpload(call: ConsoleCall): Promise<StartedUploadReport> {
    const request = {
      path: parsePathParameter(call),
      bytes: count(call, 'size'),
      overwrite: call.query.get('overwrite') === 'true',
    };
    try {
      return { id: await this.#uploads.begin(call.session.id, request) };
    } catch (error) {
      call.audit('file-upload', { ...request, path: formatAuditPath(request.path) });
      throw error;
    }
  }

  /**
   * `path` is the present one, if the browser has renamed a directory meanwhile. `within` is the directory that the
   * user has chosen, which must not come back if somebody else has renamed or deleted it.
   */
  async #finishUpload(call: ConsoleCall): Promise<void> {
    const within = call.query.has('within') ? parsePathParameter(call, 'within') : [];
    const isGone = (await this.#namespace.paths.metadata(within).catch(ignoreCodes('ENOENT'))) === undefined;
    const earlier = this.#uploads.outcomeOf(call.session.id, required(call, 'id'));
    if (earlier !== undefined) return earlier;
    const upload = this.#upload(call);
    const path = call.query.has('path') ? parsePathParameter(call) : upload.path;
    call.audit('file-upload', { path: formatAuditPath(path), bytes: upload.bytes, overwrite: upload.overwrite });
    if (isGone) refuse('ENOENT', `the folder ${formatAuditPath(within)} was renamed or deleted during the upload`);
    return this.#uploads.finish(upload, path);
  }

  #makeDirectory(call: ConsoleCall): Promise<void> {
    const path = parsePathParameter(call);
    call.audit('file-mkdir', { path: formatAuditPath(path) });
    return this.#namespace.paths.makeDirectory(path);
  }

  #rename(call: ConsoleCall): Promise<void> {
    const path = parsePathParameter(call);
    const to = parsePathParameter(call, 'to');
    call.audit('file-rename', { path: formatAuditPath(path), to: formatAuditPath(to) });
    return this.#namespace.paths.rename(path, count(call, 'ino'), to);
  }

  #remove(call: ConsoleCall): Promise<RemovalReport> {
    const path = parsePathParameter(call);
    call.audit('file-delete', { path: formatAuditPath(path) });
    return this.#namespace.paths.remove(path, count(call, 'ino'), REMOVALS_MAX);
  }
}
