/**
 * The names and the indexes of packs. A pack is a sequence of bytes, to which extents refer by offset. A later
 * generation of a pack keeps only some ranges of it, under the same offsets, so no tree changes when a pack is
 * rewritten. A pack is one object of a repository, and unrelated to the packs of a pool. A run is the number of the
 * first log record of the transfer that wrote the pack.
 */
import { Buffer } from 'node:buffer';
import type { Random } from '../../../../base/async/clock.js';
import { ByteReader, ByteWriter, DecodeError } from '../../../../base/data/bytes.js';
import { rank } from '../../../../base/data/sorted.js';
import { READ_BYTES, WINDOW_CHANGES } from '../../limits.js';
import type { Objects, RepositoryObject } from './objects.js';
import { SALT_BYTES, tableBytes } from './sealer.js';

/** The name of a pack. Twenty hexadecimal digits: eight for the run that wrote the pack, and twelve random ones. */
export type PackId = string;
const ID_BYTES = 10;
const FRAME_BYTES_MAX = 65_536;

/** A range of bytes in a pack. */
export interface PackExtent {
  readonly pack: PackId;
  readonly offset: number;
  readonly bytes: number;
}

/** The start and the end of each range in turn, ascending. Ranges do not touch. */
export type PackRanges = readonly number[];

/** The block at the start of a pack: its salt, the ranges that it keeps, and the table of its frames. */
export interface PackIndex {
  readonly salt: Buffer;
  readonly frameBytes: number;
  readonly ranges: PackRanges;
  readonly table: Buffer;
}

/** The object that holds one generation of a pack. */
export interface PackObject extends RepositoryObject {
  readonly generation: number;
}

export interface ListedPack {
  readonly id: PackId;
  /** The oldest comes first. There is at least one. */
  readonly generations: readonly PackObject[];
}

const hex8 = (value: number): string => value.toString(16).padStart(8, '0');
export const newPackId = (run: number, random: Random): PackId =>
  hex8(run) + Buffer.from(random.bytes(ID_BYTES - 4)).toString('hex');
/** Returns the lowest id that a pack of this run can have. */
export const firstPackId = (run: number): PackId => hex8(run).padEnd(2 * ID_BYTES, '0');
export const packRunNumber = (id: PackId): number => parseInt(id.slice(0, 8), 16);
export const packRunPrefix = (run: number): string => `packs/${hex8(run)}/`;
/** Returns the key prefix that all generations of a pack share. */
export const packPrefix = (id: PackId): string => packRunPrefix(packRunNumber(id)) + id.slice(8);
/** Returns the object key of one generation of a pack. */
export const packKey = (id: PackId, generation: number): string => `${packPrefix(id)}-${hex8(generation)}`;

/** Yields the packs in the order of their ids, a page at a time. It ignores other objects. */
export async function* listPacks(
  objects: Objects,
  prefix = 'packs/',
): AsyncGenerator<readonly ListedPack[], void, undefined> {
  let page: { id: PackId; generations: PackObject[] }[] = [];
  for await (const listed of objects.pages(prefix)) {
    // The generations of the last pack may continue on this page.
    if (page.length > 1) yield page.slice(0, -1);
    page = page.slice(-1);
    for (const object of listed) {
      const [, run, rest = '', generation = ''] =
        /^packs\/([\da-f]{8})\/([\da-f]{12})-([\da-f]{8})$/.exec(object.key) ?? [];
      if (run === undefined) continue;
      if (page.at(-1)?.id !== run + rest) page.push({ id: run + rest, generations: [] });
      page.at(-1)?.generations.push({ ...object, generation: parseInt(generation, 16) });
    }
  }
  yield page;
}

export function putPackExtent(to: ByteWriter, { pack, offset, bytes }: PackExtent): ByteWriter {
  return to.bytes(Buffer.from(pack, 'hex')).varint(offset).varint(bytes);
}

/** Decodes an extent that `putPackExtent` has written. @throws DecodeError */
export function getExtent(reader: ByteReader): PackExtent {
  return { pack: reader.bytes(ID_BYTES).toString('hex'), offset: reader.varint(), bytes: reader.varint() };
}

/** Appends an extent to a list, or lengthens the last one if it continues that. */
export function addExtent(extents: PackExtent[], next: PackExtent): void {
  const last = extents.at(-1);
  if (last?.pack === next.pack && last.offset + last.bytes === next.offset) {
    extents[extents.length - 1] = { ...last, bytes: last.bytes + next.bytes };
  } else {
    extents.push(next);
  }
}

export function* eachRange(ranges: PackRanges): Generator<readonly [start: number, end: number], void, undefined> {
  for (let at = 0; at < ranges.length; at += 2) yield [ranges[at] ?? 0, ranges[at + 1] ?? 0];
}

/** Returns the total length of the ranges. */
export const rangeBytes = (ranges: PackRanges): number =>
  ranges.reduce((sum, bound, at) => sum + (at % 2 === 0 ? -bound : bound), 0);

export function coversPackRange(ranges: PackRanges, start: number, end: number): boolean {
  const at = rank(ranges, start);
  return at % 2 === 1 && end <= (ranges[at] ?? 0);
}

/** Whether `ranges` contain every byte of `needed`. */
export const coversAll = (ranges: PackRanges, needed: PackRanges): boolean => subtract(needed, ranges).length === 0;

/** Returns the parts of `ranges` that lie outside `others`. */
export function subtract(ranges: PackRanges, others: PackRanges): number[] {
  const left: number[] = [];
  for (const [start, end] of eachRange(ranges)) {
    const from = rank(others, start);
    const to = rank(others, end - 1);
    if (from % 2 === 0) left.push(start);
    for (let at = from; at < to; at++) left.push(others[at] ?? 0);
    if (to % 2 === 0) left.push(end);
  }
  return left;
}

/** Yields the ranges of a pack as extents, in groups that fit one read. */
export function* groupPackReads(pack: PackId, ranges: PackRanges): Generator<readonly PackExtent[], void, undefined> {
  let group: PackExtent[] = [];
  let total = 0;
  for (const [start, end] of eachRange(ranges)) {
    for (let offset = start; offset < end;) {
      const bytes = Math.min(end - offset, READ_BYTES - total);
      group.push({ pack, offset, bytes });
      offset += bytes;
      total += bytes;
      if (total < READ_BYTES && group.length < WINDOW_CHANGES) continue;
      yield group;
      group = [];
      total = 0;
    }
  }
  if (group.length > 0) yield group;
}

/** Adds a range in place, and merges it with those that it overlaps or touches. */
export function addRange(ranges: number[], start: number, end: number): void {
  const from = rank(ranges, start - 1);
  const to = rank(ranges, end);
  // An even rank means that the bound lies outside all ranges.
  const bounds: number[] = [];
  if (from % 2 === 0) bounds.push(start);
  if (to % 2 === 0) bounds.push(end);
  ranges.splice(from, to - from, ...bounds);
}

export function encodeIndex({ salt, frameBytes, ranges, table }: PackIndex): Buffer {
  const to = new ByteWriter()
    .bytes(salt)
    .varint(frameBytes)
    .varint(ranges.length / 2);
  ranges.forEach((bound, at) => to.varint(bound - (ranges[at - 1] ?? 0)));
  return to.bytes(table).view();
}

/** Decodes the index of a pack. @throws DecodeError */
export function decodeIndex(content: Buffer): PackIndex {
  const reader = new ByteReader(content);
  const salt = reader.bytes(SALT_BYTES);
  const frameBytes = reader.varint();
  const count = reader.varint();
  if (frameBytes === 0 || frameBytes > FRAME_BYTES_MAX) throw new DecodeError('invalid size of a frame');
  const ranges: number[] = [];
  while (ranges.length < 2 * count) ranges.push((ranges.at(-1) ?? 0) + reader.varint());
  const table = reader.bytes(tableBytes(rangeBytes(ranges), frameBytes));
  reader.end();
  return { salt, frameBytes, ranges, table };
}
