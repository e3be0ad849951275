/**
 * Reads and changes a store's catalog. Every change is a new object with a higher number, and the highest one is in
 * force, so a request that arrives late changes nothing.
 *
 * A writer does not know which numbers its predecessor still has in flight. It therefore first copies the catalog to
 * sequence 0 of a new generation, and makes its changes from sequence 1 on. Those sort after everything that an earlier
 * writer can have sent.
 */
import type { Buffer } from 'node:buffer';
import type { Random } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { isUuid, newUuid } from '../../../base/data/ids.js';
import { ignoreCodes, ignoreUntilRetry } from '../../../base/expected-errors.js';
import {
  CATALOG_PREFIX,
  catalogKey,
  decodeCatalog,
  encodeCatalog,
  NO_CONTENTS,
  parseCatalogKey,
} from './catalog-format.js';
import { PARTS_PREFIX, listExtentRuns, type CatalogName, type CatalogContents } from './catalog-format.js';
import type { ObjectDiskStore } from './store.js';

/** How often a reader lists again because a writer has replaced the catalog in the meantime. */
const LOAD_TRIES_MAX = 5;

const allRuns = ({ files }: CatalogContents): string[] => files.flatMap(({ extents }) => listExtentRuns(extents));

export class Catalog {
  /** What the last call saw. */
  contents = NO_CONTENTS;
  /**
   * Set once this process uses the store as a disk. It then stops as soon as it sees a change by another writer (I9).
   */
  owned = false;
  /** The open files. The parts that they read or write are not deleted. */
  readonly users = new Set<{ runs(): readonly string[]; publish(): Promise<void>; readonly path: string }>();
  readonly #store: ObjectDiskStore;
  /** The callers are a few background tasks. */
  readonly #mutex = new Mutex();
  readonly #random: Random;
  /** The last name that this writer has sent. */
  #sent: CatalogName;
  /** The keys that may exist, in order. The last is that of `contents`. */
  #keys: string[] = [];
  #swept = false;

  constructor(store: ObjectDiskStore, random: Random) {
    this.#store = store;
    this.#random = random;
    this.#sent = { generation: 0, sequence: 0, writer: newUuid(random).slice(0, 16) };
  }

  /** Reads the catalog in force. This takes one request if it has not changed. */
  load(): Promise<CatalogContents> {
    return this.#mutex.enqueue(() => this.#load());
  }

  /**
   * Makes a change durable. If this fails, the change may still take effect, but only until the next one has succeeded.
   */
  async change(next: (contents: CatalogContents) => CatalogContents): Promise<void> {
    const unused = await this.#mutex.enqueue(async () => {
      const before = await this.#load();
      const after = next(before);
      if (after === before) return [];
      await this.#write(after);
      const kept = new Set(allRuns(after));
      if (allRuns(before).some((run) => !kept.has(run))) this.#swept = false;
      return this.owned && !this.#swept ? await this.#unusedRuns().catch(ignoreUntilRetry) : [];
    });
    // The next sweep finds the parts that cannot be deleted now.
    for (const run of unused ?? []) await this.#store.deleteAll(`${PARTS_PREFIX}${run}/`).catch(ignoreUntilRetry);
  }

  /** Notes that a write may have left parts that no file names. */
  leftParts(): void {
    this.#swept = false;
  }

  /** Reads the catalog's object again. A damaged one is counted, and replaced from memory. */
  verify(): Promise<void> {
    return this.#mutex.enqueue(async () => {
      await this.#load();
      const key = this.#keys.at(-1);
      if (key === undefined) return;
      const isIntact = (object?: Buffer): boolean => object === undefined || decodeCatalog(key, object) !== 'damaged';
      if ((await this.#store.read(key).then(isIntact, ignoreCodes('EBADMSG'))) === true) return;
      this.#store.health.checksumErrors++;
      if (this.owned) await this.#write(this.contents);
    });
  }

  /** Deletes the catalog and all parts, unless a file is left. */
  erase(): Promise<void> {
    return this.#mutex.enqueue(async () => {
      if ((await this.#load()).files.length > 0) return;
      await this.#store.deleteAll(PARTS_PREFIX);
      // The oldest goes first, so that an interruption cannot put it in force.
      for (const key of this.#keys) await this.#store.delete([key]);
      this.#keys = [];
      this.contents = NO_CONTENTS;
    });
  }

  async #list(): Promise<string[]> {
    const keys: string[] = [];
    for await (const { objects } of this.#store.pages({ prefix: CATALOG_PREFIX })) {
      for (const { key } of objects) {
        if (parseCatalogKey(key) !== undefined) keys.push(key);
      }
    }
    return keys.sort();
  }

  async #load(): Promise<CatalogContents> {
    const store = this.#store;
    for (let tries = 1; tries <= LOAD_TRIES_MAX; tries++) {
      const keys = await this.#list();
      const key = keys.at(-1);
      // A listing is no snapshot: it can pass the place of a new catalog before that arrives, and reach the old one
      // after its deletion.
      if (key === undefined && tries === 1) continue;
      if (key !== this.#keys.at(-1)) {
        if (this.owned) this.#checkOwn(key);
        const object = key === undefined ? undefined : await store.read(key);
        if (key !== undefined && object === undefined) continue;
        this.contents = key === undefined || object === undefined ? NO_CONTENTS : this.#decode(key, object);
      }
      this.#keys = keys;
      return this.contents;
    }
    throw store.error('EAGAIN', CATALOG_PREFIX, 'keeps changing');
  }

  #checkOwn(key: string | undefined): void {
    const store = this.#store;
    if (key === undefined) {
      store.end(store.error('ENOENT', '', 'no longer holds a disk'));
    } else if (parseCatalogKey(key)?.writer !== this.#sent.writer || key < (this.#keys.at(-1) ?? '')) {
      store.end(
        store.error('ESTALE', '', 'was changed by another process', 'Check that no other machine uses this store.'),
      );
    }
    store.checkUsable();
  }

  #decode(key: string, object: Buffer): CatalogContents {
    const decoded = decodeCatalog(key, object);
    if (decoded === 'newer') {
      throw this.#store.error('ENOTSUP', key, 'has a newer format', 'Use a newer release of Ostraka.');
    }
    if (decoded === 'damaged') {
      throw this.#store.error(
        'EBADMSG',
        key,
        'is damaged',
        'The pool works without this store if enough other disks are online.',
      );
    }
    return decoded;
  }

  async #write(contents: CatalogContents): Promise<void> {
    const { generation, writer } = this.#sent;
    const current = parseCatalogKey(this.#keys.at(-1) ?? '');
    // The first generation is the time, so that a late catalog of an erased disk cannot outrank that of the next disk
    // in its place. A failed attempt must not raise the generation, because the next writer can only outbid what it can
    // see.
    if (current?.writer !== writer || current.generation !== generation) {
      await this.#send(
        { generation: (current?.generation ?? this.#store.clock.now().seconds) + 1, sequence: 0, writer },
        this.contents,
      );
    }
    await this.#send({ ...this.#sent, sequence: this.#sent.sequence + 1 }, contents);
    // The next change lists and deletes those that remain.
    await this.#store.delete(this.#keys.slice(0, -1)).catch(ignoreUntilRetry);
  }

  async #send(name: CatalogName, contents: CatalogContents): Promise<void> {
    const key = catalogKey(name, newUuid(this.#random).slice(0, 16));
    this.#sent = name;
    await this.#store.create(key, encodeCatalog(key, contents));
    this.#keys.push(key);
    this.contents = contents;
  }

  /**
   * The runs that nothing names. Only valid right after a successful change, which has superseded every catalog in
   * flight.
   */
  async #unusedRuns(): Promise<string[]> {
    const found = await this.#store.names(PARTS_PREFIX);
    const named = new Set(allRuns(this.contents));
    const open = new Set([...this.users].flatMap((user) => user.runs()));
    this.#swept = !found.some((run) => open.has(run) && !named.has(run));
    return found.filter((run) => isUuid(run) && !named.has(run) && !open.has(run));
  }
}
