/**
 * Verifies the log, mark and promise of an online voter. It reads them from the media as recovery would, and changes
 * nothing.
 */
import type { Buffer } from 'node:buffer';
import { tryDecode } from '../../../base/data/bytes.js';
import type { Disk } from '../../../data/disk/device/disk.js';
import { describeDamage, dropCache, readWhole } from '../../../data/disk/device/media.js';
import {
  BLOCK_BYTES,
  decodeMark,
  decodePromise,
  logName,
  markName,
  promiseName,
  voterPath,
  type VoterIdentity,
} from '../format/voter-format.js';
import { readVoter } from './voter-reader.js';
import type { VoterWriter } from './voter-writer.js';

/**
 * The writer runs concurrently, so a file that it trims or a slot that it writes can appear damaged. Damage counts only
 * when two reads in a row find it.
 */
const READS_MAX = 6;

/** What is needed to find and verify the files of an online voter. */
export interface VoterFiles {
  readonly disk: Disk;
  readonly identity: VoterIdentity;
  readonly epoch: number;
  readonly writer: VoterWriter;
}

/**
 * Resolves with a description of the damage, or undefined if everything is intact.
 * @throws OperatingError when the disk cannot be reached
 */
export async function findLogDamage(files: VoterFiles): Promise<string | undefined> {
  let last: string | undefined;
  for (let reads = 0; reads < READS_MAX; reads++) {
    const { base } = files.writer.table;
    const damage = await readOnce(files).catch(describeDamage);
    if (damage === undefined || damage === last) return damage;
    if (files.writer.table.base === base) last = damage;
  }
  return last ?? 'its log could not be read to the end';
}

async function readOnce({ disk, identity, epoch, writer }: VoterFiles): Promise<string | undefined> {
  const { written } = writer;
  const promise = promiseName(epoch);
  const mark = markName(writer.markId);
  for (const name of [promise, mark, ...writer.table.files.map(({ id }) => logName(id))]) {
    await dropCache(disk, voterPath(name));
  }
  if (!decodes(await readWhole(disk, voterPath(promise), BLOCK_BYTES), (bytes) => decodePromise(bytes, identity))) {
    return `its promise ${promise} is damaged`;
  }
  const slots = writer.markSlots;
  const markBytes = await readWhole(disk, voterPath(mark), 2 * BLOCK_BYTES);
  for (const at of slots) {
    if (!decodes(markBytes.subarray(at, at + BLOCK_BYTES), (bytes) => decodeMark(bytes, identity))) {
      return `a slot of its mark ${mark} is damaged`;
    }
  }
  const { broken, table } = await readVoter(disk, identity);
  if (table.lastPosition < written.position) return `its log is damaged after entry ${table.lastPosition}`;
  return broken;
}

function decodes(bytes: Buffer, decode: (bytes: Buffer) => unknown): boolean {
  return tryDecode(() => [decode(bytes)]) !== undefined;
}
