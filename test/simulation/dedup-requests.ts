/** Makes the operator's requests about deduplication, and measures its effect. */
import { must } from '../../src/base/assert.js';
import type { Random } from '../../src/base/async/clock.js';
import type { BlobId } from '../../src/base/data/ids.js';
import { decodeExtent } from '../../src/metadata/index/schema/extent-row.js';
import { decodeInode } from '../../src/metadata/index/schema/inode-row.js';
import { parseNumberKey, TABLES } from '../../src/metadata/index/schema/tables.js';
import { isDirectory } from '../../src/engine/namespace/api/modes.js';
import type { Pool } from '../../src/pool/pool.js';
import type { Rows } from './world/replicas.js';
import { inTable } from './clients/class-requests.js';

export type DedupRequest =
  'run' | 'slowRun' | 'dryRun' | 'runInDirectory' | 'pause' | 'resume' | 'cancel' | 'on' | 'off';

export const dedupWeights: readonly (readonly [DedupRequest, number])[] = [
  ['run', 6],
  ['slowRun', 3],
  ['dryRun', 2],
  ['runInDirectory', 2],
  ['pause', 1],
  ['resume', 1],
  ['cancel', 2],
  ['on', 2],
  ['off', 1],
];

/** @param rows those of the index */
export function requestDedup(pool: Pool, rows: Rows, request: DedupRequest, random: Random): Promise<unknown> {
  switch (request) {
    case 'run':
    case 'dryRun':
      return pool.jobs.start('dedup', { dryRun: request === 'dryRun' });
    case 'slowRun':
      return pool.jobs.start('dedup', { rate: 50_000 + random.below(100_000) });
    case 'runInDirectory': {
      const inodes = inTable(rows, TABLES.inode).map(({ key, value }) => decodeInode(parseNumberKey(key), value));
      const directories = inodes.filter(({ mode }) => isDirectory(mode));
      return pool.jobs.start('dedup', {
        directory: must(directories[random.below(directories.length)], 'there is a root').ino,
      });
    }
    case 'pause':
    case 'resume':
    case 'cancel':
      return pool.jobs.request('dedup', request);
    case 'on':
    case 'off':
      return pool.changeSettings({ dedup: request === 'on' });
  }
}

/** Returns the bytes to which extents refer. Shared bytes count once. */
export function distinctBytes(rows: Rows): number {
  const extents = inTable(rows, TABLES.extent).map(({ value }) => decodeExtent(0, value));
  const reached = new Map<BlobId, number>();
  let sum = extents.reduce((inline, { kind, bytes }) => inline + (kind === 'inline' ? bytes : 0), 0);
  for (const { blob, blobOffset, bytes } of extents
    .filter((each) => each.kind === 'blob')
    .sort((a, b) => a.blobOffset - b.blobOffset)) {
    const start = Math.max(blobOffset, reached.get(blob) ?? 0);
    const end = Math.max(start, blobOffset + bytes);
    sum += end - start;
    reached.set(blob, end);
  }
  return sum;
}
