/** `ostraka where FILE`: shows the blobs of a file and the disk that holds each shard. */
import type { FileReference } from '../../../admin/api/paths.js';
import type { BlobPlace, WhereAnswer } from '../../../admin/files/where.js';
import type { DaemonClient } from '../../../admin/operations.js';
import { plural } from '../../../base/plural.js';
import { parseCode } from '../../../base/values/code.js';
import { compressionRatio, formatCompressed } from '../../../base/values/compression.js';
import { formatBytes } from '../../../base/values/size.js';
import { remoteCommand } from '../../shared/command.js';
import type { Output, Cell } from '../../shared/output.js';
import { poolPath } from '../../shared/parameters.js';
import { withPath, ON_POOL } from '../../shared/path-on-pool.js';

/** The number of blobs in the table. --json lists all of them. */
const SHOWN_MAX = 40;

export const where = remoteCommand('where', 'show which disks a file is on, shard by shard', {
  clusterName: 'whole',
  takes: {
    ...ON_POOL,
    '<FILE>': poolPath('a file on a mounted pool or in POOL'),
    '--json': 'print all blobs as JSON with stable field names',
  },
  examples: ['/srv/photos/film.mkv', 'photos /film.mkv'],
}).action(async ({ context }, { pool: named, file }) => {
  const requestFor = (place: FileReference) => ({ verb: 'where', ...place, from: 0 }) as const;
  await withPath(context, named, file, requestFor, async ({ session: { output }, client, pool, place }) => {
    const found = await ask(client, place);
    const { fileBytes, storedBytes } = sizesOf(found.blobs);
    output.result({ file, pool, ...found, compression_ratio: compressionRatio(fileBytes, storedBytes) });
    print(output, file, found);
  });
});

/** Fetches all pages and merges them into one answer. */
async function ask(client: DaemonClient, place: FileReference): Promise<Omit<WhereAnswer, 'next'>> {
  const blobs = new Map<number, BlobPlace>();
  const disks = new Map<number, string>();
  let merged: WhereAnswer | undefined;
  let from: number | null = 0;
  while (from !== null) {
    const page: WhereAnswer = await client.request({ verb: 'where', ...place, from });
    for (const each of page.blobs) {
      blobs.set(each.blob, { ...each, file_bytes: each.file_bytes + (blobs.get(each.blob)?.file_bytes ?? 0) });
    }
    for (const { number, path } of page.disks) disks.set(number, path);
    merged = {
      ...page,
      extents: page.extents + (merged?.extents ?? 0),
      inline_bytes: page.inline_bytes + (merged?.inline_bytes ?? 0),
    };
    from = page.next;
  }

  const { size = 0, pending_bytes = 0, extents = 0, inline_bytes = 0 } = merged ?? {};
  const sorted = [...disks].sort(([a], [b]) => a - b).map(([number, path]) => ({ number, path }));
  return {
    class: merged?.class,
    size,
    pending_bytes,
    extents,
    inline_bytes,
    blobs: [...blobs.values()],
    disks: sorted,
  };
}

/** Returns the size of the file's data in these blobs, and its share of their stored size. */
function sizesOf(blobs: readonly BlobPlace[]): { fileBytes: number; storedBytes: number } {
  let fileBytes = 0;
  let storedBytes = 0;
  for (const { file_bytes: bytes, content_bytes: content = 1, stored_bytes: stored = 1 } of blobs) {
    fileBytes += bytes;
    storedBytes += content === 0 ? bytes : (bytes * stored) / content;
  }
  return { fileBytes, storedBytes: Math.round(storedBytes) };
}

/** Names the shards of a blob that a disk holds: D0, D1 … for data and P0, P1 … for parity. */
function shardText({ shards, code }: BlobPlace, disk: number): string {
  if (shards.length === 0) return '·';
  const { k } = parseCode(code);
  const nameOf = (shard: number): string => (shard < k ? `D${shard}` : `P${shard - k}`);
  const here = shards.flatMap((each, shard) => (each === disk ? [nameOf(shard)] : []));
  return here.length === 0 ? '·' : here.join(' ');
}

function print(output: Output, file: string, { blobs, disks, ...found }: Omit<WhereAnswer, 'next'>): void {
  const codes = [...new Set(blobs.map(({ code }) => code))].join(', ');
  const parts = [`${formatBytes(found.size)} in ${plural(found.extents, 'extent')}`];
  if (blobs.length > 0) parts.push(`${plural(blobs.length, 'blob')} (${codes})`);
  if (blobs.some(({ compressed }) => compressed)) {
    const { fileBytes, storedBytes } = sizesOf(blobs);
    parts.push(formatCompressed(fileBytes, storedBytes));
  }
  if (found.class !== undefined) {
    const classes = new Set(blobs.flatMap((each) => each.class ?? []));
    const others = [...classes].filter((name) => name !== found.class).join(', ');
    const unconverted = others === '' ? '' : `, with data still in ${others}`;
    parts.push(`class ${found.class}${unconverted}`);
  }
  for (const lender of new Set(blobs.flatMap((each) => each.lender ?? []))) {
    parts.push(`data stored by partition ${lender}`);
  }
  if (found.inline_bytes > 0) parts.push(`${formatBytes(found.inline_bytes)} in the index itself, on every voter`);
  if (found.pending_bytes > 0) parts.push(`${formatBytes(found.pending_bytes)} not committed yet`);
  output.line(`${output.colours.bold(file)}: ${parts.join('; ')}`);
  if (blobs.length === 0) return;

  const missing = blobs.reduce((sum, { shards }) => sum + shards.filter((disk) => disk === null).length, 0);
  output.line();
  const rowOf = (each: BlobPlace): Cell[] => [
    each.blob,
    formatBytes(each.file_bytes),
    ...disks.map(({ number }) => shardText(each, number)),
  ];
  output.table(
    ['BLOB', 'FILE DATA', ...disks.map(({ number }) => `DISK ${number}`)],
    blobs.slice(0, SHOWN_MAX).map(rowOf),
    [0, 1],
  );
  if (blobs.length > SHOWN_MAX) output.line(`… and ${blobs.length - SHOWN_MAX} more; --json lists all of them`);
  output.line();
  for (const { number, path } of disks) output.line(`disk ${number}: ${path}`);
  if (missing > 0) {
    output.line(output.colours.red(`${plural(missing, 'shard is', 'shards are')} missing and waiting to be rebuilt`));
  }
}
