/**
 * Uses the pool's own check to verify the consistency of the rows of a committed state, and throws if it finds a fault.
 */
import { strict as assert } from 'node:assert';
import { systemClock } from '../../../src/base/async/clock.js';
import type { BlobId } from '../../../src/base/data/ids.js';
import { check } from '../../../src/engine/durability/check/check.js';
import type { IndexStore } from '../../../src/metadata/index/api/index-store.js';
import { decodeInode, type InodeRow } from '../../../src/metadata/index/schema/inode-row.js';
import { parseBlobKey, parseFreeKey, parseNumberKey } from '../../../src/metadata/index/schema/tables.js';
import { rowsByTable } from './fixture.js';

export interface Checked {
  /** Blobs that something refers to. */
  readonly blobs: Set<BlobId>;
  readonly freeBlobs: Set<BlobId>;
  readonly inodes: Map<number, InodeRow>;
}

export async function checkRows(index: IndexStore): Promise<Checked> {
  const { findings } = await check({ index, clock: systemClock });
  assert.deepEqual(
    findings.map(({ code, message }) => `${code}: ${message}`),
    [],
  );
  const tables = await rowsByTable(index);
  const rows = (letter: string) => tables.get(letter) ?? [];
  return {
    blobs: new Set(rows('b').map(({ key }) => parseBlobKey(key))),
    freeBlobs: new Set(
      rows('f').flatMap(({ key }) => (parseFreeKey(key).serial === 0 ? [parseFreeKey(key).blob] : [])),
    ),
    inodes: new Map(rows('i').map(({ key, value }) => [parseNumberKey(key), decodeInode(parseNumberKey(key), value)])),
  };
}
