/**
 * Reads extents from packs with ranged GETs. Every byte that it returns is authentic, and is the one that was written
 * at that place. If a pack is damaged, it fetches all its generations whole, repairs them in memory, and takes each
 * frame from one that has it.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { inParallel } from '../../../../base/async/in-parallel.js';
import { Semaphore } from '../../../../base/async/semaphore.js';
import { DecodeError } from '../../../../base/data/bytes.js';
import { rank } from '../../../../base/data/sorted.js';
import { asOperatingError, isErrno } from '../../../../base/errors.js';
import { KiB } from '../../../../base/limits.js';
import * as limits from '../../limits.js';
import type { Objects, RepositoryObject } from './objects.js';
import {
  addRange,
  coversPackRange,
  decodeIndex,
  eachRange,
  type PackExtent,
  listPacks,
  type PackId,
  type PackIndex,
  packKey,
  type PackObject,
  packPrefix,
  rangeBytes,
  type PackRanges,
  subtract,
} from './pack-format.js';
import { isWholeSize, repaired } from './parity.js';
import { areFramesIntact, blockBytes, decodeFrames, frameOffsets, type Frames, type PackSealer } from './sealer.js';
import { ignoreReportedElsewhere } from '../../../../base/expected-errors.js';

/** One generation of a pack. A position is an offset in the bytes that it keeps. */
export interface OpenPack extends PackIndex {
  /** With `body`, the bytes come from there and not from the repository. */
  readonly object: Pick<RepositoryObject, 'key' | 'version'> & { readonly body?: Buffer };
  readonly key: Buffer;
  readonly contentBytes: number;
  /** The position of each range. */
  readonly positions: readonly number[];
  /** Where the frames begin in the object, and each frame from there. */
  readonly indexBytes: number;
  readonly offsets: Uint32Array;
}

/** A generation that was read whole. */
export interface PackInspection {
  readonly object: PackObject;
  /** The opened pack. Undefined if its index cannot be read. */
  readonly pack: OpenPack | undefined;
  /** The ranges that can be read, also by means of the parity. */
  readonly readable: PackRanges;
  readonly isIntact: boolean;
}

/** Bytes at an offset of a pack. */
export interface PackBytes {
  readonly offset: number;
  readonly data: Buffer;
}

const bodyBytesOf = ({ indexBytes, offsets }: OpenPack): number => indexBytes + (offsets.at(-1) ?? 0);

/** Whether an object has the size that its pack's index implies, with any amount of parity. */
export const hasWholeSize = (pack: OpenPack, { bytes }: RepositoryObject): boolean =>
  isWholeSize(bodyBytesOf(pack), bytes);

/** Describes the frames from `first` up to `end`, and where they lie in the object. */
function spanOf(pack: OpenPack, first: number, end: number): { frames: Frames; offset: number; bytes: number } {
  const { key, frameBytes, offsets } = pack;
  const from = offsets[first] ?? 0;
  const to = offsets[end] ?? 0;
  const contentBytes = Math.min(pack.contentBytes, end * frameBytes) - first * frameBytes;
  const table = pack.table.subarray(2 * first, 2 * end);
  return { frames: { key, frameBytes, first, contentBytes, table }, offset: pack.indexBytes + from, bytes: to - from };
}

/** A rejection handler that returns undefined for damage (EBADMSG), and throws any other failure. */
export function ignoreDamage(thrown: unknown): undefined {
  if (!isErrno(thrown, 'EBADMSG')) throw thrown;
}

/** Reads and caches the content of packs. Its methods reject with EBADMSG if a pack is missing or altered. */
export class PackReader {
  /** The packs in which a read has met damage. */
  readonly suspects = new Set<PackId>();
  readonly #packs = new LRUCache<PackId, Promise<OpenPack>>({ maxSize: limits.INDEX_CACHE_BYTES });
  readonly #frames = new LRUCache<string, Promise<Buffer>>({ maxSize: limits.FRAME_CACHE_BYTES });
  readonly #reading = new Semaphore(limits.READING_BYTES_MAX);
  readonly #damaged = new LRUCache<PackId, Promise<PackInspection[]>>({ maxSize: limits.DAMAGED_CACHE_BYTES });
  readonly #inspecting = new Semaphore(limits.INSPECTIONS_MAX);

  constructor(
    private readonly objects: Objects,
    private readonly sealer: PackSealer,
  ) {}

  /** Reads the index of one generation. */
  async open(object: OpenPack['object']): Promise<OpenPack> {
    let start = await this.#get(object, 0, limits.INDEX_READ_BYTES);
    const indexBytes = blockBytes(start) ?? 0;
    if (indexBytes > start.length) start = await this.#get(object, 0, indexBytes);
    const content = await this.sealer.openBlock(object.key, start.subarray(0, indexBytes));
    try {
      if (content === undefined) throw new DecodeError('not authentic');
      const index = decodeIndex(content);
      const key = this.sealer.keyOf(index.salt);
      const contentBytes = rangeBytes(index.ranges);
      const positions = [0];
      for (const [from, to] of eachRange(index.ranges)) positions.push((positions.at(-1) ?? 0) + to - from);
      const offsets = frameOffsets({ ...index, key, contentBytes, first: 0 });
      if (offsets === undefined) throw new DecodeError('invalid table');
      return { ...index, object, key, contentBytes, positions, indexBytes, offsets };
    } catch (thrown) {
      if (thrown instanceof DecodeError) throw this.objects.damage(object.key, 'was altered');
      throw thrown;
    }
  }

  tryToOpen(object: OpenPack['object']): Promise<OpenPack | undefined> {
    return this.open(object).catch(ignoreDamage);
  }

  async #get(object: OpenPack['object'], offset: number, bytes: number): Promise<Buffer> {
    const content = object.body?.subarray(offset, offset + bytes) ?? (await this.objects.read(object, offset, bytes));
    if (content === undefined) throw this.objects.damage(object.key, 'is missing');
    return content;
  }

  /** Returns the first generation, or else the newest that opens. */
  #find(id: PackId): Promise<OpenPack> {
    const known = this.#packs.get(id);
    if (known !== undefined) return known;
    const found = this.objects.protection.isVersioned
      ? this.#withAnyGeneration(id, async (pack) => pack)
      : this.open({ key: packKey(id, 0) }).catch((thrown: unknown) => {
          ignoreDamage(thrown);
          return this.#withAnyGeneration(id, async (pack) => pack);
        });
    this.#packs.set(id, found, { size: KiB });
    found.then((pack) => this.#remember(id, pack), ignoreReportedElsewhere);
    return found;
  }

  #remember(id: PackId, pack: OpenPack): void {
    const size = Math.min(limits.INDEX_CACHE_BYTES / 2, KiB + 3 * pack.table.length + 16 * pack.ranges.length);
    this.#packs.set(id, Promise.resolve(pack), { size });
  }

  /** Lists the generations, oldest first. */
  async generationsOf(id: PackId): Promise<PackObject[]> {
    const all: PackObject[] = [];
    for await (const page of listPacks(this.objects, packPrefix(id))) {
      all.push(...page.flatMap(({ generations }) => generations));
    }
    return all;
  }

  /** Reads and verifies all bytes of a generation. */
  inspect(object: PackObject): Promise<PackInspection> {
    return this.#inspecting.run(async () => this.#examine(object, await this.#readWhole(object)));
  }

  /** Works like `inspect`, but keeps none of the bytes. Returns undefined unless the generation is intact. */
  openIfIntact(object: PackObject): Promise<OpenPack | undefined> {
    return this.#inspecting.run(async () => {
      const stored = await this.#readWhole(object);
      const { pack, isIntact } = await this.#examine(object, stored);
      this.objects.release(stored);
      return isIntact && pack !== undefined ? { ...pack, object } : undefined;
    });
  }

  async #examine(object: PackObject, stored: Buffer): Promise<PackInspection> {
    const { body = stored, wasIntact = true } = repaired(stored) ?? {};
    const pack = await this.tryToOpen({ ...object, body });
    if (pack === undefined) return { object, pack, readable: [], isIntact: false };
    const damaged: number[] = [];
    await this.#findDamage(pack, body, 0, pack.offsets.length - 1, damaged);

    const isIntact =
      wasIntact && damaged.length === 0 && body.length === bodyBytesOf(pack) && object.isArchived !== true;
    return { object, pack, readable: subtract(pack.ranges, damaged), isIntact };
  }

  /** What the repository does not return reads as zeros. */
  async #readWhole(object: PackObject): Promise<Buffer> {
    const { wholeReadBytes } = this.objects;
    const bytes = Math.min(object.bytes, limits.PACK_OBJECT_BYTES_MAX);
    let stored: Buffer | undefined;
    for (let at = 0; at < bytes; at += wholeReadBytes) {
      const piece = await this.objects.read(object, at, Math.min(wholeReadBytes, bytes - at));
      if (piece?.length === bytes) return piece;
      stored ??= Buffer.alloc(bytes);
      piece?.copy(stored, at);
    }
    return stored ?? Buffer.alloc(0);
  }

  /** Adds the range of each frame that is not authentic. */
  async #findDamage(pack: OpenPack, body: Buffer, first: number, end: number, damaged: number[]): Promise<void> {
    const { frameBytes, positions, ranges, contentBytes } = pack;
    if ((end - first) * frameBytes <= limits.READ_BYTES) {
      const { frames, offset, bytes } = spanOf(pack, first, end);
      const isIntact = await areFramesIntact(frames, body.subarray(offset, offset + bytes));
      if (isIntact) return;
    }
    if (end - first > 1) {
      const middle = (first + end) >>> 1;
      await this.#findDamage(pack, body, first, middle, damaged);
      return this.#findDamage(pack, body, middle, end, damaged);
    }

    const offsetOf = (position: number): number => {
      const at = rank(positions, position) - 1;
      return (ranges[2 * at] ?? 0) + position - (positions[at] ?? 0);
    };
    const lastPosition = Math.min(contentBytes, end * frameBytes) - 1;
    addRange(damaged, offsetOf(first * frameBytes), offsetOf(lastPosition) + 1);
  }

  /** Inspects all generations, oldest first, and keeps the result for later reads. */
  inspectAll(id: PackId): Promise<PackInspection[]> {
    const known = this.#damaged.get(id);
    if (known !== undefined) return known;
    this.suspect(id);
    const found = this.generationsOf(id).then((all) => inParallel(all, 1, (object) => this.inspect(object)));
    this.#damaged.set(id, found, { size: KiB });
    found.then(
      (all) => {
        const bytes = all.reduce((sum, { object }) => sum + object.bytes, KiB);
        this.#damaged.set(id, Promise.resolve(all), { size: Math.min(bytes, limits.DAMAGED_CACHE_BYTES) });
      },
      (thrown: unknown) => {
        ignoreReportedElsewhere(thrown);
        this.#damaged.delete(id);
      },
    );
    return found;
  }

  suspect(id: PackId): void {
    if (this.suspects.size < limits.SUSPECTS_MAX) this.suspects.add(id);
  }

  forget(id: PackId): void {
    this.#damaged.delete(id);
    this.#packs.delete(id);
  }

  /** Returns the parts of an extent that any of the generations has, in order. */
  async salvage(generations: readonly PackInspection[], { pack: id, offset, bytes }: PackExtent): Promise<PackBytes[]> {
    const found: PackBytes[] = [];
    let left = [offset, offset + bytes];
    for (const { pack, readable } of generations) {
      if (pack === undefined) continue;
      const unreadable = subtract(left, readable);
      const available = subtract(left, unreadable);
      left = unreadable;
      for (const [start, end] of eachRange(available)) {
        for (const data of await this.readFrom(pack, [{ pack: id, offset: start, bytes: end - start }])) {
          found.push({ offset: start, data });
        }
      }
    }
    return found.sort((a, b) => a.offset - b.offset);
  }

  /** Tries each generation that the repository has now. */
  async #withAnyGeneration<T>(id: PackId, use: (pack: OpenPack) => Promise<T>): Promise<T> {
    let failure = this.objects.damage(packKey(id, 0), 'is missing');
    const generations = await this.generationsOf(id);
    for (const object of generations.reverse()) {
      try {
        const pack = await this.open(object);
        const result = await use(pack);
        this.#remember(id, pack);
        return result;
      } catch (thrown) {
        ignoreDamage(thrown);
        failure = asOperatingError(thrown);
      }
    }
    throw failure;
  }

  /** A sweep may have rewritten the pack since its index was read. */
  async #withPack<T>(id: PackId, use: (pack: OpenPack) => Promise<T>): Promise<T> {
    const pack = await this.#find(id).catch((thrown: unknown) => {
      this.#packs.delete(id);
      throw thrown;
    });
    return use(pack).catch((thrown: unknown) => {
      ignoreDamage(thrown);
      return this.#withAnyGeneration(id, use);
    });
  }

  #positionOf({ ranges, positions, object }: OpenPack, offset: number, bytes: number): number {
    if (!coversPackRange(ranges, offset, offset + bytes)) {
      throw this.objects.damage(object.key, 'no longer holds data that is needed');
    }
    const at = rank(ranges, offset) - 1;
    return (positions[at / 2] ?? 0) + offset - (ranges[at] ?? 0);
  }

  /** Returns the content of the frames from `first` up to `end`. */
  #fetch(pack: OpenPack, first: number, end: number): Promise<Buffer> {
    const { object } = pack;
    const { frames, offset, bytes } = spanOf(pack, first, end);
    return this.#reading.run(async () => {
      const stored = await this.#get(object, offset, bytes);
      const content = await decodeFrames(frames, stored);
      if (object.body === undefined) this.objects.release(stored);
      if (content === undefined) throw this.objects.damage(object.key, 'was altered');
      return content;
    }, frames.contentBytes);
  }

  /** Reads extents of one generation, which must be sorted. Extents that lie close together share a request. */
  async readFrom(pack: OpenPack, extents: readonly PackExtent[]): Promise<Buffer[]> {
    const spans: { start: number; end: number; pieces: { position: number; bytes: number }[] }[] = [];
    for (const { offset, bytes } of extents) {
      const position = this.#positionOf(pack, offset, bytes);
      const last = spans.at(-1);
      if (
        last !== undefined &&
        position <= last.end + limits.READ_GAP_BYTES &&
        position < last.start + limits.READ_BYTES
      ) {
        last.end = Math.max(last.end, position + bytes);
        last.pieces.push({ position, bytes });
      } else {
        spans.push({ start: position, end: position + bytes, pieces: [{ position, bytes }] });
      }
    }
    const read = await inParallel(spans, limits.REQUESTS_MAX, async ({ start, end, pieces }) => {
      const first = Math.floor(start / pack.frameBytes);
      const content = await this.#fetch(pack, first, Math.ceil(end / pack.frameBytes));
      // A few short views would keep all the frames alive.
      const isSparse = 2 * pieces.reduce((sum, { bytes }) => sum + bytes, 0) < content.length;
      return pieces.map(({ position, bytes }) => {
        const offset = position - first * pack.frameBytes;
        const view = content.subarray(offset, offset + bytes);
        return isSparse ? Buffer.from(view) : view;
      });
    });
    return read.flat();
  }

  /** Reads extents of any packs, past the cache of frames. It leaves out the parts that cannot be read. */
  async readAll(extents: readonly PackExtent[]): Promise<Map<PackExtent, PackBytes[]>> {
    const byPack = Map.groupBy(extents, ({ pack }) => pack);
    const found = new Map<PackExtent, PackBytes[]>();
    await inParallel([...byPack], limits.REQUESTS_MAX, async ([id, own]) => {
      own.sort((a, b) => a.offset - b.offset);
      const read = this.#damaged.has(id)
        ? undefined
        : await this.#withPack(id, (pack) => this.readFrom(pack, own)).catch(ignoreDamage);
      if (read !== undefined) {
        return own.forEach((extent, at) => found.set(extent, [{ offset: extent.offset, data: read[at] as Buffer }]));
      }
      const generations = await this.inspectAll(id);
      for (const extent of own) found.set(extent, await this.salvage(generations, extent));
    });
    return found;
  }

  /** Reads one small extent through the cache of frames. */
  async readCached(extent: PackExtent): Promise<Buffer> {
    const read = this.#damaged.has(extent.pack) ? undefined : await this.#readFrames(extent).catch(ignoreDamage);
    if (read !== undefined) return read;
    const generations = await this.inspectAll(extent.pack);
    const salvaged = await this.salvage(generations, extent);
    const content = Buffer.concat(salvaged.map(({ data }) => data));
    if (content.length === extent.bytes) return content;
    const key = generations[0]?.object.key;
    throw this.objects.damage(key ?? packKey(extent.pack, 0), key === undefined ? 'is missing' : 'was altered');
  }

  #readFrames({ pack: id, offset, bytes }: PackExtent): Promise<Buffer> {
    return this.#withPack(id, async (pack) => {
      const position = this.#positionOf(pack, offset, bytes);
      const first = Math.floor(position / pack.frameBytes);
      const end = Math.ceil((position + bytes) / pack.frameBytes);
      const frames = await Promise.all(
        Array.from({ length: end - first }, (_, at) => this.#frame(pack, first + at, end)),
      );
      const start = position - first * pack.frameBytes;
      const content = frames.length === 1 ? (frames[0] as Buffer) : Buffer.concat(frames);
      return content.subarray(start, start + bytes);
    });
  }

  /** On a miss it fetches up to `wanted`, and as many frames ahead as were read just before this one. */
  #frame(pack: OpenPack, first: number, wanted: number): Promise<Buffer> {
    // Two sweeps may give the same key to different contents, one after the other.
    const salt = pack.salt.toString('base64');
    const nameOf = (frame: number): string => `${frame} ${salt}`;
    const known = this.#frames.get(nameOf(first));
    if (known !== undefined) return known;

    let before = 0;
    let end = first + 1;
    while (before < limits.READ_AHEAD_FRAMES && this.#frames.has(nameOf(first - before - 1))) before++;
    const endMax = Math.min(pack.offsets.length - 1, Math.max(wanted, first + before));
    while (end < endMax && !this.#frames.has(nameOf(end))) {
      end++;
    }

    const fetched = this.#fetch(pack, first, end);
    const frames = Array.from({ length: end - first }, (_, at) => {
      const frame = fetched.then((content) =>
        Buffer.from(content.subarray(at * pack.frameBytes, (at + 1) * pack.frameBytes)),
      );
      this.#frames.set(nameOf(first + at), frame, { size: pack.frameBytes });
      frame.catch((thrown: unknown) => {
        ignoreReportedElsewhere(thrown);
        this.#frames.delete(nameOf(first + at));
      });
      return frame;
    });
    // Damage in a frame that is not needed must not fail this read.
    const own = frames[0] as Promise<Buffer>;
    if (end === first + 1) return own;
    return own.catch((thrown: unknown) =>
      isErrno(thrown, 'EBADMSG') ? this.#fetch(pack, first, first + 1) : Promise.reject(thrown),
    );
  }
}
