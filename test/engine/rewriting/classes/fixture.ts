/** Provides an in-memory pool with a versioned bucket and the class ARCHIVE, and describes how its data is stored. */
import { must } from '../../../../src/base/assert.js';
import { inodeStorageClass } from '../../../../src/metadata/index/schema/class-rows.js';
import { decodeExtent } from '../../../../src/metadata/index/schema/extent-row.js';
import { parseExtentKey } from '../../../../src/metadata/index/schema/tables.js';
import type { PassControl, PassResult } from '../../../../src/engine/rewriting/classes/converter.js';
import {
  collect,
  O_RDONLY,
  O_WRONLY,
  root,
  rowsByTable,
  type Pool,
  type PoolSettings,
  type Test,
} from '../../namespace/fixture.js';
import { VersionRig } from '../../objects/version-fixture.js';

export const ARCHIVE = { name: 'ARCHIVE', k: 6, m: 3, compressionLevel: 0, group: '' };
/** How `kindsOf` describes the blobs of the two classes. */
export const IN_STANDARD = 'STANDARD 4+2';
export const IN_ARCHIVE = 'ARCHIVE 6+3';

export async function openRig(t: Test, versioned = false, settings: PoolSettings = {}): Promise<VersionRig> {
  const rig = await VersionRig.open(t, versioned ? { state: 'enabled' } : {}, settings);
  await rig.namespace.classes.define(ARCHIVE);
  return rig;
}

/** Converts until a pass makes no progress, and returns the last pass. */
export async function convert(
  { namespace }: Pick<Pool, 'namespace'>,
  control: Partial<PassControl> = {},
): Promise<PassResult> {
  for (let idle = 0; ;) {
    await namespace.classes.walk();
    const result = await namespace.classes.converter.pass({
      pause: async () => undefined,
      stored: async () => undefined,
      ...control,
    });
    if (result.blobs === 0) idle++;
    if (result.leftFiles === 0 || idle === 2) return result;
  }
}

export async function setClass({ namespace }: Pick<Pool, 'namespace'>, ino: number, name: string): Promise<void> {
  await namespace.classes.set(ino, name);
  await namespace.classes.walk();
}

export async function classNameOf({ namespace }: Pick<Pool, 'namespace'>, ino: number): Promise<string> {
  return namespace.classes.defined.nameOf(
    inodeStorageClass(must(await namespace.metadataStore.inode(ino), `inode ${ino}`)),
  );
}

/**
 * Returns the classes and codes of the blobs that hold an inode's extents, or all extents. Those of snapshots count
 * too.
 */
export async function kindsOf({ namespace }: Pick<Pool, 'namespace'>, ino?: number): Promise<string[]> {
  const { index, locations, classes } = namespace.metadataStore;
  const kinds = new Set<string>();
  for (const { key, value } of (await rowsByTable(index)).get('e') ?? []) {
    const extent = decodeExtent(0, value);
    if (extent.kind === 'inline' || (ino !== undefined && parseExtentKey(key).ino !== ino)) continue;
    const { storageClass, k, m } = must(await locations.find(extent.blob), 'an extent has its blob');
    kinds.add(`${classes.nameOf(storageClass)} ${k}+${m}`);
  }
  return [...kinds].sort();
}

/** Returns the bytes of all blobs, once the unused ones are freed. */
export async function storedBytes(pool: Pool): Promise<number> {
  await collect(pool);
  return pool.storage.usedBytes;
}

/** Makes a file that shares all extents of another, as copy_file_range(2) does. */
export async function copyFile(
  { namespace }: Pick<Pool, 'namespace'>,
  ino: number,
  parent: number,
  name: string,
): Promise<number> {
  const source = { ino, handle: await namespace.open(ino, O_RDONLY, root) };
  const { attributes, handle } = await namespace.create(parent, name, 0o644, O_WRONLY, root);
  for (let offset = 0, copied = 1; copied > 0; offset += copied) {
    copied = await namespace.copyRange({ ...source, offset }, { ino: attributes.ino, handle, offset }, 1 << 30, root);
  }
  await namespace.flush(attributes.ino, handle);
  await namespace.release(attributes.ino, handle);
  await namespace.release(ino, source.handle);
  return attributes.ino;
}

export async function overwrite(
  { namespace }: Pick<Pool, 'namespace'>,
  ino: number,
  offset: number,
  data: Uint8Array,
): Promise<void> {
  const handle = await namespace.open(ino, O_WRONLY, root);
  await namespace.write(ino, handle, offset, data, root);
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
}

export async function inSnapshot({ namespace }: Pick<Pool, 'namespace'>, name: string, ino: number): Promise<Buffer> {
  const read = await namespace.snapshots.tree(must(namespace.snapshots.get(name), name)).read(ino, 0, 1 << 24);
  return Buffer.concat(read.pieces);
}
