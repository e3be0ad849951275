/** Reports where a file's data is stored: in pages for `ostraka where`, and as the values of the `user.ostraka.*` extended attributes. */
import { systemClock } from '../../base/async/clock.js';
import { XATTR_VALUE_BYTES_MAX } from '../../base/limits.js';
import { type Location, contentBytesOf } from '../../base/data/location.js';
import { classOf } from '../../index/schema/class-rows.js';
import { isRegular } from '../../namespace/api/modes.js';
import { isCompressed } from '../../storage/codec/layout.js';
import type { Pool } from '../../pool/pool.js';

/** One blob of a file, as `ostraka where --json` prints it. */
export interface BlobPlace {
  readonly blob: number;
  /** K+M */
  readonly code: string;
  /** The storage class under which it was stored. Older daemons omit this. */
  readonly class?: string;
  /** The number of the file's bytes in this blob. */
  readonly file_bytes: number;
  /** This field and the next two describe the entire blob, which may hold other files too. Older daemons omit them. */
  readonly compressed?: boolean;
  readonly content_bytes?: number;
  /** Without parity. */
  readonly stored_bytes?: number;
  /** The disk number of each shard, the K data shards first. Null means that the shard is missing and waits to be rebuilt. */
  readonly shards: readonly (number | null)[];
}

export interface WhereAnswer {
  /** The file's storage class. Older daemons omit this. */
  readonly class?: string | undefined;
  readonly size: number;
  readonly pending_bytes: number;
  readonly extents: number;
  readonly inline_bytes: number;
  readonly blobs: readonly BlobPlace[];
  readonly disks: readonly { readonly number: number; readonly path: string }[];
  /** The value of `from` for the next page, or null after the last page. */
  readonly next: number | null;
}

function codeOf({ k, m }: Location): string {
  return `${k}+${m}`;
}

function diskPaths(pool: Pool): Map<number, string> {
  return new Map(pool.diskSet.members().map(({ member, disk }) => [member.number, disk?.directory ?? member.directory]));
}

/** @throws OperatingError ESTALE */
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
    content_bytes: contentBytesOf(location),
    stored_bytes: location.bytes,
    shards: location.shards.map(({ disk }) => (disk === 0 ? null : disk)),
  }));
  const named = new Set(blobs.flatMap(({ shards }) => shards));
  return {
    class: classes.nameOf(classOf((await metadataStore.inode(ino)) ?? { flags: 0 })),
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
  return text.length < XATTR_VALUE_BYTES_MAX ? text : `${text.slice(0, text.lastIndexOf(',', XATTR_VALUE_BYTES_MAX - 5))},…`;
}

/**
 * Returns the value of `user.ostraka.NAME`, or undefined if there is none. Only regular files have these, and only committed data counts.
 */
export async function describeInode(pool: Pool, ino: number, name: string): Promise<string | undefined> {
  const wanted = ATTRIBUTES.find((each) => each === name);
  if (wanted === undefined || !isRegular((await pool.namespace.getattr(ino)).mode)) return undefined;
  let extents = 0;
  const [codes, blobs, disks] = [new Set<string>(), new Set<number>(), new Set<number>()];
  for (let from: number | undefined = 0; from !== undefined;) {
    const page = await pool.namespace.placement(ino, from);
    extents += page.extents;
    for (const { location } of page.blobs) {
      codes.add(codeOf(location));
      blobs.add(location.blob);
      for (const { disk } of location.shards) if (disk !== 0) disks.add(disk);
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
