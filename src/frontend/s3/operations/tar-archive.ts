/** Lists the entries of a tar archive that is in memory. It is loaded on demand. */
import { Buffer } from 'node:buffer';
import { Parser } from 'tar/parse';
import type { ReadEntry } from 'tar/read-entry';
import type { Clock } from '../../../base/async/clock.js';
import { KiB } from '../../../base/limits.js';

const PARSE_STEP_BYTES = 256 * KiB;
const BLOCK_BYTES = 512;

export interface Entry {
  readonly path: string;
  readonly type: ReadEntry['type'];
  readonly pieces: Buffer[];
}

/** @param archive must not be compressed, because the parser would decompress it without a limit */
export async function readTar(
  archive: Buffer,
  clock: Pick<Clock, 'yield'>,
): Promise<{ entries: Entry[]; fault: string | undefined }> {
  const parser = new Parser({ strict: true, brotli: false, zstd: false });
  const entries: Entry[] = [];
  const faults: string[] = [];
  parser.on('error', ({ message }: Error) => faults.push(message));
  parser.on('ignoredEntry', ({ type }: ReadEntry) => faults.push(`it has an entry of the type ${type}`));
  parser.on('meta', (records: string) => {
    if (/^\d+ (minio|GNU\.sparse)\./m.test(records)) {
      faults.push('an entry is sparse, or has a version or metadata of its own');
    }
    // The parser would skip such a record, and use a shortened name.
    const [record, length] = /(?:^|(?<=\n))(\d+) path=[^\n]*\n/.exec(records) ?? [];
    if (record !== undefined && Buffer.byteLength(record) !== Number(length)) {
      faults.push('a name has a line feed, or is not in UTF-8');
    }
  });
  parser.on('entry', (entry: ReadEntry) => {
    const pieces: Buffer[] = [];
    entries.push({ path: entry.path, type: entry.type, pieces });
    entry.on('data', (piece: Buffer) => pieces.push(piece));
  });
  for (let at = 0; at < archive.length && faults.length === 0; at += PARSE_STEP_BYTES) {
    parser.write(archive.subarray(at, at + PARSE_STEP_BYTES));
    await clock.yield();
  }
  parser.end();
  if (archive.length % BLOCK_BYTES !== 0) faults.push('it ends inside a block');
  return { entries, fault: faults[0] };
}
