/**
 * The keys and the encoding of a store's catalog, which names every file except the segments. README.md has the layout.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { integer, uuid } from '../../../base/data/schemas.js';
import { CHECKSUM_BYTES, checksum } from '../../../base/native/checksums.js';

export const CATALOG_PREFIX = 'ostraka.catalog/';
export const PARTS_PREFIX = 'ostraka.parts/';
const MAGIC = Buffer.from('OSTKCAT', 'latin1');
const VERSION = 1;
const BODY_OFFSET = MAGIC.length + 1 + CHECKSUM_BYTES;

const extentSchema = v.union([
  v.object({ offset: integer(0), bytes: integer(1), base64: v.string() }),
  v.object({ offset: integer(0), bytes: integer(1), run: uuid, partBytes: integer(1) }),
]);
const bodySchema = v.object({
  directories: v.array(v.string()),
  files: v.array(v.object({ path: v.string(), id: uuid, extents: v.array(extentSchema) })),
});

/**
 * A range of a file. Its bytes are in the catalog or in a run of numbered parts. A later extent overrides an earlier
 * one.
 */
export type CatalogExtent = v.InferOutput<typeof extentSchema>;
/** The directories and files that a catalog lists. */
export type CatalogContents = v.InferOutput<typeof bodySchema>;
export type CatalogFileEntry = CatalogContents['files'][number];

export const NO_CONTENTS: CatalogContents = { directories: [], files: [] };

/** The fields of a catalog's key. Keys sort by generation and then by sequence. */
export interface CatalogName {
  readonly generation: number;
  readonly sequence: number;
  readonly writer: string;
}

const digits = (number: number): string => String(number).padStart(12, '0');

/**
 * Returns the object key of a catalog.
 * @param nonce makes the key unique
 */
export function catalogKey({ generation, sequence, writer }: CatalogName, nonce: string): string {
  return `${CATALOG_PREFIX}${digits(generation)}-${digits(sequence)}-${writer}${nonce}`;
}

export function parseCatalogKey(key: string): CatalogName | undefined {
  const match = /^(\d{12})-(\d{12})-([0-9a-f]{16})[0-9a-f]{16}$/.exec(key.slice(CATALOG_PREFIX.length));
  return match ? { generation: Number(match[1]), sequence: Number(match[2]), writer: match[3] ?? '' } : undefined;
}

export function catalogPartKey(run: string, part: number): string {
  return `${PARTS_PREFIX}${run}/${digits(part)}`;
}

/** Returns the ids of the runs of parts that hold the extents' bytes. An extent inside the catalog has none. */
export function listExtentRuns(extents: readonly CatalogExtent[]): string[] {
  return extents.flatMap((extent) => ('run' in extent ? extent.run : []));
}

/**
 * Encodes a catalog that will be stored under `key`. The checksum covers the key, so that an older catalog cannot pass
 * for a newer one.
 */
export function encodeCatalog(key: string, contents: CatalogContents): Buffer {
  const body = Buffer.from(JSON.stringify(contents));
  return Buffer.concat([MAGIC, Buffer.of(VERSION), checksum(Buffer.from(key), body), body]);
}

export function decodeCatalog(key: string, object: Buffer): CatalogContents | 'damaged' | 'newer' {
  const body = object.subarray(BODY_OFFSET);
  if (!object.subarray(0, MAGIC.length).equals(MAGIC)) return 'damaged';
  if (!object.subarray(MAGIC.length + 1, BODY_OFFSET).equals(checksum(Buffer.from(key), body))) return 'damaged';
  if (object[MAGIC.length] !== VERSION) return 'newer';
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), bodySchema), body.toString());
  return parsed.success ? parsed.output : 'damaged';
}
