/**
 * Reports where a file's data is stored: in pages for `ostraka where`, and as the values of the `user.ostraka.*`
 * extended attributes.
 */
import * as v from 'valibot';
import { NO_DISK } from '../../base/data/ids.js';
import { systemClock } from '../../base/async/clock.js';
import { type Location, blobContentBytes } from '../../base/data/location.js';
import { count, about, text, flag, type Infer, integer } from '../../base/data/schemas.js';
import { XATTR_VALUE_BYTES_MAX } from '../../base/limits.js';
import { inodeStorageClass } from '../../metadata/index/schema/class-rows.js';
import { isRegular } from '../../engine/namespace/api/modes.js';
import type { Pool } from '../../pool/pool.js';
import { isCompressed } from '../../data/storage/codec/layout.js';
import { operation } from '../api/operation.js';
import { placeFields, findPlace } from '../api/paths.js';

/** One blob of a file, as `ostraka where --json` prints it. */
export const blobPlaceSchema = v.object({
  blob: count,
  code: about('K+M', text),
  class: about('The storage class under which it was stored.', v.optional(text)),
  file_bytes: about("The number of the file's bytes in this blob.", count),
  compressed: about(
    'Whether the blob is compressed. This and the next two describe the entire blob, which may hold other files too.',
    v.optional(flag),
  ),
  content_bytes: v.optional(count),
  stored_bytes: about('Without parity.', v.optional(count)),
  lender: about('The other partition that stores the blob. The list of shards is then empty.', v.optional(count)),
  /**
   * The disk number of each shard, the K data shards first. Null means that the shard is missing and waits to be
   * rebuilt.
   */
  shards: v.array(v.nullable(count)),
});
export type BlobPlace = Infer<typeof blobPlaceSchema>;

export const whereAnswerSchema = v.object({
  class: about("The file's storage class.", v.optional(text)),
  size: count,
  pending_bytes: count,
  extents: count,
  inline_bytes: count,
  blobs: v.array(blobPlaceSchema),
  disks: v.array(v.object({ number: count, path: text })),
  next: about('The value of `from` for the next page, or null after the last page.', v.nullable(count)),
});
export type WhereAnswer = Infer<typeof whereAnswerSchema>;

function codeOf({ k, m }: Location): string {
  return `${k}+${m}`;
}

function diskPaths(pool: Pool): Map<number, string> {
  return new Map(
    pool.diskSet.members().map(({ member, disk }) => [member.number, disk?.directory ?? member.directory]),
  );
}

/** Returns one page of a file's blobs, with the disks that hold their shards. @throws OperatingError ESTALE */
export async function whereIs(pool: Pool, ino: number, from: number): Promise<WhereAnswer> {
  const page = await pool.namespace.placement(ino, from);
  const { metadataStore } = pool.namespace;
  const { classes } = metadataStore;
  const blobs = page.blobs.map(({ location, bytes }) => ({
    blob: location.blob,
    code: codeOf(location),
    class: classes.nameOf(location.storageClass),
    file_bytes: bytes,
    compressed: isCompressed(location),
    content_bytes: blobContentBytes(location),
    stored_bytes: location.bytes,
    ...(location.loan && { lender: location.loan.lender }),
    shards: location.shards.map(({ disk }) => (disk === NO_DISK ? null : disk)),
  }));
  const named = new Set(blobs.flatMap(({ shards }) => shards));
  const row = await metadataStore.inode(ino);
  return {
    class: classes.nameOf(inodeStorageClass(row ?? { flags: 0 })),
    size: page.size,
    pending_bytes: page.pendingBytes,
    extents: page.extents,
    inline_bytes: page.inlineBytes,
    blobs,
    disks: [...diskPaths(pool)].filter(([number]) => named.has(number)).map(([number, path]) => ({ number, path })),
    next: page.next ?? null,
  };
}

const ATTRIBUTES = ['code', 'extents', 'blobs', 'disks'] as const;
type Attribute = (typeof ATTRIBUTES)[number];

/** Joins values into a list that fits into an attribute. A truncated list ends with an ellipsis. */
function listed(values: Iterable<string | number>): string {
  const text = [...values].join(',');
  if (text.length < XATTR_VALUE_BYTES_MAX) return text;
  const lastComma = text.lastIndexOf(',', XATTR_VALUE_BYTES_MAX - 5);
  return `${text.slice(0, lastComma)},…`;
}

/**
 * Returns the value of `user.ostraka.NAME`, or undefined if there is none. Only regular files have these, and only
 * committed data counts.
 */
export async function describeInode(pool: Pool, ino: number, name: string): Promise<string | undefined> {
  const wanted = ATTRIBUTES.find((each) => each === name);
  if (wanted === undefined) return undefined;
  const { mode } = await pool.namespace.getattr(ino);
  if (!isRegular(mode)) return undefined;

  let extents = 0;
  const codes = new Set<string>();
  const blobs = new Set<number>();
  const disks = new Set<number>();
  for (let from: number | undefined = 0; from !== undefined;) {
    const page = await pool.namespace.placement(ino, from);
    extents += page.extents;
    for (const { location } of page.blobs) {
      codes.add(codeOf(location));
      blobs.add(location.blob);
      for (const { disk } of location.shards) {
        if (disk !== NO_DISK) disks.add(disk);
      }
    }
    from = page.next;
    await systemClock.yield();
  }

  const paths = diskPaths(pool);
  const values: Record<Attribute, () => string> = {
    code: () => listed(codes),
    extents: () => String(extents),
    blobs: () => listed(blobs),
    disks: () => listed([...disks].sort((a, b) => a - b).map((number) => paths.get(number) ?? `disk ${number}`)),
  };
  return values[wanted]();
}

export const whereOperation = operation({
  name: 'where',
  summary: 'Show the blobs of a file, and the disk of each shard',
  route: 'each',
  access: 'console',
  changes: false,
  request: { ...placeFields, from: about('The `next` of the previous page.', v.optional(integer(0), 0)) },
  answer: whereAnswerSchema,
  async run({ pool }, request) {
    const { ino } = await findPlace(pool, request);
    return whereIs(pool, ino, request.from);
  },
});
