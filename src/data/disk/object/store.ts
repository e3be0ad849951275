/**
 * One open connection to a store. It counts traffic and errors, walks paged listings, and fails all calls once it has
 * ended.
 */
import type { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import type { StoreSpace } from '../../../base/data/store-space.js';
import { noTraffic, type TrafficCounters } from '../../../base/data/traffic.js';
import { asOperatingError, type ErrnoName, isErrno, OperatingError } from '../../../base/errors.js';
import type { DiskHealth } from '../device/disk.js';
import { type ListedPage, type StoreListOptions, type ObjectClient, type ObjectReadRange } from './object-client.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** A probe asks a store whether it takes writes if its last answer is this old. */
export const STORE_SPACE_AGE_MS = 30_000;
/** A store that has refused a write counts as full for this long, unless it takes one of that size. */
const FULL_MS = 900_000;

export class ObjectDiskStore {
  readonly health: DiskHealth = { readErrors: 0, writeErrors: 0, syncErrors: 0, checksumErrors: 0, stalls: 0 };
  readonly traffic = noTraffic();
  readonly address: string;
  readonly #client: ObjectClient;
  /** Rejects a call in flight. The callers of the disk bound their number. */
  readonly #running = new Set<(error: OperatingError) => void>();
  #ended: OperatingError | undefined;
  #space: StoreSpace | undefined;
  #spaceAskedMs = -Infinity;
  /** The last write that was refused for lack of space. */
  #refused: { readonly bytes: number; readonly atMs: number } | undefined;

  constructor(
    client: ObjectClient,
    readonly clock: Clock,
  ) {
    this.#client = client;
    this.address = client.address;
  }

  error(code: ErrnoName, path: string, why: string, hint?: string): OperatingError {
    return new OperatingError(code, `${path === '' ? 'the' : `${path} on`} store ${this.address} ${why}`, {
      brief: `${path === '' ? 'the store' : path} ${why}`,
      disk: this.address,
      path,
      hint,
    });
  }

  isAlive(): boolean {
    return this.#client.isAlive?.() ?? false;
  }

  async harmfulSetting(): Promise<OperatingError | undefined> {
    return this.#client.harmfulSetting?.();
  }

  /**
   * Returns the space that the store has last reported, if any. The probes decide whether a store that does not answer
   * is offline.
   */
  async space(): Promise<StoreSpace | undefined> {
    this.#spaceAskedMs = this.clock.monotonicMs();
    this.#space = (await this.#client.space?.().catch(ignoreAsUnknown)) ?? this.#space;
    return this.#space;
  }

  /** Returns EROFS if the store says that it takes no writes. No write would show that, because it also has no room. */
  async writeRefusal(): Promise<OperatingError | undefined> {
    const isOld = this.clock.monotonicMs() - this.#spaceAskedMs >= STORE_SPACE_AGE_MS;
    const space = isOld ? await this.space() : this.#space;
    if (space?.refusesWrites !== true) return undefined;
    return this.error('EROFS', '', 'has too few working disks to take writes', 'Run "ostraka status" on its host.');
  }

  get isFull(): boolean {
    return this.#refused !== undefined && this.clock.monotonicMs() - this.#refused.atMs < FULL_MS;
  }

  checkUsable(): void {
    if (this.#ended !== undefined) throw this.#ended;
  }

  /** Fails all running and later calls with `reason`, and closes the client. */
  end(reason: OperatingError): void {
    if (this.#ended !== undefined) return;
    this.#ended = reason;
    for (const reject of this.#running) reject(reason);
    this.#client.close();
  }

  /** `content` must not change unless the call succeeds, because the client may still be sending it. */
  async create(key: string, content: Uint8Array): Promise<void> {
    try {
      await this.#call('writeErrors', () => this.#client.create(key, [content]), this.traffic.write);
    } catch (thrown) {
      if (isErrno(thrown, 'ENOSPC') || isErrno(thrown, 'EDQUOT')) {
        this.#refused = { bytes: content.length, atMs: this.clock.monotonicMs() };
      }
      throw thrown;
    }
    if (content.length >= (this.#refused?.bytes ?? 0)) this.#refused = undefined;
    this.traffic.write.bytes += content.length;
  }

  /** Counts a write that another node makes. Its failure is not held against the store. */
  async countWrite(bytes: number, written: Promise<unknown>): Promise<void> {
    const { write } = this.traffic;
    const startedMs = this.clock.monotonicMs();
    await written;
    write.operations++;
    write.bytes += bytes;
    write.ms += this.clock.monotonicMs() - startedMs;
  }

  /** Resolves with undefined if the object does not exist. */
  async read(key: string, range?: ObjectReadRange): Promise<Buffer | undefined> {
    const read = (): Promise<Buffer | undefined> =>
      this.#client.read(key, range).catch((thrown: unknown) => {
        if (asOperatingError(thrown).code !== 'ENOENT') throw thrown;
        return undefined;
      });
    const content = await this.#call('readErrors', read, this.traffic.read);
    this.traffic.read.bytes += content?.length ?? 0;
    return content;
  }

  async delete(keys: readonly string[]): Promise<void> {
    if (keys.length > 0) await this.#call('writeErrors', () => this.#client.delete(keys));
  }

  /** Deletes every object below a prefix, a page at a time. */
  async deleteAll(prefix: string): Promise<void> {
    for await (const { objects } of this.pages({ prefix })) await this.delete(objects.map(({ key }) => key));
  }

  async *pages(options: StoreListOptions): AsyncGenerator<ListedPage, void, undefined> {
    let token: string | undefined;
    do {
      const page = await this.#call('readErrors', () => this.#client.list({ ...options, token }));
      yield page;
      token = page.next;
    } while (token !== undefined);
  }

  /** The names of the objects and prefixes directly below `prefix`. It stops at the page on which it has `enough`. */
  async names(prefix: string, enough = Infinity): Promise<string[]> {
    const names = new Set<string>();
    for await (const { objects, prefixes } of this.pages({ prefix, delimited: true })) {
      for (const { key } of objects) names.add(key.slice(prefix.length));
      for (const below of prefixes) names.add(below.slice(prefix.length, -1));
      if (names.size >= enough) break;
    }
    // Some tools create an empty object that stands for a folder.
    names.delete('');
    return [...names];
  }

  #call<T>(counter: keyof DiskHealth, request: () => Promise<T>, transfers?: TrafficCounters): Promise<T> {
    if (this.#ended !== undefined) return Promise.reject(this.#ended);
    const startedMs = this.clock.monotonicMs();
    return new Promise((resolve, reject) => {
      this.#running.add(reject);
      request()
        .then((result) => {
          if (transfers !== undefined) {
            transfers.operations++;
            transfers.ms += this.clock.monotonicMs() - startedMs;
          }
          resolve(result);
        })
        .catch((thrown: unknown) => {
          const error = asOperatingError(thrown, { disk: this.address });
          if (this.#ended === undefined) this.health[error.code === 'ETIMEDOUT' ? 'stalls' : counter]++;
          throw error;
        })
        .catch(reject)
        .finally(() => this.#running.delete(reject));
    });
  }
}
