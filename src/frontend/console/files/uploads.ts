/**
 * The operator's unfinished uploads. Each is a draft that receives its parts in order. A part may be sent again after
 * any failure, because the bytes that have already arrived are skipped. Uploads live in memory; after a crash the next
 * daemon frees their data (I10).
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import type { Cancel, Clock, Random } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { allSettled, OperatingError, refuse } from '../../../base/errors.js';
import type { Draft } from '../../../engine/namespace/api/object-store.js';
import type { PoolPath, PathStore } from '../../../engine/namespace/api/path-store.js';

/**
 * A browser sends a few files at a time. Each upload may hold a buffer of one blob, and S3 needs its share of those.
 */
export const UPLOADS_MAX = 32;
/** An upload that receives nothing for this long is dropped. That outlasts a short loss of the network. */
export const UPLOAD_IDLE_MS = 10 * 60_000;
const ID_BYTES = 16;
/** A browser repeats a request whose answer it has lost within a minute, and sends few files meanwhile. */
const FINISHED_MAX = 1024;

export interface NewUpload {
  readonly path: PoolPath;
  readonly bytes: number;
  readonly overwrite: boolean;
}

interface Upload extends NewUpload {
  readonly id: string;
  readonly session: number;
  readonly draft: Draft;
  /** A draft takes one call at a time. The server's limit on connections bounds the waiters. */
  readonly lock: Mutex;
  cancelExpiry?: Cancel;
}

function unknownUpload(): OperatingError {
  return new OperatingError('ENOENT', 'the upload has ended or expired', { hint: 'Upload the file again.' });
}

export class Uploads {
  readonly #all = new Map<string, Upload>();
  /** The uploads that are being started or dropped. They count towards the limit. */
  readonly #busy = new Set<Promise<unknown>>();
  /** The outcomes of the last uploads, by session and id. */
  readonly #finished = new LRUCache<string, Promise<void>>({ max: FINISHED_MAX });
  #closed = false;

  constructor(
    private readonly paths: PathStore,
    private readonly clock: Pick<Clock, 'after'>,
    private readonly random: Random,
  ) {}

  /** Returns the upload's id. @throws OperatingError EAGAIN, and see `PathStore.draft` */
  async begin(session: number, request: NewUpload): Promise<string> {
    if (this.#all.size + this.#busy.size >= UPLOADS_MAX) {
      throw new OperatingError('EAGAIN', `${UPLOADS_MAX} uploads are unfinished`, {
        hint: 'Try again when some have ended.',
      });
    }
    const draft = await this.#trackAsBusy(this.paths.draft(request.path, request.bytes, request.overwrite));
    // An empty draft holds nothing that would have to be freed.
    if (this.#closed) refuse('ECANCELED', 'the console is stopping');
    const upload = {
      ...request,
      id: Buffer.from(this.random.bytes(ID_BYTES)).toString('hex'),
      session,
      draft,
      lock: new Mutex(),
    };
    this.#all.set(upload.id, upload);
    this.#renew(upload);
    return upload.id;
  }

  async #trackAsBusy<T>(work: Promise<T>): Promise<T> {
    this.#busy.add(work);
    try {
      return await work;
    } finally {
      this.#busy.delete(work);
    }
  }

  #renew(upload: Upload): void {
    upload.cancelExpiry?.();
    upload.cancelExpiry = this.clock.after(UPLOAD_IDLE_MS, () => void this.#drop(upload));
  }

  /** @throws OperatingError ENOENT */
  get(session: number, id: string): Upload {
    const upload = this.#all.get(id);
    if (upload?.session !== session) throw unknownUpload();
    return upload;
  }

  /** Adds the bytes from `offset` on. A failure of the pool ends the upload, but a failure of the client does not. */
  async write(upload: Upload, offset: number, body: AsyncIterable<Uint8Array>): Promise<void> {
    const { draft, bytes } = upload;
    let end = offset;
    for await (const piece of body) {
      const start = end;
      end += piece.length;
      if (end > bytes) refuse('EINVAL', `the part ends after the ${bytes} bytes that were announced`);
      await this.#withLock(upload, async () => {
        if (start > draft.size) {
          refuse('EINVAL', `the part leaves a gap after the ${draft.size} bytes that have arrived`);
        }
        this.#renew(upload);
        await draft.write(piece.subarray(draft.size - start)).catch((error: unknown) => {
          void this.#drop(upload);
          throw error;
        });
      });
    }
  }

  /** Returns the outcome of an earlier call of `finish`. */
  outcomeOf(session: number, id: string): Promise<void> | undefined {
    return this.#finished.get(`${session} ${id}`);
  }

  /** Publishes the file. That ends the upload, unless bytes are missing. */
  finish(upload: Upload, path: PoolPath): Promise<void> {
    const { session, id, draft, bytes } = upload;
    if (draft.size < bytes) refuse('EINVAL', `only ${draft.size} of ${bytes} bytes have arrived`);
    const outcome = this.#publish(upload, path);
    this.#finished.set(`${session} ${id}`, outcome);
    return outcome;
  }

  async #publish(upload: Upload, path: PoolPath): Promise<void> {
    const { draft, overwrite } = upload;
    let dropped: Promise<void> | undefined;
    try {
      await this.#withLock(upload, () => {
        dropped = this.#drop(upload);
        return this.paths.put(path, draft, overwrite);
      });
    } finally {
      await dropped;
    }
  }

  cancel(upload: Upload): Promise<void> {
    return this.#drop(upload);
  }

  #withLock(upload: Upload, action: () => Promise<void>): Promise<void> {
    return upload.lock.enqueue(() => (this.#all.has(upload.id) ? action() : Promise.reject(unknownUpload())));
  }

  /** Ends an upload at once, and closes its draft after the call in progress. It never rejects. */
  async #drop(upload: Upload): Promise<void> {
    const wasOpen = this.#all.delete(upload.id);
    if (!wasOpen) return;
    upload.cancelExpiry?.();
    await this.#trackAsBusy(upload.lock.enqueue(() => upload.draft.close()));
  }

  async close(): Promise<void> {
    this.#closed = true;
    for (const upload of this.#all.values()) void this.#drop(upload);
    await allSettled(this.#busy);
  }
}
