/** The rows of S3 objects and multipart uploads. An object's key is a string with one character for each byte here. */
import type { Time } from '../../../base/async/clock.js';
import { type ByteReader, ByteWriter } from '../../../base/data/bytes.js';
import type { IndexRange, Row } from '../api/index-store.js';
import { KeyReader, startKey } from '../kv/keys.js';
import { getMap, putMap } from './bucket-rows.js';
import { TABLES } from './tables.js';
import { decodeRow } from './values.js';

const VERSION = 1;
const writer = new ByteWriter(256);

/**
 * Content headers, user metadata and tags. Names and values have one character for each byte. The entry NAME of an
 * object is the extended attribute `user.s3.NAME` of its file.
 */
export type Metadata = ReadonlyMap<string, string>;

/** A checksum in the terms of S3, such as CRC32, FULL_OBJECT and a value in base64. The index does not interpret it. */
export interface Checksum {
  readonly algorithm: string;
  readonly type: string;
  readonly value: string;
}

/** What S3 knows about an object besides its inode and its metadata. */
export interface ObjectRow {
  readonly checksum: Checksum | undefined;
  /** The multipart upload that made the content, or 0. */
  readonly upload: number;
}

export interface ObjectPart {
  readonly number: number;
  readonly size: number;
  /**
   * In the upload's algorithm. If the upload has none, this is the checksum that the client sent with the part, or
   * empty.
   */
  readonly checksum: string;
}

export interface UploadRow {
  /** The bucket's directory. */
  readonly bucket: number;
  readonly key: string;
  readonly id: number;
  readonly initiator: string;
  readonly created: Time;
  readonly checksumAlgorithm: string;
  readonly checksumType: string;
  readonly metadata: Metadata;
  /** The lock that the completed object gets. */
  readonly lock?: UploadLock | undefined;
  /** Headers of the request that has started the upload. */
  readonly headers?: ReadonlyMap<string, string> | undefined;
  /** The number of the storage class that the client has chosen. */
  readonly storageClass?: number | undefined;
  /**
   * An upload that has come from another partition keeps its parts under this number, because another one may have its
   * id.
   */
  readonly partsId?: number | undefined;
}

/** Returns the number under which the parts of an upload are stored. */
export const uploadPartsId = ({ id, partsId = id }: Pick<UploadRow, 'id' | 'partsId'>): number => partsId;

interface UploadLock {
  readonly retention: { readonly mode: 'governance' | 'compliance'; readonly untilMs: number } | undefined;
  readonly legalHold: boolean;
}

export interface PartRow extends ObjectPart {
  readonly upload: number;
  /** The inode that holds the content. This row is its only link. */
  readonly ino: number;
  readonly etag: string;
  readonly modified: Time;
}

/** Describes content that the S3 front end has encrypted with a client's key (SSE-C). */
export interface CustomerEncryption {
  /** Lets the front end recognise the key. It has no space and no hyphen. */
  readonly check: string;
  /** The size of the plaintext. */
  readonly size: number;
}

/**
 * Returns the ETag as the inode stores it, followed by the description of any SSE-C encryption. The description is
 * stored there because the ETag stays with the content in every copy, version and snapshot.
 */
export function storedEtag(etag: string, encryption: CustomerEncryption | undefined): string {
  return encryption === undefined ? etag : `${etag} ${encryption.size} ${encryption.check}`;
}

export const hasCustomerKey = ({ etag }: { readonly etag: string }): boolean => etag.includes(' ');

export function parseEtag(stored: string): {
  readonly etag: string;
  readonly encryption: CustomerEncryption | undefined;
} {
  if (!stored.includes(' ')) return { etag: stored, encryption: undefined };
  const [etag = '', size, check = ''] = stored.split(' ');
  return { etag, encryption: { size: Number(size), check } };
}

export const objectKey = (ino: number): Buffer => startKey(TABLES.object).number(ino).end();
export const objectPartsKey = (ino: number): Buffer => startKey(TABLES.objectParts).number(ino).end();
export const uploadKey = (bucket: number, key: string, id: number): Buffer =>
  startKey(TABLES.upload).number(bucket).text(key).number(id).end();
export const uploadRange = (bucket: number, limit: number): IndexRange =>
  startKey(TABLES.upload).number(bucket).range(limit);
export const partKey = (upload: number, number: number): Buffer =>
  startKey(TABLES.part).number(upload).number(number).end();
export const partRange = (upload: number, limit: number): IndexRange =>
  startKey(TABLES.part).number(upload).range(limit);
/** Marks a completed or aborted upload whose parts are still to be removed. */
export const endedUploadKey = (upload: number): Buffer => startKey(TABLES.endedUpload).number(upload).end();

const getTime = (reader: ByteReader): Time => ({ seconds: reader.varint(), nanoseconds: reader.varint() });

export function encodeObject({ checksum, upload }: ObjectRow): Buffer {
  const { algorithm = '', type = '', value = '' } = checksum ?? {};
  return writer.reset().u8(VERSION).varint(upload).text(algorithm).text(type).text(value).copy();
}

/** @throws DecodeError */
export function decodeObject(value: Uint8Array): ObjectRow {
  return decodeRow(value, 'object', (reader) => {
    const upload = reader.varint();
    const checksum = { algorithm: reader.text(), type: reader.text(), value: reader.text() };
    return { upload, checksum: checksum.algorithm === '' ? undefined : checksum };
  });
}

export function encodeObjectParts(parts: readonly ObjectPart[]): Buffer {
  const list = new ByteWriter().u8(VERSION);
  for (const { number, size, checksum } of parts) list.varint(number).varint(size).text(checksum);
  return list.view();
}

/** @throws DecodeError */
export function decodeObjectParts(value: Uint8Array): ObjectPart[] {
  return decodeRow(value, 'object parts', (reader) => {
    const parts: ObjectPart[] = [];
    while (reader.remaining > 0) {
      parts.push({ number: reader.varint(), size: reader.varint(), checksum: reader.text() });
    }
    return parts;
  });
}

const COMPLIANCE = 1;
const LEGAL_HOLD = 2;
const HAS_HEADERS = 4;
const NO_LOCK = 8;
const HAS_CLASS = 16;
const HAS_PARTS_ID = 32;

function getLockAndHeaders(reader: ByteReader): Pick<UploadRow, 'lock' | 'headers' | 'storageClass' | 'partsId'> {
  const flags = reader.u8();
  const untilMs = reader.varint();
  const mode = (flags & COMPLIANCE) === 0 ? 'governance' : 'compliance';
  const lock: UploadLock = {
    retention: untilMs === 0 ? undefined : { mode, untilMs },
    legalHold: (flags & LEGAL_HOLD) !== 0,
  };
  return {
    ...((flags & NO_LOCK) === 0 && { lock }),
    ...((flags & HAS_HEADERS) !== 0 && { headers: getMap(reader) }),
    ...((flags & HAS_CLASS) !== 0 && { storageClass: reader.u8() }),
    ...((flags & HAS_PARTS_ID) !== 0 && { partsId: reader.varint() }),
  };
}

export function encodeUpload({
  initiator,
  created,
  checksumAlgorithm,
  checksumType,
  metadata,
  lock,
  headers = new Map(),
  storageClass,
  partsId,
}: UploadRow): Buffer {
  writer.reset().u8(VERSION).text(initiator).varint(created.seconds).varint(created.nanoseconds);
  putMap(writer.text(checksumAlgorithm).text(checksumType), metadata);
  if (lock === undefined && headers.size === 0 && (storageClass ?? partsId) === undefined) return writer.copy();
  const lockFlags =
    lock === undefined
      ? NO_LOCK
      : (lock.retention?.mode === 'compliance' ? COMPLIANCE : 0) | (lock.legalHold ? LEGAL_HOLD : 0);
  writer
    .u8(
      lockFlags |
        (headers.size === 0 ? 0 : HAS_HEADERS) |
        (storageClass === undefined ? 0 : HAS_CLASS) |
        (partsId === undefined ? 0 : HAS_PARTS_ID),
    )
    .varint(lock?.retention?.untilMs ?? 0);
  if (headers.size > 0) putMap(writer, headers);
  if (storageClass !== undefined) writer.u8(storageClass);
  return (partsId === undefined ? writer : writer.varint(partsId)).copy();
}

/** @throws DecodeError */
export function decodeUpload({ key, value }: Row): UploadRow {
  const parsed = new KeyReader(key);
  const name = { bucket: parsed.number(), key: parsed.text(), id: parsed.number() };
  parsed.end();
  return decodeRow(value, 'upload', (reader) => ({
    ...name,
    initiator: reader.text(),
    created: getTime(reader),
    checksumAlgorithm: reader.text(),
    checksumType: reader.text(),
    metadata: getMap(reader),
    ...(reader.remaining > 0 && getLockAndHeaders(reader)),
  }));
}

export function encodePart({ ino, size, etag, checksum, modified }: PartRow): Buffer {
  writer.reset().u8(VERSION).varint(ino).varint(size).text(etag).text(checksum);
  return writer.varint(modified.seconds).varint(modified.nanoseconds).copy();
}

/** @throws DecodeError */
export function decodePart({ key, value }: Row): PartRow {
  const parsed = new KeyReader(key);
  const name = { upload: parsed.number(), number: parsed.number() };
  parsed.end();
  return decodeRow(value, 'part', (reader) => ({
    ...name,
    ino: reader.varint(),
    size: reader.varint(),
    etag: reader.text(),
    checksum: reader.text(),
    modified: getTime(reader),
  }));
}
