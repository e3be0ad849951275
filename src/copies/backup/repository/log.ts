/**
 * The numbered records of a repository. Each is the manifest of a point, the checkpoint of a transfer, or a note of
 * expiry. A point exists for as long as its record does. Of the other records, only the newest counts. Each record is
 * stored twice.
 *
 * A writer may create only the record that follows the last one it has seen, so of two writers one fails. No lock has
 * to time out.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { inParallel } from '../../../base/async/in-parallel.js';
import { flag, integer, text } from '../../../base/data/schemas.js';
import { isErrno, type OperatingError } from '../../../base/errors.js';
import { positionSchema, transferSchema } from '../../../metadata/index/schema/mirror-rows.js';
import { BLOCK_BYTES_MAX, METADATA_COPIES, REQUESTS_MAX } from '../limits.js';
import type { Objects, RepositoryObject } from './packs/objects.js';
import type { PackSealer } from './packs/sealer.js';
import { ignoreUntilRetry } from '../../../base/expected-errors.js';

const whole = integer(0);
/** A sum of sparse files may pass 2^53. */
const sum = v.number();
/** A listing is repeated this often while a writer keeps replacing its newest record. */
const LOADS_MAX = 5;

/** `root` has one character for each byte. */
const treeSchema = v.object({ root: text, top: whole, nodes: whole, bytes: sum });
/** The root of a point's B-tree, the id of its top directory, and its totals. */
export type TreeReference = v.InferOutput<typeof treeSchema>;

const manifestSchema = v.object({
  transfer: transferSchema,
  tree: treeSchema,
  finishedSeconds: whole,
  addedBytes: whole,
  hasAccounts: flag,
  paths: v.optional(v.array(text)),
  exclusionsId: v.optional(text),
  unconfirmedSince: v.optional(whole),
  /** Object Lock retains the header and all packs of the point at least until then. */
  retainedUntilSeconds: whole,
});
/** The record that makes a restore point exist: its transfer, and the tree that resulted. */
export type PointManifest = v.InferOutput<typeof manifestSchema>;

const checkpointSchema = v.object({
  transfer: transferSchema,
  /** The number of the record with which the writer began. It is absent once that writer can no longer succeed. */
  run: v.optional(whole),
  baseRoot: text,
  tree: treeSchema,
  position: positionSchema,
  /** The last `node` or `update`, and the node that `keep` refers to. */
  node: whole,
  base: whole,
  addedBytes: whole,
  /** The file of the newest point with which the scan for chunks continues. */
  scanned: v.optional(whole),
});
/** The progress of an unfinished transfer, from which it can be resumed. */
export type RepositoryCheckpoint = v.InferOutput<typeof checkpointSchema>;

const extentSchema = v.object({ pack: text, offset: whole, bytes: whole });
const indexSchema = v.object({
  epoch: whole,
  tables: v.array(v.object({ count: whole, directory: extentSchema, extents: v.array(extentSchema) })),
  /** The number of entries that the last pruning has left. */
  prunedCount: whole,
  /** In this epoch, no scan has yet read the files that are older than it. */
  lacksOldFiles: v.optional(flag),
});
/** The list of tables that make up the index of chunks, as a record stores it. */
export type SavedIndex = v.InferOutput<typeof indexSchema>;

const recordSchema = v.object({
  point: v.optional(manifestSchema),
  checkpoint: v.optional(checkpointSchema),
  /** The numbers of the points that should exist. */
  points: v.array(whole),
  /** What a sweep would find: nothing, what points no longer need, or what an interrupted transfer left. */
  garbage: v.picklist(['none', 'expired', 'leftovers']),
  sweptSeconds: whole,
  /** A sweep has begun with this record. */
  sweep: v.optional(v.picklist(['routine', 'thorough'])),
  chunks: v.optional(indexSchema),
});
export type RepositoryLogRecord = v.InferOutput<typeof recordSchema>;

type Listing = ReadonlyMap<number, readonly RepositoryObject[]>;

/** What the records of a repository say at present. */
export interface RepositoryLogState {
  /** The highest number in use, or 0. */
  readonly last: number;
  /** The newest authentic record. It has no checkpoint unless it is the last. */
  readonly head: RepositoryLogRecord | undefined;
  readonly points: ReadonlyMap<number, PointManifest>;
  /** The records that are not authentic, and may be points. */
  readonly damaged: readonly number[];
  /** The copies of each record. */
  readonly objects: Listing;
}

/** Returns the object key of the record with this number. */
export const recordKey = (number: number): string => `log/${String(number).padStart(10, '0')}`;

/**
 * Returns the points that the next record must list. A point that the newest record does not list stays unlisted:
 * either its removal has begun, or its manifest has arrived after another writer took over. It can be restored, but is
 * never the base of a transfer.
 */
export function expectedPoints({ head, damaged }: RepositoryLogState): number[] {
  return [...new Set([...(head?.points ?? []), ...damaged])].sort((a, b) => a - b);
}

/** Returns the points that should exist, but have no record. */
export const missingPoints = (state: RepositoryLogState): number[] =>
  expectedPoints(state).filter((number) => !state.objects.has(number));

const lastOf = (listed: Listing): number => [...listed.keys()].at(-1) ?? 0;

export class RepositoryLog {
  /** A record never changes. Only the manifest of each is kept, or undefined if it has none. */
  readonly #known = new Map<number, PointManifest | undefined>();
  #head: { readonly number: number; readonly record: RepositoryLogRecord } | undefined;

  constructor(
    private readonly objects: Objects,
    private readonly sealer: PackSealer,
  ) {}

  async #list(): Promise<Listing> {
    const listed = new Map<number, RepositoryObject[]>();
    for (const object of await this.objects.list('log/')) {
      const number = Number(/^log\/([0-3]\d{9})(?:\.\d{1,9})?$/.exec(object.key)?.[1]);
      if (Number.isNaN(number)) continue;
      const copies = listed.get(number);
      if (copies === undefined) listed.set(number, [object]);
      else copies.push(object);
    }
    return new Map([...listed].sort(([a], [b]) => a - b));
  }

  #learn(number: number, record: RepositoryLogRecord): void {
    this.#known.set(number, record.point);
    if (number >= (this.#head?.number ?? 0)) this.#head = { number, record };
  }

  /** `block` is undefined if the copy is gone, and `content` unless it is authentic. */
  async #readCopy(
    number: number,
    copy: RepositoryObject,
  ): Promise<{ block: Buffer | undefined; content: Buffer | undefined }> {
    const block = await this.objects.read(copy, 0, Math.min(copy.bytes, BLOCK_BYTES_MAX));
    return { block, content: block && (await this.sealer.openBlock(recordKey(number), block)) };
  }

  /** Returns false if the record is gone. */
  async #read(number: number, copies: readonly RepositoryObject[]): Promise<boolean> {
    let exists = false;
    for (const copy of copies) {
      const { block, content } = await this.#readCopy(number, copy);
      const parsed = v.safeParse(v.pipe(text, v.parseJson(), recordSchema), content?.toString());
      exists ||= block !== undefined;
      if (!parsed.success) continue;
      this.#learn(number, parsed.output);
      break;
    }
    return exists;
  }

  /** Gives a record a second good copy if it has only one, and returns true in that case. */
  async repair(number: number, copies: readonly RepositoryObject[]): Promise<boolean> {
    const read = await inParallel(copies, 1, async (copy) => ({ copy, ...(await this.#readCopy(number, copy)) }));
    const good = read.flatMap(({ block, content }) => (content === undefined || block === undefined ? [] : [block]));
    if (good.length === 0 || good.length >= METADATA_COPIES) return false;
    const key = recordKey(number);
    const suffix = Math.max(1, ...copies.map((copy) => Number(copy.key.slice(key.length + 1)))) + 1;
    await this.objects.create(`${key}.${suffix}`, good);
    for (const { copy, content } of read) {
      if (content === undefined) await this.objects.tryToWrite(() => this.objects.delete(copy));
    }
    return true;
  }

  async load(): Promise<RepositoryLogState> {
    for (let loads = 0; loads < LOADS_MAX; loads++) {
      const objects = await this.#list();
      if (this.#head !== undefined && !objects.has(this.#head.number)) {
        this.#known.clear();
        this.#head = undefined;
      }

      const unknown = [...objects].filter(([number]) => !this.#known.has(number));
      const stillExist = await inParallel(unknown, REQUESTS_MAX, ([number, copies]) => this.#read(number, copies));
      if (stillExist.includes(false)) continue;
      const numbers = [...objects.keys()];
      const points = this.#pointsAmong(numbers);
      const last = numbers.at(-1) ?? 0;
      const newest = this.#head?.number ?? 0;
      const record = this.#head?.record;
      const damaged = numbers.filter(
        (number) => !this.#known.has(number) && (number > newest || record?.points.includes(number)),
      );
      const head = record === undefined || newest === last ? record : { ...record, checkpoint: undefined };
      return { last, head, points, damaged, objects };
    }
    throw this.#busy();
  }

  /**
   * Returns the manifests of the points among these numbers. It leaves out a manifest that has arrived after its
   * transfer was repeated, because a sweep may have deleted its packs.
   */
  #pointsAmong(numbers: readonly number[]): Map<number, PointManifest> {
    const listed = new Set(this.#head?.record.points);
    const listedNumbers = numbers.filter((number) => listed.has(number));
    const states = new Set(listedNumbers.map((number) => this.#known.get(number)?.transfer.target.id));
    const points = new Map<number, PointManifest>();
    for (const number of numbers) {
      const manifest = this.#known.get(number);
      if (manifest !== undefined && (listed.has(number) || !states.has(manifest.transfer.target.id))) {
        points.set(number, manifest);
      }
    }
    return points;
  }

  #busy(): OperatingError {
    const hint = 'Nothing was lost. Let only one pool write to this address, and run the backup again.';
    return this.objects.failure('EBUSY', 'another writer has changed the backup meanwhile', hint);
  }

  /** @throws OperatingError EBUSY */
  async assertLast(last: number): Promise<void> {
    if (lastOf(await this.#list()) !== last) throw this.#busy();
  }

  /**
   * Creates the record after `last`, and deletes those that it supersedes. Returns the records that exist afterwards.
   * @throws OperatingError EBUSY if `last` is no longer the last
   */
  async append(last: number, record: RepositoryLogRecord): Promise<Listing> {
    const number = last + 1;
    const key = recordKey(last + 1);
    // Some stores ignore the condition of a write.
    await this.assertLast(last);

    const block = await this.sealer.sealBlock(key, Buffer.from(JSON.stringify(record)));
    await this.objects.create(key, [block]).catch((thrown: unknown) => {
      if (isErrno(thrown, 'EEXIST')) throw this.#busy();
      throw thrown;
    });
    // The record counts already, and a check adds a copy that is missing.
    await this.objects.tryToWrite(() => this.objects.create(`${key}.2`, [block]));

    const listed = await this.#list();
    if (lastOf(listed) > number) {
      // Either another writer has continued from this record, or the number was free only because its record had been
      // superseded.
      const { head, objects } = await this.load();
      if (head?.points.includes(number) === true) return objects;
      for (const own of objects.get(number) ?? []) await this.objects.delete(own);
      throw this.#busy();
    }

    if (!listed.has(number)) throw this.objects.unlisted(key);
    this.#learn(number, record);
    // Under Object Lock, a later sweep deletes them.
    if (this.objects.protection.retention !== undefined) return listed;

    const superseded = [...listed].filter(
      ([each]) => each < number && this.#known.has(each) && this.#known.get(each) === undefined,
    );
    const garbage = superseded.flatMap(([, copies]) => copies);
    await inParallel(garbage, REQUESTS_MAX, (object) => this.objects.delete(object)).catch(ignoreUntilRetry);
    return listed;
  }
}
