/** Runs deduplication on an in-memory pool, whose blobs have 64 KiB and whose chunks have 8 KiB. */
import { must } from '../../../../src/base/assert.js';
import { decodeExtent } from '../../../../src/metadata/index/schema/extent-row.js';
import { parseExtentKey } from '../../../../src/metadata/index/schema/tables.js';
import type { DedupRun, DedupTotals } from '../../../../src/engine/rewriting/dedup/dependencies.js';
import { root, ROOT, rowsByTable, type Pool } from '../../namespace/fixture.js';

export const CHUNK = 8192;
export const BLOB = 8 * CHUNK;
export const NONE_LEFT = { unhealthy: 0, full: 0, changing: 0 };

const goOn = async (): Promise<void> => undefined;

export async function dedup(
  { namespace, storage }: Pick<Pool, 'namespace' | 'storage'>,
  run: Partial<DedupRun> = {},
): Promise<DedupTotals> {
  await namespace.packer.packAll();
  const totals = { readBytes: 0, freedBytes: 0, leftBytes: { ...NONE_LEFT } };
  await namespace.dedup.pass({
    number: namespace.metadataStore.index.headPosition + 1,
    below: storage.nextBlob,
    directory: undefined,
    dryRun: false,
    totals,
    isOnline: () => true,
    onDamage: () => undefined,
    onPlanned: () => undefined,
    pause: goOn,
    ...run,
  });
  return totals;
}

export const savedBytes = async ({ namespace }: Pool): Promise<number> =>
  (await namespace.dedup.count(goOn)).savedBytes;

export const mkdir = async ({ namespace }: Pool, name: string, parent = ROOT): Promise<number> =>
  (await namespace.mkdir(parent, name, 0o755, root)).ino;

/** Returns the blob of a file's first extent. */
export async function blobOf({ index }: Pool, ino: number): Promise<number> {
  const row = (await rowsByTable(index)).get('e')?.find(({ key }) => parseExtentKey(key).ino === ino);
  const extent = decodeExtent(0, must(row, 'the file has an extent').value);
  return must(extent.kind === 'blob' ? extent.blob : undefined, 'the extent is in a blob');
}
