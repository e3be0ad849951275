/** The rows of S3 buckets, users and access keys. Each is keyed by its name, which is ASCII. */
import { ByteReader, ByteWriter } from '../../base/data/bytes.js';
import type { Row } from '../api/index-store.js';
import { KeyReader, keyOf } from '../kv/keys.js';
import { checkVersion } from './inode-row.js';
import { TABLES } from './tables.js';

const VERSION = 1;
const writer = new ByteWriter(256);

export interface BucketRow {
  readonly name: string;
  readonly directory: number;
  /** The name of a user. */
  readonly owner: string;
  /** In seconds since 1970. */
  readonly createdSeconds: number;
  /** True if the directory was made for the bucket, and false if an existing one was published. */
  readonly madeDirectory: boolean;
  /** The owner of files made through S3. If it is undefined, they belong to the uid and gid of the user who makes them. */
  readonly files: { readonly uid: number; readonly gid: number } | undefined;
  readonly settings: ReadonlyMap<string, string>;
}

export interface UserRow {
  readonly name: string;
  readonly admin: boolean;
  readonly uid: number;
  readonly gid: number;
}

export interface AccessKeyRow {
  readonly id: string;
  /** Signature Version 4 needs the secret itself, so a hash of it would not do. */
  readonly secret: string;
  readonly user: string;
  readonly createdSeconds: number;
}

export const bucketKey = (name: string): Buffer => keyOf(TABLES.bucket).restText(name).end();
export const userKey = (name: string): Buffer => keyOf(TABLES.user).restText(name).end();
export const accessKeyKey = (id: string): Buffer => keyOf(TABLES.accessKey).restText(id).end();

/** Decodes a value that begins with the version. @throws DecodeError */
export function decodeRow<T>(value: Uint8Array, what: string, read: (reader: ByteReader) => T): T {
  const reader = new ByteReader(value);
  checkVersion(reader, VERSION, what);
  const row = read(reader);
  reader.end();
  return row;
}

export function putMap(to: ByteWriter, map: ReadonlyMap<string, string>): ByteWriter {
  to.varint(map.size);
  for (const [name, value] of map) to.text(name).text(value);
  return to;
}

export function getMap(reader: ByteReader): Map<string, string> {
  const map = new Map<string, string>();
  for (let left = reader.varint(); left > 0; left--) map.set(reader.text(), reader.text());
  return map;
}

const MADE_DIRECTORY = 1;
const HAS_FILE_OWNER = 2;

export function encodeBucket({ directory, owner, createdSeconds, madeDirectory, files, settings }: BucketRow): Buffer {
  writer.reset().u8(VERSION).varint(directory).text(owner).varint(createdSeconds);
  writer.u8((madeDirectory ? MADE_DIRECTORY : 0) | (files === undefined ? 0 : HAS_FILE_OWNER));
  if (files !== undefined) writer.varint(files.uid).varint(files.gid);
  return putMap(writer, settings).copy();
}

/** @throws DecodeError */
export function decodeBucket({ key, value }: Row): BucketRow {
  return decodeRow(value, 'bucket', (reader) => {
    const head = { name: new KeyReader(key).restText(), directory: reader.varint(), owner: reader.text(), createdSeconds: reader.varint() };
    const flags = reader.u8();
    const files = (flags & HAS_FILE_OWNER) === 0 ? undefined : { uid: reader.varint(), gid: reader.varint() };
    return { ...head, madeDirectory: (flags & MADE_DIRECTORY) !== 0, files, settings: getMap(reader) };
  });
}

export function encodeUser({ admin, uid, gid }: UserRow): Buffer {
  writer.reset().u8(VERSION);
  return writer.u8(Number(admin)).varint(uid).varint(gid).copy();
}

/** @throws DecodeError */
export function decodeUser({ key, value }: Row): UserRow {
  const name = new KeyReader(key).restText();
  return decodeRow(value, 'user', (reader) => ({ name, admin: reader.u8() === 1, uid: reader.varint(), gid: reader.varint() }));
}

export function encodeAccessKey({ secret, user, createdSeconds }: AccessKeyRow): Buffer {
  return writer.reset().u8(VERSION).text(secret).text(user).varint(createdSeconds).copy();
}

/** @throws DecodeError */
export function decodeAccessKey({ key, value }: Row): AccessKeyRow {
  const id = new KeyReader(key).restText();
  return decodeRow(value, 'access key', (reader) => ({ id, secret: reader.text(), user: reader.text(), createdSeconds: reader.varint() }));
}
