/** What the values of several tables share. */
import * as v from 'valibot';
import { ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import { checkVersion } from './inode-row.js';

const VERSION = 1;
const writer = new ByteWriter(512);

/** Decodes a value that begins with the version. @throws DecodeError */
export function decodeRow<T>(value: Uint8Array, what: string, read: (reader: ByteReader) => T, version = VERSION): T {
  const reader = new ByteReader(value);
  checkVersion(reader, version, what);
  const row = read(reader);
  reader.end();
  return row;
}

export const encodeJson = (value: object): Buffer => writer.reset().u8(VERSION).text(JSON.stringify(value)).copy();

/** Reads a text field that holds JSON. @throws DecodeError */
export function readJsonField<T>(reader: ByteReader, what: string, schema: v.GenericSchema<unknown, T>): T {
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), reader.text());
  if (!parsed.success) throw new DecodeError(`the ${what} row is not valid`);
  return parsed.output;
}

/** @throws DecodeError */
export function decodeJson<T>(value: Uint8Array, what: string, schema: v.GenericSchema<unknown, T>): T {
  return decodeRow(value, what, (reader) => readJsonField(reader, what, schema));
}
