/**
 * Applies changes of class to existing inodes, in bounded steps that continue after a crash. The steps move no data:
 * they set the class in inode rows and fill the queue of conversions. Changes are applied in the order in which they
 * were made, so the later of two wins.
 */
import { tryDecode } from '../../../base/data/bytes.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import {
  inodeStorageClass,
  classWalkKey,
  decodeClassWalk,
  encodeClassWalk,
  withClass,
  type ClassWalkRow,
} from '../../../metadata/index/schema/class-rows.js';
import { decodeOrder } from '../../../metadata/index/schema/dirent-row.js';
import { ROOT_INO, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { decodeSavedRow, savedRowKey } from '../../../metadata/index/schema/snapshot-rows.js';
import {
  extentKey,
  inodeKey,
  orderRange,
  parseExtentKey,
  parseNumberKey,
  parseOrderKey,
  tableRange,
  TABLES,
} from '../../../metadata/index/schema/tables.js';
import { decodeVersionLink, versionLinkKey } from '../../../metadata/index/schema/version-rows.js';
import { isDirectory, isRegular, S_IFDIR, S_IFREG } from '../../namespace/api/modes.js';
import { CONVERT_SCAN_ROWS, DIRECTORY_DEPTH_MAX } from '../../namespace/limits.js';
import { walk } from '../../objects/key-lookup.js';
import { escapedKeyPath, keyToPath } from '../../objects/keys.js';
import { lastSavedInode } from '../../namespace/packing/extent-class.js';
import { buildConversionRow, queueConversion, queuedConversion } from '../../namespace/transactions/class-watch.js';
import type { MetadataStore } from '../../namespace/transactions/metadata-store.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import { tryDecodeBlobUser, findBlobLocation } from '../../namespace/packing/blob-users.js';

/** The older versions or saved rows of one step. Each needs a lookup of its path. */
const PATH_ROWS = 64;

/** Appends the parts of one change to the walks. */
export async function addWalks(
  change: MetadataTransaction,
  kinds: readonly ClassWalkRow['kind'][],
  ino = 0,
  storageClass = 0,
): Promise<void> {
  const [last] = await change.scan({ ...tableRange(TABLES.classWalk, 1), reverse: true });
  const serial = (last === undefined ? 0 : decodeClassWalk(last).serial) + 1;
  for (const kind of kinds) putWalk(change, { serial, kind, ino, storageClass, cursor: 0 });
}

/** Appends a search of all extents, unless the last walk is one that has not begun. */
export async function addSearch(change: MetadataTransaction): Promise<void> {
  const [last] = await change.scan({ ...tableRange(TABLES.classWalk, 1), reverse: true });
  const row = last && decodeClassWalk(last);
  if (row?.kind !== 'extents' || row.cursor > 0) await addWalks(change, ['extents']);
}

function putWalk(change: MetadataTransaction, row: ClassWalkRow): void {
  change.put(classWalkKey(row), encodeClassWalk(row));
}

/** One transaction's share of the walks. */
export class WalkStep {
  /** The inodes or extents that the step has looked at. */
  visited = 0;
  /** Whether a directory is the one of the current walk, or below it. */
  readonly #below = new Map<number, boolean>();

  constructor(
    private readonly metadataStore: MetadataStore,
    private readonly change: MetadataTransaction,
  ) {}

  /** Returns false if no walk is left. */
  async run(): Promise<boolean> {
    const { change } = this;
    // A change of class is no change of an older version.
    change.skipVersioning();
    while (this.visited < CHANGE_STEP_ROWS / 2) {
      const [first] = await change.scan(tableRange(TABLES.classWalk, 1));
      if (first === undefined) return false;
      this.visited++;
      this.#below.clear();
      const row = this.metadataStore.unlessDamaged('a change of class', () => decodeClassWalk(first));
      const cursor = row && (await this.#advance(row));
      if (row === undefined || cursor === undefined) change.delete(first.key);
      else putWalk(change, { ...row, cursor });
    }
    return true;
  }

  /** Returns the next cursor, or undefined at the end. */
  #advance(row: ClassWalkRow): Promise<number | undefined> {
    switch (row.kind) {
      case 'tree':
        return this.#tree(row);
      case 'versions':
        return this.#versions(row);
      case 'deleted':
        return this.#deleted(row);
      case 'extents':
        return this.#extents(row);
    }
  }

  async #inode(ino: number): Promise<InodeRow | undefined> {
    return this.metadataStore.unlessDamaged(`inode ${ino}`, () => this.change.inode(ino));
  }

  /** The transaction queues the conversion by itself. */
  async #mark(ino: number, storageClass: number): Promise<InodeRow | undefined> {
    const row = await this.#inode(ino);
    if (row !== undefined && inodeStorageClass(row) !== storageClass) {
      this.change.putInode(withClass(row, storageClass));
    }
    return row;
  }

  async #tree(part: ClassWalkRow): Promise<number | undefined> {
    const { ino, storageClass, cursor } = part;
    const row = await this.#mark(ino, storageClass);
    if (row === undefined || !isDirectory(row.mode)) return undefined;
    const limit = CHANGE_STEP_ROWS / 2;
    const entries = await this.change.scan(orderRange(ino, cursor, limit));
    this.visited += entries.length;
    for (const { value } of entries) {
      const entry = this.metadataStore.unlessDamaged('an entry', () => decodeOrder(value));
      if (entry?.type !== S_IFDIR && entry?.type !== S_IFREG) continue;
      const marked = await this.#mark(entry.ino, storageClass);
      if (entry.type === S_IFDIR && marked?.size !== 0) putWalk(this.change, { ...part, ino: entry.ino, cursor: 0 });
    }
    const last = entries[limit - 1];
    return last && parseOrderKey(last.key).cookie;
  }

  async #versions({ ino: top, storageClass, cursor }: ClassWalkRow): Promise<number | undefined> {
    const rows = await this.change.scan({
      ...tableRange(TABLES.versionLink, PATH_ROWS),
      start: versionLinkKey(cursor),
    });
    this.visited += 2 * rows.length;
    for (const row of rows) {
      await this.metadataStore.unlessDamaged('an older version', async () => {
        const { ino, bucket, key } = decodeVersionLink(row);
        const isBelow =
          (await this.#isBelow(bucket, top)) ||
          (await walk(this.change, bucket, keyToPath(bucket, key) ?? escapedKeyPath(key))).parents.includes(top);
        if (isBelow) await this.#mark(ino, storageClass);
      });
    }
    const last = rows[PATH_ROWS - 1];
    return last && parseNumberKey(last.key) + 1;
  }

  async #deleted({ ino: top, storageClass, cursor }: ClassWalkRow): Promise<number | undefined> {
    const end = savedRowKey(tableRange(TABLES.inode, 1).end, 0);
    const rows = await this.change.scan({ start: savedRowKey(inodeKey(cursor), 0), end, limit: PATH_ROWS });
    this.visited += 2 * rows.length;
    const inodes = new Set<number>();
    for (const row of rows) {
      this.metadataStore.unlessDamaged('a saved inode', () => inodes.add(parseNumberKey(decodeSavedRow(row).key)));
    }
    for (const ino of inodes) {
      if (((await this.#inode(ino))?.links ?? 0) > 0) continue;
      const row = await this.#lastSaved(ino);
      if (row !== undefined && isRegular(row.mode) && (await this.#isBelow(row.parent, top))) {
        queueConversion(this.change, { ...buildConversionRow(row), storageClass });
      }
    }
    return rows.length < PATH_ROWS ? undefined : Math.max(cursor, ...inodes) + 1;
  }

  async #lastSaved(ino: number): Promise<InodeRow | undefined> {
    return this.metadataStore.unlessDamaged(`the saved inode ${ino}`, () => lastSavedInode(this.change, ino));
  }

  /** Follows the parents of a directory, also of one that only snapshots have. */
  async #isBelow(directory: number, top: number): Promise<boolean> {
    const path: number[] = [];
    let found = top === ROOT_INO ? true : undefined;
    for (let at = directory; found === undefined;) {
      if (at === top || at <= ROOT_INO) {
        found = at === top;
      } else {
        path.push(at);
        found = path.length > DIRECTORY_DEPTH_MAX ? false : this.#below.get(at);
      }
      if (found === undefined) at = ((await this.#inode(at)) ?? (await this.#lastSaved(at)))?.parent ?? 0;
    }
    for (const ino of path) this.#below.set(ino, found);
    return found;
  }

  /** An inode with more extents than one step reads is queued in any case, and the conversion examines the rest. */
  async #extents({ cursor }: ClassWalkRow): Promise<number | undefined> {
    const { change, metadataStore } = this;
    const rows = await change.scan({ ...tableRange(TABLES.extent, CONVERT_SCAN_ROWS), start: extentKey(cursor, 0, 0) });
    this.visited += rows.length;
    const last = rows[CONVERT_SCAN_ROWS - 1];
    const cut = last && inodeOfExtent(last.key, cursor);
    const isLarge = cut !== undefined && rows.every(({ key }) => inodeOfExtent(key, cursor) === cut);
    const wrongBytes = new Map<number, number>(isLarge ? [[cut, 1]] : []);
    const decoded = rows.map((row) => tryDecodeBlobUser(metadataStore, row)).filter((user) => user !== undefined);
    for (const { ino, extent } of decoded) {
      const row = await this.#inode(ino);
      const location = await findBlobLocation(metadataStore, extent.blob);
      if (
        location !== undefined &&
        !change.classes.matches(location, row !== undefined && row.links > 0 ? inodeStorageClass(row) : undefined)
      ) {
        wrongBytes.set(ino, (wrongBytes.get(ino) ?? 0) + extent.bytes);
      }
    }
    for (const [ino, bytes] of wrongBytes) {
      const row = await this.#inode(ino);
      const storageClass =
        row !== undefined && row.links > 0
          ? inodeStorageClass(row)
          : (await queuedConversion(change, ino))?.storageClass;
      // The sample stands for the whole of a large file.
      queueConversion(change, {
        ino,
        storageClass,
        bytes: isLarge && bytes > 1 ? Math.max(bytes, row?.allocatedBytes ?? 0) : bytes,
      });
    }
    return isLarge ? cut + 1 : cut;
  }
}

/** A damaged key counts as one of the inode `otherwise`. */
function inodeOfExtent(key: Buffer, otherwise: number): number {
  return tryDecode(() => parseExtentKey(key).ino) ?? otherwise;
}
