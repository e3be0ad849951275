/** The record of a path that the operator has removed from snapshots, and the directories that snapshots leave out. */
import type { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { ByteWriter, type ByteReader, DecodeError } from '../../../base/data/bytes.js';
import { integer } from '../../../base/data/schemas.js';
import type { IndexStore, Row } from '../api/index-store.js';
import { startKey } from '../kv/keys.js';
import { jsonSetting, settingRowKey } from './pool-rows.js';
import { parseNumberKey, TABLES } from './tables.js';
import { decodeRow } from './values.js';

const VERSION = 1;
const PHASES = ['running', 'done', 'incomplete'] as const;
const writer = new ByteWriter(256);

export interface PurgeRow {
  /** Comes from the counter of inode numbers, so it is higher than the ids of all its snapshots. */
  readonly id: number;
  readonly phase: (typeof PHASES)[number];
  readonly atSeconds: number;
  /** The names from the pool's root, with one character for each byte. Empty if the record was damaged. */
  readonly path: readonly string[];
  /** The ids of the snapshots that it changes. */
  readonly snapshots: readonly number[];
  /** The directories above the path in those snapshots. */
  readonly directories: readonly number[];
}

export const purgeKey = (id: number): Buffer => startKey(TABLES.purge).number(id).end();

export function putNumbers(to: ByteWriter, numbers: readonly number[]): void {
  to.varint(numbers.length);
  for (const number of numbers) to.varint(number);
}

/**
 * Decodes a list of numbers that `putNumbers` has written.
 * @throws DecodeError
 */
export function getNumbers(reader: ByteReader): number[] {
  const numbers: number[] = [];
  for (let left = reader.varint(); left > 0; left--) numbers.push(reader.varint());
  return numbers;
}

export function encodePurge({ phase, atSeconds, path, snapshots, directories }: PurgeRow): Buffer {
  writer.reset().u8(VERSION).u8(PHASES.indexOf(phase)).varint(atSeconds).text(path.join('/'));
  putNumbers(writer, snapshots);
  putNumbers(writer, directories);
  return writer.copy();
}

/** @throws DecodeError */
export function decodePurge({ key, value }: Row): PurgeRow {
  const id = parseNumberKey(key);
  return decodeRow(value, 'purge', (reader) => {
    const phase = PHASES[reader.u8()];
    const atSeconds = reader.varint();
    const text = reader.text();
    if (phase === undefined || /[\u0100-\uffff]/.test(text)) throw new DecodeError('invalid purge row');
    const path = text === '' ? [] : text.split('/');
    const snapshots = getNumbers(reader);
    const directories = getNumbers(reader);
    return { id, phase, atSeconds, path, snapshots, directories };
  });
}

/** The key of the marker that lists, as JSON, the directories whose contents new snapshots leave out. */
export const excludedDirectoriesKey = (): Buffer => settingRowKey('.excluded-directories');

/** Returns their inode numbers. If the marker is damaged, snapshots keep everything. */
export async function excludedDirectories(index: Pick<IndexStore, 'get'>): Promise<number[]> {
  const stored = await jsonSetting(index, excludedDirectoriesKey(), v.array(integer(1)));
  return stored ?? [];
}
