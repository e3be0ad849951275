/** Turns the rows in a frozen span of keys into records. Only the packer and conversions change them meanwhile. */
import { Buffer } from 'node:buffer';
import { holds, type KeySpan } from '../../../base/data/bucket-layout.js';
import type { BlobId } from '../../../base/data/ids.js';
import { refuse } from '../../../base/errors.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { pages } from '../../../metadata/index/kv/pages.js';
import { inodeStorageClass } from '../../../metadata/index/schema/class-rows.js';
import type { Extent } from '../../../metadata/index/schema/extent-row.js';
import { changedInode, INODE_HAD_NAMES, ROOT_INO, type InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { decodePart, partRange, uploadPartsId } from '../../../metadata/index/schema/object-rows.js';
import { replicationKey } from '../../../metadata/index/schema/outbox-rows.js';
import type { TablesWith } from '../../../metadata/index/schema/traits.js';
import { ACCESS_ACL } from '../../namespace/api/acl.js';
import type { HeldBlobs } from '../../namespace/api/loans.js';
import { isDirectory, isRegular } from '../../namespace/api/modes.js';
import type { Ino } from '../../namespace/api/namespace.js';
import { MOVE_BATCH_BYTES, MOVE_BATCH_RECORDS } from '../limits.js';
import { walk } from '../../objects/key-lookup.js';
import { ESCAPED_KEYS_DIRECTORY, escapedKeyPath, toText } from '../../objects/keys.js';
import { isMetadata } from '../../objects/metadata.js';
import { readReplication } from '../../objects/outbox/emitter.js';
import { readNodeAttributes, scanXattrs } from '../../history/mirrors/node-attributes.js';
import { PRESENT, SavedState } from '../../history/snapshots/saved-state.js';
import { isOrdinaryPath } from '../../namespace/tree/private-paths.js';
import { listExtentBlobs, moveStep, type RangeDependencies } from './dependencies.js';
import {
  movedRecordBytes,
  PRESENT_GENERATION,
  type MovedQuotaLimits,
  type MovedInode,
  type MovedRecord,
} from './records.js';
import { SpanRows } from './span-rows.js';

type Records = AsyncGenerator<MovedRecord, void, undefined>;

const NO_OBJECT = { etag: '', version: 0, object: Buffer.alloc(0), parts: Buffer.alloc(0) };

export function readQuotaLimits({ metadataStore }: RangeDependencies, directory: Ino): MovedQuotaLimits | undefined {
  const quota = metadataStore.quotas.get(directory);
  return quota === undefined || quota.state === 'clearing'
    ? undefined
    : { bytesMax: quota.bytesMax, inodesMax: quota.inodesMax };
}

/** Reads the extents of files, and then keeps their blobs while another partition borrows them. */
export class ExtentReader {
  readonly live: SavedState;
  /** The blobs that had no row when an extent named them. They move as lost ones. */
  readonly #lost = new Set<BlobId>();

  constructor(private readonly dependencies: RangeDependencies) {
    this.live = new SavedState(dependencies.metadataStore.index, PRESENT, dependencies.clock);
  }

  async *of(row: InodeRow): AsyncGenerator<Extent, void, undefined> {
    const { metadataStore } = this.dependencies;
    for (let start = 0; start < row.size && isRegular(row.mode);) {
      const run = await metadataStore.exclusively(async () => {
        const found = await this.live.extents(row, { start, end: row.size });
        for (const blob of listExtentBlobs(found.extents)) {
          if ((await metadataStore.locations.find(blob)) === undefined) this.#lost.add(blob);
        }
        return found;
      });
      yield* run.extents;
      start = run.end;
    }
  }

  /** @throws OperatingError EAGAIN if a blob was replaced since it was read */
  async hold(extents: readonly Extent[]): Promise<HeldBlobs> {
    const { metadataStore, loans } = this.dependencies;
    const blobs = listExtentBlobs(extents).filter((blob) => !this.#lost.has(blob));
    const { value } = await metadataStore.change(async (change) => {
      for (const blob of blobs) {
        if ((await metadataStore.locations.find(blob)) === undefined) {
          refuse('EAGAIN', 'a file was repacked while it was being moved');
        }
      }
      return loans.hold(change, blobs);
    });
    return value;
  }
}

export class SpanReader {
  readonly extents: ExtentReader;
  /** The files, older versions and parts so far. */
  files = 0;
  readonly #rows: SpanRows;

  constructor(
    private readonly dependencies: RangeDependencies,
    private readonly top: Ino,
    private readonly span: KeySpan,
  ) {
    this.extents = new ExtentReader(dependencies);
    this.#rows = new SpanRows(dependencies, top, span);
  }

  async *batches(): AsyncGenerator<MovedRecord[], void, undefined> {
    let batch: MovedRecord[] = [];
    let bytes = 0;
    const tables: Record<TablesWith<'moved', 'key'>, Records> = {
      dirent: this.#tree(),
      version: this.#versions(),
      upload: this.#uploads(),
      replication: this.#replications(),
    };
    for (const records of Object.values(tables)) {
      for await (const record of records) {
        if (batch.length >= MOVE_BATCH_RECORDS || bytes >= MOVE_BATCH_BYTES) {
          yield batch;
          batch = [];
          bytes = 0;
        }
        bytes += movedRecordBytes(record);
        batch.push(record);
        if (batch.length % CHANGE_STEP_ROWS === 0) await this.dependencies.clock.yield();
      }
    }
    yield batch;
  }

  async #row(ino: Ino): Promise<InodeRow> {
    return (
      (await this.dependencies.metadataStore.inode(ino)) ??
      refuse('EIO', `inode ${ino} is missing`, 'Run "ostraka check" on the partition.')
    );
  }

  async #inode(row: InodeRow): Promise<MovedInode> {
    return {
      ...(await readNodeAttributes(this.extents.live, row, this.dependencies.metadataStore.classes)),
      writer: row.writer,
    };
  }

  async *#tree(): Records {
    const top = await this.#row(this.top);
    // The copy lies in the root directory, and must keep out the users whom the directories above the original do.
    const { value: isOrdinary } = await this.dependencies.metadataStore.change((change) =>
      isOrdinaryPath(change, top.parent, ROOT_INO),
    );
    for await (const record of this.#directory('', isOrdinary ? top : { ...top, mode: top.mode & ~0o077 }, false)) {
      if (isOrdinary || record.kind !== 'xattr' || record.name !== ACCESS_ACL) yield record;
    }
    for await (const { key, row } of this.#rows.entries()) {
      yield* isDirectory(row.mode) ? this.#directory(key, row, holds(this.span, key)) : this.#named(key, row);
    }
    yield* this.#escaped();
  }

  async *#escaped(): Records {
    let above = await this.dependencies.metadataStore.dirent(this.top, ESCAPED_KEYS_DIRECTORY);
    for await (const { key, row } of this.#rows.escaped()) {
      if (above !== undefined) yield* this.#directory(`${ESCAPED_KEYS_DIRECTORY}/`, await this.#row(above.ino), false);
      above = undefined;
      yield* this.#named(escapedKeyPath(key).join('/'), row);
    }
  }

  /** The object that a directory stands for moves only with its own key. */
  async *#directory(path: string, row: InodeRow, isInSpan: boolean): Records {
    const inode = { ...(await this.#inode(row)), ...(!isInSpan && NO_OBJECT) };
    yield {
      kind: 'directory',
      path,
      inode,
      isInSpan,
      quota: path === '' ? undefined : readQuotaLimits(this.dependencies, row.ino),
    };
    for await (const xattr of scanXattrs(this.extents.live, row)) {
      if (isInSpan || !isMetadata(xattr.name)) yield { kind: 'xattr', ...xattr };
    }
  }

  async *#file(row: InodeRow): AsyncGenerator<MovedRecord, MovedInode, undefined> {
    this.files++;
    yield {
      kind: 'file',
      size: row.size,
      storageClass: this.dependencies.metadataStore.classes.nameOf(inodeStorageClass(row)),
    };
    for await (const xattr of scanXattrs(this.extents.live, row)) yield { kind: 'xattr', ...xattr };
    for await (const extent of this.extents.of(row)) yield { kind: 'extent', extent };
    return this.#inode(row);
  }

  /**
   * The guard finds a file's bucket through its row, which for a hard link may lead elsewhere. This makes it lead to
   * `path`.
   */
  async #guarded(path: string, found: InodeRow): Promise<InodeRow> {
    const { metadataStore, activeInodes } = this.dependencies;
    if ((await metadataStore.splitBuckets.of(found)) === this.top) return found;
    return moveStep(this.dependencies, async (change) => {
      if (activeInodes.mayBeDirty(found.ino)) {
        refuse('EBUSY', `a mount has ${JSON.stringify(toText(path))} open for writing`);
      }
      const { parents, entry } = await walk(change, this.top, path.split('/'));
      const row = changedInode(await this.#row(found.ino), {
        parent: parents.at(-1),
        cookie: found.links > 1 ? 0 : entry?.cookie,
      });
      change.putInode(row);
      return row;
    });
  }

  async *#named(path: string, found: InodeRow): Records {
    const row = await this.#guarded(path, found);
    const linked = row.links > 1 || (row.flags & INODE_HAD_NAMES) !== 0 ? row.ino : undefined;
    yield { kind: 'name', path, inode: yield* this.#file(row), linked };
  }

  async *#versions(): Records {
    for await (const row of this.#rows.versions()) {
      yield { kind: 'version', row, inode: row.ino === 0 ? undefined : yield* this.#file(await this.#row(row.ino)) };
    }
  }

  async *#uploads(): Records {
    const { index, classes } = this.dependencies.metadataStore;
    for await (const upload of this.#rows.uploads()) {
      yield {
        kind: 'upload',
        row: upload,
        storageClass: upload.storageClass === undefined ? undefined : classes.nameOf(upload.storageClass),
      };
      for await (const rows of pages(index, partRange(uploadPartsId(upload), CHANGE_STEP_ROWS))) {
        for (const row of rows.map(decodePart)) {
          yield { kind: 'part', row, inode: yield* this.#file(await this.#row(row.ino)) };
        }
      }
    }
  }

  async *#replications(): Records {
    const { metadataStore, outbox } = this.dependencies;
    for await (const { key, version } of this.#rows.replications()) {
      const row = await readReplication(metadataStore.index, replicationKey(this.top, key, version));
      const copies = row.copies.map((copy) => {
        const isPresent = copy.generation === outbox.delivery.get(copy.target)?.target.generation;
        return { ...copy, generation: isPresent ? PRESENT_GENERATION : '' };
      });
      yield { kind: 'replication', key, version, row: { ...row, copies } };
    }
  }
}
