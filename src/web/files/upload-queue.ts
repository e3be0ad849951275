/**
 * Sends the chosen files, a few at a time. The queue outlives the page, so uploads continue while the user looks at
 * another one.
 */
import { ApiError, hasCode } from '../api/client.js';
import { after } from '../ui/clock.js';
import { announceChange, ObservableValue } from '../ui/load.js';
import type { BrowserPath } from '../ui/names.js';
import { type FileSource, type UploadTransfer } from './source.js';

/** A browser opens six connections to a server. The others stay free for browsing. */
const RUNNING_MAX = 3;
/** The most uploads in the queue. More files would make the page slow. The mount and S3 clients suit them better. */
export const QUEUED_MAX = 20_000;
/** The pauses before a request is repeated after a failure that may pass. */
const RETRY_PAUSES_MS = [500, 2000, 5000, 15_000];
/** The shortest time between two reloads of the listing. */
const ANNOUNCE_MS = 300;

export interface QueuedUpload {
  readonly id: number;
  readonly source: FileSource;
  path: BrowserPath;
  /** The number of names at the end of the path that the upload may create. */
  readonly newNames: number;
  /** An empty folder has none. */
  readonly file: File | undefined;
  state: 'waiting' | 'running' | 'retrying' | 'conflict' | 'failed' | 'done';
  sentBytes: number;
  overwrite: boolean;
  error?: unknown;
  /**
   * The state of the transfer. It is kept after a failure that may pass, so that a retry continues with the failed
   * part.
   */
  transfer?: UploadTransfer | undefined;
  controller?: AbortController;
}

/** The queue of uploads. */
export const uploads = new ObservableValue<readonly QueuedUpload[]>([]);

let lastId = 0;
let running = 0;
let isAnnouncing = false;

export const isUnderWay = ({ state }: QueuedUpload): boolean =>
  state === 'waiting' || state === 'running' || state === 'retrying';

window.addEventListener('beforeunload', (event) => {
  if (uploads.value.some(isUnderWay)) event.preventDefault();
});

function update(upload: QueuedUpload, changes: Partial<QueuedUpload>): void {
  Object.assign(upload, changes);
  uploads.set([...uploads.value]);
}

function announce(): void {
  if (isAnnouncing) return;
  isAnnouncing = true;
  after(ANNOUNCE_MS, () => {
    isAnnouncing = false;
    announceChange();
  });
}

function mayPass(error: unknown): boolean {
  return error instanceof ApiError && error.code !== 'EROFS' && [0, 408, 502, 503, 504].includes(error.status);
}

async function withRetries<T>(upload: QueuedUpload, signal: AbortSignal, request: () => Promise<T>): Promise<T> {
  for (const pauseMs of RETRY_PAUSES_MS) {
    try {
      return await request();
    } catch (error) {
      if (!mayPass(error)) throw error;
    }
    update(upload, { state: 'retrying' });
    await new Promise<void>((resolve) => after(pauseMs, resolve));
    signal.throwIfAborted();
  }
  return request();
}

async function send(upload: QueuedUpload, file: File, signal: AbortSignal): Promise<void> {
  upload.transfer ??= await withRetries(upload, signal, () =>
    upload.source.upload(upload.path, file, upload.overwrite),
  );
  const { transfer } = upload;
  // An empty file has one empty part.
  for (let offset = upload.sentBytes; offset < Math.max(file.size, 1); offset += transfer.partBytes) {
    const part = file.slice(offset, offset + transfer.partBytes);
    // The browser reports a file that has changed or gone like a failure of the network, so a read tells the two apart.
    await part.slice(0, 1).arrayBuffer();
    await withRetries(upload, signal, () => transfer.send(offset, part, signal));
    update(upload, { state: 'running', sentBytes: offset + part.size });
  }
  signal.throwIfAborted();
  await withRetries(upload, signal, () => transfer.finish(upload.path, upload.path.slice(0, -upload.newNames)));
}

/** If the request fails, the upload expires or the bucket's lifecycle rules remove it. */
function abandon(upload: QueuedUpload): void {
  upload.transfer?.cancel().catch(() => undefined);
  Object.assign(upload, { transfer: undefined, sentBytes: 0 });
}

async function run(upload: QueuedUpload): Promise<void> {
  const controller = new AbortController();
  running++;
  update(upload, { state: 'running', controller });
  try {
    if (upload.file !== undefined) await send(upload, upload.file, controller.signal);
    else await upload.source.makeFolder(upload.path);
    update(upload, { state: 'done', transfer: undefined });
  } catch (error) {
    if (controller.signal.aborted || !mayPass(error)) abandon(upload);
    const stateIfExists = upload.file === undefined ? 'done' : 'conflict';
    update(upload, {
      error,
      state: hasCode(error, 'EEXIST') ? stateIfExists : 'failed',
    });
  }
  running--;
  announce();
  startWaiting();
}

function startWaiting(): void {
  for (const upload of uploads.value) {
    if (running >= RUNNING_MAX) return;
    if (upload.state === 'waiting') void run(upload);
  }
}

/**
 * Adds files to the queue of uploads, and starts to send them.
 * @param files their paths begin in `folder`
 * @throws Error if the queue would be too long
 */
export function enqueue(
  source: FileSource,
  folder: BrowserPath,
  files: readonly Pick<QueuedUpload, 'path' | 'file'>[],
): void {
  const kept = uploads.value.some(isUnderWay) ? uploads.value : uploads.value.filter(({ state }) => state !== 'done');
  if (kept.length + files.length > QUEUED_MAX) {
    throw new Error(
      `The console uploads at most ${QUEUED_MAX} files at a time. Use the mount or an S3 client for more.`,
    );
  }
  const fresh = { source, state: 'waiting', sentBytes: 0, overwrite: false } as const;
  uploads.set([
    ...kept,
    ...files.map(({ path, file }) => ({
      ...fresh,
      id: ++lastId,
      path: [...folder, ...path],
      newNames: path.length,
      file,
    })),
  ]);
  startWaiting();
}

/** Sends the uploads into a folder that the user has renamed or moved to its new place. */
export function followRename(from: BrowserPath, to: BrowserPath): void {
  for (const upload of uploads.value) {
    const isInside = upload.path.length > from.length && from.every((name, depth) => upload.path[depth] === name);
    if (isInside) upload.path = [...to, ...upload.path.slice(from.length)];
  }
}

/** Tries failed uploads again. One that has met an existing file now replaces it. */
export function resume(chosen: readonly QueuedUpload[]): void {
  for (const upload of chosen) {
    Object.assign(upload, { overwrite: upload.overwrite || upload.state === 'conflict', state: 'waiting' });
  }
  uploads.set([...uploads.value]);
  startWaiting();
}

/** Cancels uploads that have not ended, and takes them off the list. */
export function dismiss(chosen: readonly QueuedUpload[]): void {
  const gone = new Set(chosen);
  uploads.set(uploads.value.filter((upload) => !gone.has(upload)));
  for (const upload of chosen) {
    if (upload.state === 'running' || upload.state === 'retrying') upload.controller?.abort();
    else abandon(upload);
  }
}
