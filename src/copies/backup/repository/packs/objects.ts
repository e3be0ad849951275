/**
 * The objects of a repository, with or without versions. A backup never overwrites a key, so the oldest version of a
 * key is the true one, whatever versions and delete markers others have put on top of it.
 */
import { Buffer } from 'node:buffer';
import { totalLength } from '../../../../base/data/bytes.js';
import { freeChunk } from '../../../../base/data/free-chunk.js';
import { asOperatingError, isErrno, OperatingError } from '../../../../base/errors.js';
import { MiB } from '../../../../base/limits.js';
import type { ListedObject } from '../../../../data/disk/object/object-client.js';
import { StoreError, errorHttpStatus } from '../../../../data/disk/s3/failures.js';
import type {
  BucketProtection,
  Risk,
  VersionCursor,
  VersionedClient,
} from '../../../../data/disk/s3/versioned-client.js';
import { DAMAGED_PACKS_MAX, READ_BYTES } from '../../limits.js';
import { RetrySeries, type RetryOptions } from '../../transfer/retries.js';
import { ignoreAsUnknown } from '../../../../base/expected-errors.js';

/** A directory gives a whole pack in one read. Each read costs five calls, and drops what the kernel has read ahead. */
const LOCAL_READ_BYTES = 16 * MiB;
/**
 * An object counts as unreadable once the store has failed on it this often in a row, while it has served others in
 * between.
 */
const UNREADABLE_ROUNDS = 5;

export interface ObjectOptions extends RetryOptions {
  readonly address: string;
  /** Ends every call on the repository with ECANCELED. What was uploaded stays for the next transfer. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Is awaited before each piece of an upload or download, and so limits the bandwidth. It must resolve or reject when
   * `signal` aborts.
   */
  readonly throttle?: ((bytes: number) => Promise<void>) | undefined;
}

/** A listed object of a repository, with the ids of its versions. */
export interface RepositoryObject extends ListedObject {
  /** The oldest version, if the bucket has versions. */
  readonly version?: string;
  /** The later versions and the delete markers. */
  readonly others?: readonly string[];
}

/** The other objects that are tried, to tell whether a failure concerns only one. */
const PROBES_MAX = 8;

function transienceOf(error: OperatingError): StoreError['transience'] {
  if (error instanceof StoreError) return error.transience;
  return error.cause instanceof OperatingError ? transienceOf(error.cause) : undefined;
}

/**
 * Whether a store may fail in this way on an object that it has lost. A slow link or a gateway's failure says nothing
 * about one.
 */
function mayConcernObject(error: OperatingError): boolean {
  const transience = transienceOf(error);
  if (transience === undefined) return error.code === 'EIO' || error.code === 'EACCES';
  return (
    ['failed', 'unavailable', 'unreachable'].includes(transience) && ![502, 504].includes(errorHttpStatus(error) ?? 0)
  );
}

export class Objects {
  /**
   * Whether requests are retried throughout an outage. It is set once the repository has proved to be the right one.
   * Before that, a failure is more likely a wrong address.
   */
  outlastsOutages = false;
  /** Is told of each object that is created or deleted. */
  onChange: ((object: RepositoryObject, sign: 1 | -1) => void) | undefined;
  /** The store's answer for each object that it cannot serve. */
  readonly unreadable = new Map<string, string>();
  readonly traffic = { sentBytes: 0, fetchedBytes: 0 };
  #protection: BucketProtection = { isVersioned: false, hasLock: false };
  readonly #abort = (): void => this.client.close();

  private constructor(
    private readonly client: VersionedClient,
    private readonly options: ObjectOptions,
  ) {
    options.signal?.addEventListener('abort', this.#abort);
  }

  /** Takes over the client, and closes it after a failure. */
  static async open(client: VersionedClient, options: ObjectOptions): Promise<Objects> {
    const objects = new Objects(client, options);
    try {
      objects.#protection = await objects.#call(() => client.versions.protection());
      return objects;
    } catch (thrown) {
      objects.close();
      throw thrown;
    }
  }

  get address(): string {
    return this.options.address;
  }

  get protection(): BucketProtection {
    return this.#protection;
  }

  /** The size of the pieces in which a whole object is read. */
  get wholeReadBytes(): number {
    return this.client.isLocal === true ? LOCAL_READ_BYTES : READ_BYTES;
  }

  /**
   * Takes back what `read` has returned, which may be empty afterwards. Large buffers that are left to the garbage
   * collector make it mark the whole heap. Only a directory is known to keep no reference to them.
   */
  release(content: Buffer): void {
    if (this.client.isLocal === true) freeChunk(content);
  }

  failure(code: OperatingError['code'], message: string, hint?: string): OperatingError {
    return new OperatingError(code, message, { disk: this.options.address, hint });
  }

  /** @param what completes a sentence about the object */
  damage(key: string, what: string): OperatingError {
    const hint = 'Put the object back if you have a copy. "ostraka backup check" shows which points in time need it.';
    const cause = this.unreadable.get(key);
    return this.failure(
      'EBADMSG',
      `the backup's object ${key} ${cause === undefined ? what : `cannot be read: ${cause}`}`,
      hint,
    );
  }

  unlisted(what: string): OperatingError {
    const hint = 'Run the backup again. It needs a store whose listings show every object as soon as it is written.';
    return this.failure('EIO', `the store has accepted ${what}, but its listing lacks that`, hint);
  }

  /** @throws OperatingError ECANCELED */
  throwIfAborted(signal = this.options.signal): void {
    if (signal?.aborted === true) throw this.failure('ECANCELED', 'the work on the backup was cancelled');
  }

  async #call<T>(request: () => Promise<T>, isWorthRetry = (): boolean => false): Promise<T> {
    const retries = new RetrySeries(this.options);
    for (;;) {
      this.throwIfAborted();
      try {
        return await request();
      } catch (thrown) {
        const error = asOperatingError(thrown);
        this.throwIfAborted();
        if (transienceOf(error) !== undefined && (this.outlastsOutages || isWorthRetry())) {
          await retries.after(error);
        } else if (errorHttpStatus(error) === 413) {
          throw this.failure(error.code, error.message, 'Allow requests of 32 MiB there.');
        } else {
          throw error;
        }
      }
    }
  }

  /** @throws OperatingError EEXIST */
  async create(key: string, content: readonly Uint8Array[], reserveShare?: number): Promise<void> {
    await this.#call(() =>
      this.client.create(key, content, { pace: this.options.throttle, needsChecksum: true, reserveShare }),
    );
    this.traffic.sentBytes += totalLength(content);
    this.onChange?.({ key, bytes: totalLength(content) }, 1);
  }

  /**
   * Runs writes without which the caller can go on. Returns the reason if the store refuses them, and throws if it is
   * out of reach.
   */
  async tryToWrite(write: () => Promise<unknown>): Promise<string | undefined> {
    const error = await write().then(() => undefined, asOperatingError);
    if (error === undefined) return undefined;
    if (error.code === 'ECANCELED' || error.code === 'ENOTCONN' || transienceOf(error) !== undefined) throw error;
    return error.message;
  }

  /** Returns undefined if the object is gone, and no bytes if the store keeps failing on this object alone. */
  read(
    { key, version }: Pick<RepositoryObject, 'key' | 'version'>,
    offset: number,
    bytes: number,
  ): Promise<Buffer | undefined> {
    let rounds = 0;
    const failed = async (thrown: unknown): Promise<Buffer | undefined> => {
      const error = asOperatingError(thrown);
      if (error.code === 'ENOENT') return undefined;
      const concernsObject = await this.#concernsOnly({ key, version }, bytes, error);
      rounds = concernsObject ? rounds + 1 : 0;
      const roundsNeeded = transienceOf(error) === undefined || this.unreadable.has(key) ? 1 : UNREADABLE_ROUNDS;
      if (rounds < roundsNeeded) throw error;
      if (this.unreadable.size < DAMAGED_PACKS_MAX) this.unreadable.set(key, error.message);
      return Buffer.alloc(0);
    };
    const request = async (): Promise<Buffer | undefined> => {
      await this.options.throttle?.(bytes);
      const content = await this.client.read(key, { offset, bytes }, undefined, version).catch(failed);
      this.traffic.fetchedBytes += content?.length ?? 0;
      return content;
    };
    return this.#call(request, () => rounds > 0);
  }

  /**
   * Whether a failed read is the object's fault. A limit on downloads, or a link that breaks, also fails other reads of
   * that size.
   */
  async #concernsOnly(
    object: Pick<RepositoryObject, 'key' | 'version'>,
    bytes: number,
    error: OperatingError,
  ): Promise<boolean> {
    const serves = async ({ key, version }: typeof object, length: number): Promise<boolean> => {
      const range = { offset: 0, bytes: length };
      const content = await this.client.read(key, range, undefined, version).catch(ignoreAsUnknown);
      return content !== undefined;
    };
    if (!mayConcernObject(error)) return false;
    if (transienceOf(error) === undefined && (await serves(object, 1))) return false;

    // Objects of one kind share their key up to the first slash or dot.
    const prefix = /^[^/.]*./.exec(object.key)?.[0] ?? '';
    const listing = await this.client.list({ prefix }).catch(ignoreAsUnknown);
    const objects = listing?.objects ?? [];
    const others = objects.filter(
      ({ key, isArchived }) => key !== object.key && isArchived !== true && !this.unreadable.has(key),
    );
    for (const other of others.sort((a, b) => b.bytes - a.bytes).slice(0, PROBES_MAX)) {
      if (await serves(other, bytes)) return true;
    }
    return false;
  }

  /** Yields the objects in the order of their keys, a page at a time. */
  async *pages(prefix: string): AsyncGenerator<readonly RepositoryObject[], void, undefined> {
    if (this.#protection.isVersioned) return yield* this.#versionPages(prefix);
    let token: string | undefined;
    do {
      const { objects, next } = await this.#call(() => this.client.list({ prefix, token }));
      yield objects;
      token = next;
    } while (token !== undefined);
  }

  async *#versionPages(prefix: string): AsyncGenerator<readonly RepositoryObject[], void, undefined> {
    let from: VersionCursor | undefined;
    // The versions of one key may span pages.
    let open: { key: string; bytes: number; version?: string; others: string[] } | undefined;
    do {
      const { versions, next } = await this.#call(() => this.client.versions.list(prefix, from));
      const page: RepositoryObject[] = [];
      for (const { key, bytes, version, isMarker, ...more } of versions) {
        if (open?.key !== key) {
          if (open?.version !== undefined) page.push(open);
          open = { key, bytes, others: [] };
        }
        if (isMarker) {
          open.others.push(version);
        } else {
          open = {
            ...more,
            key,
            bytes,
            version,
            others: open.version === undefined ? open.others : [...open.others, open.version],
          };
        }
      }

      if (next === undefined && open?.version !== undefined) page.push(open);
      yield page;
      from = next;
    } while (from !== undefined);
  }

  async list(prefix: string): Promise<RepositoryObject[]> {
    const all: RepositoryObject[] = [];
    for await (const page of this.pages(prefix)) all.push(...page);
    return all;
  }

  /** Deletes an object with all its versions. Returns false if Object Lock retains it. */
  async delete(object: RepositoryObject): Promise<boolean> {
    const { key, version, others = [] } = object;
    try {
      if (version === undefined) {
        await this.#call(() => this.client.delete([key]));
      } else {
        // The true version goes last, so that no other takes its place.
        for (const each of [...others, version]) await this.#call(() => this.client.versions.delete(key, each));
      }
      this.onChange?.(object, -1);
      return true;
    } catch (thrown) {
      if (this.#protection.hasLock && isErrno(thrown, 'EACCES')) return false;
      throw thrown;
    }
  }

  async retain({ key, version }: RepositoryObject, untilSeconds: number): Promise<void> {
    const mode = this.#protection.retention?.mode;
    if (mode !== undefined && version !== undefined) {
      await this.#call(() => this.client.versions.retain(key, version, mode, untilSeconds));
    }
  }

  risks(): Promise<readonly Risk[]> {
    return this.#call(async () => (await this.client.risks?.()) ?? []);
  }

  close(): void {
    this.options.signal?.removeEventListener('abort', this.#abort);
    this.client.close();
  }
}
