/**
 * Multipart uploads. An upload is a durable row, and each part is an inode whose only link is a row of the upload.
 * Completion shares the parts' extents with a new inode, and publishes that with one transaction (I3). The same
 * transaction, or an abort, replaces the upload's row by a marker. The parts are then removed in steps, which continue
 * after a crash (I10).
 */
import type { Clock, Time } from '../../base/async/clock.js';
import { UseCounts } from '../../base/data/use-counts.js';
import { CHANGE_STEP_BYTES, CHANGE_STEP_ROWS } from '../../base/limits.js';
import type { Supervisor } from '../../base/tasks/supervisor.js';
import { pages } from '../../metadata/index/kv/pages.js';
import { withClass } from '../../metadata/index/schema/class-rows.js';
import { changedInode, INODE_HIDDEN, UNCHARGED, type InodeRow } from '../../metadata/index/schema/inode-row.js';
import {
  decodePart,
  decodeUpload,
  encodeObjectParts,
  encodePart,
  encodeUpload,
  endedUploadKey,
  objectPartsKey,
  partKey,
  partRange,
  uploadPartsId,
  uploadKey,
  uploadRange,
  type PartRow,
  type UploadRow,
} from '../../metadata/index/schema/object-rows.js';
import { parseNumberKey, tableRange, TABLES } from '../../metadata/index/schema/tables.js';
import { encodeNumber } from '../../metadata/index/schema/work-rows.js';
import { toMs } from '../namespace/api/locks.js';
import type { Ino } from '../namespace/api/namespace.js';
import { ObjectError } from '../namespace/api/object-store.js';
import type * as api from '../namespace/api/object-store.js';
import type { MetadataTransaction } from '../namespace/transactions/metadata-transaction.js';
import type { Directories } from '../namespace/tree/directories.js';
import { ContentDraft, sealed, type DraftOptions } from './content-draft.js';
import { classOfKey, ownerOfKey, quotaOfKey, summariseObject } from './key-lookup.js';
import { FileAccess } from './file-access.js';
import type { KeyTree } from './key-tree.js';
import { keyBytes, toText } from './keys.js';
import { collect, inBytes, keysInSpans } from './listing.js';
import { checkMetadataSize } from './metadata.js';
import type { ObjectChanges } from './object-changes.js';
import { sumUploadParts, UPLOAD_ROWS, UploadCensus } from './upload-census.js';
import { checkedLock } from './versioning-rules.js';

/** The parts that one transaction removes. Each may drop CHANGE_STEP_ROWS extents. */
const PARTS_REMOVED_AT_A_TIME = 32;

export interface MultipartOptions extends DraftOptions {
  readonly clock: Clock;
  readonly changes: ObjectChanges;
  readonly tree: KeyTree;
  readonly directories: Directories;
  readonly tasks: Supervisor;
  readonly stopped: () => boolean;
}

const uploadOf = (row: UploadRow): api.MultipartUpload => ({ ...row, key: toText(row.key) });

export class Multipart implements api.MultipartUploads {
  readonly #options: MultipartOptions;
  readonly #census: UploadCensus;
  /** Counts the requests that are sending a part or completing, for each upload that has one. */
  readonly #users = new UseCounts<number>();

  constructor(options: MultipartOptions) {
    this.#options = options;
    this.#census = new UploadCensus(options);
  }

  /** Marks an upload as active, until the caller calls the result. */
  use(id: number): () => void {
    return this.#users.use(id);
  }

  totals(): Promise<ReadonlyMap<Ino, api.UploadTotals>> {
    return this.#census.totals();
  }

  /** Follows a transaction of another component that has added or removed uploads or parts. */
  changed(): void {
    this.#census.outdate();
  }

  async usage(upload: Pick<UploadRow, 'id' | 'partsId' | 'created'>): Promise<api.UploadUsage> {
    const { id, created } = upload;
    const { parts, bytes, newestMs } = await sumUploadParts(this.#options, uploadPartsId(upload));
    return { parts, bytes, activeMs: this.#users.has(id) ? Infinity : Math.max(toMs(created), newestMs) };
  }

  /** Returns undefined if there is no such part. */
  async inodeOfPart(
    { directory }: api.Bucket,
    objectKey: string,
    { upload, number }: api.PartName,
  ): Promise<InodeRow | undefined> {
    const { metadataStore } = this.#options;
    const rowKey = uploadKey(directory, objectKey, upload);
    const row = await metadataStore.index.get(rowKey);
    if (row === undefined) return undefined;
    const key = partKey(uploadPartsId(decodeUpload({ key: rowKey, value: row })), number);
    const value = await metadataStore.index.get(key);
    return value && metadataStore.inode(decodePart({ key, value }).ino);
  }

  /**
   * Assigns all parts to the quotas of their keys. Parts are in no directory, so the counting of a new quota does not
   * find them.
   */
  async assignQuotas(): Promise<void> {
    const { metadataStore, clock, stopped } = this.#options;
    const { index } = metadataStore;
    if (metadataStore.quotas.size === 0) return;
    const assign = async (change: MetadataTransaction, upload: UploadRow, parts: readonly PartRow[]): Promise<void> => {
      change.skipVersioning();
      change.quotas.enforced = false;
      const quota = change.quotas.effective(await quotaOfKey(change, upload.bucket, upload.key));
      for (const { ino } of parts) {
        const row = await change.inode(ino);
        if (row?.links === 1 && row.quota !== quota) change.putInode(changedInode(row, { quota }));
      }
    };
    for await (const uploads of pages(index, tableRange(TABLES.upload, UPLOAD_ROWS), clock)) {
      for (const row of uploads) {
        try {
          const upload = decodeUpload(row);
          for await (const parts of pages(index, partRange(uploadPartsId(upload), CHANGE_STEP_ROWS), clock)) {
            if (stopped()) return;
            await metadataStore.change((change) => assign(change, upload, parts.map(decodePart)));
          }
        } catch (error) {
          metadataStore.skipDamaged('an upload', error);
        }
      }
    }
  }

  /** Works like `ObjectChanges.run`, for a transaction that changes the totals. */
  #run<T>(body: (change: MetadataTransaction, now: Time) => Promise<T>): Promise<T> {
    return this.#options.changes.run((change, now) => {
      change.onCommit(() => this.#census.outdate());
      return body(change, now);
    });
  }

  /** Removes the parts of uploads that an earlier daemon or a move has ended. */
  async resume(): Promise<void> {
    const { metadataStore, clock } = this.#options;
    for await (const rows of pages(metadataStore.index, tableRange(TABLES.endedUpload, CHANGE_STEP_ROWS), clock)) {
      for (const { key } of rows) await this.#removeParts(parseNumberKey(key));
    }
  }

  async create(bucket: api.Bucket, upload: Omit<api.MultipartUpload, 'id' | 'created'>): Promise<api.MultipartUpload> {
    const { changes, writeBack } = this.#options;
    const key = keyBytes(upload.key);
    checkMetadataSize(upload.metadata);
    await writeBack.room();
    return this.#run(async (change, created) => {
      const current = changes.checkKey(bucket, key, change);
      await FileAccess.of(change, current, bucket.requester)?.checkPut(key);
      const lock = checkedLock(current, upload.lock);
      // Inode numbers are never reused, so they serve as ids too.
      const row = { ...upload, lock, bucket: bucket.directory, key, id: change.newPublicId(), created };
      change.put(uploadKey(row.bucket, key, row.id), encodeUpload(row));
      return uploadOf(row);
    });
  }

  async get(bucket: api.Bucket, name: api.UploadName): Promise<api.MultipartUpload> {
    return this.#reported(await this.#row(undefined, bucket, name));
  }

  /** Returns the upload with the class that its object would get now. */
  async #reported(row: UploadRow): Promise<api.MultipartUpload> {
    const { metadataStore } = this.#options;
    if (!metadataStore.classes.areUsed) return uploadOf(row);
    return uploadOf({
      ...row,
      storageClass: row.storageClass ?? (await classOfKey(metadataStore, row.bucket, row.key)),
    });
  }

  /** @param change it is undefined for a read */
  async #row(change: MetadataTransaction | undefined, bucket: api.Bucket, name: api.UploadName): Promise<UploadRow> {
    const { changes, metadataStore } = this.#options;
    const key =
      Number.isSafeInteger(name.id) && name.id > 0
        ? uploadKey(bucket.directory, keyBytes(name.key), name.id)
        : undefined;
    const value = key && (await (change ?? metadataStore.index).get(key));
    changes.checkKey(bucket, keyBytes(name.key), change);
    if (key === undefined || value === undefined) {
      throw new ObjectError('NoSuchUpload', 'the upload does not exist, or has ended');
    }
    return decodeUpload({ key, value });
  }

  async list(
    bucket: api.Bucket,
    given: api.ObjectListOptions & { readonly afterId?: number | undefined },
  ): Promise<api.UploadListing> {
    const { metadataStore, clock } = this.#options;
    const options = inBytes(given);
    const { afterId } = given;
    async function* uploads(
      from: string,
      end: string,
    ): AsyncGenerator<{ key: string; row: UploadRow }, void, undefined> {
      const start = uploadKey(
        bucket.directory,
        from,
        from === options.after && afterId !== undefined ? Math.min(afterId + 1, Number.MAX_SAFE_INTEGER) : 0,
      );
      for await (const rows of pages(
        metadataStore.index,
        { ...uploadRange(bucket.directory, UPLOAD_ROWS), start },
        clock,
      )) {
        for (const row of rows.map(decodeUpload)) {
          if (row.key >= end) return;
          yield { key: row.key, row };
        }
      }
    }
    const items = await this.#options.changes.listing(bucket, given.span, (spans) =>
      collect(keysInSpans(spans, uploads), options, afterId === undefined ? undefined : options.after),
    );
    const page = items.slice(0, options.limit);
    const last = page.at(-1);
    const reported: api.MultipartUpload[] = [];
    for (const { row } of page) {
      if (row !== undefined) reported.push(await this.#reported(row));
    }
    return {
      uploads: reported,
      prefixes: page.flatMap(({ key, row }) => (row === undefined ? toText(key) : [])),
      next: last !== undefined && items.length > page.length ? { key: toText(last.key), id: last.row?.id } : undefined,
    };
  }

  async putPart(
    bucket: api.Bucket,
    name: api.UploadName,
    draft: api.Draft,
    { number, etag, checksum }: Pick<api.Part, 'number' | 'etag' | 'checksum'>,
  ): Promise<api.Part> {
    const content = await sealed(draft);
    return this.#run(async (change, modified) => {
      const upload = await this.#row(change, bucket, name);
      const key = partKey(uploadPartsId(upload), number);
      const value = await change.get(key);
      if (value !== undefined) await this.#dropPart(change, decodePart({ key, value }).ino, modified);
      const quota = change.quotas.effective(await quotaOfKey(change, bucket.directory, upload.key));
      const {
        uid,
        gid,
        name: user,
      } = await ownerOfKey(change, bucket, upload.key, content.owner ?? { uid: 0, gid: 0 });
      const linked = { links: 1, quota, flags: INODE_HIDDEN, uid, gid, writer: change.ownerQuotas.writerOf(user) };
      const row = withClass(changedInode(await content.take(change), linked), content.storageClass);
      const part = { upload: uploadPartsId(upload), number, ino: row.ino, size: row.size, etag, checksum, modified };
      change.putInode(row);
      change.put(key, encodePart(part));
      return part;
    });
  }

  async parts(bucket: api.Bucket, name: api.UploadName, after: number, limit: number): Promise<api.Part[]> {
    const { metadataStore, clock } = this.#options;
    const id = uploadPartsId(await this.#row(undefined, bucket, name));
    const parts: api.Part[] = [];
    for await (const rows of pages(
      metadataStore.index,
      { ...partRange(id, CHANGE_STEP_ROWS), start: partKey(id, after + 1) },
      clock,
    )) {
      parts.push(...rows.map(decodePart));
      if (parts.length >= limit) break;
    }
    // If the upload ended meanwhile, some parts were already removed.
    await this.get(bucket, name);
    return parts.slice(0, limit);
  }

  async complete(
    bucket: api.Bucket,
    name: api.UploadName,
    parts: readonly api.Part[],
    options: Omit<api.PutOptions, 'metadata' | 'lock'>,
    trailer?: Uint8Array,
  ): Promise<api.ObjectSummary> {
    const { changes, tree } = this.#options;
    const draft = new ContentDraft(this.#options, undefined);
    draft.onClose = this.use(name.id);
    try {
      if (this.#options.metadataStore.classes.areUsed) {
        draft.storageClass = (await this.get(bucket, name)).storageClass ?? 0;
      }
      for (const { ino, number, size } of parts) {
        await draft.shareInode(
          async (change) => {
            const row = await change.inode(ino);
            if (row !== undefined) return row;
            await this.#row(change, bucket, name);
            throw new ObjectError('InvalidPart', `part ${number} was replaced during the completion`);
          },
          0,
          size,
        );
      }
      if (trailer !== undefined) await draft.write(trailer);
      await draft.seal();
      const [summary, ended] = await this.#run(async (change, now) => {
        const upload = await this.#row(change, bucket, name);
        const { key, metadata, lock, id, storageClass } = upload;
        if (change.quotas.any || change.ownerQuotas.any) await this.#exemptParts(change, uploadPartsId(upload));
        const at = { change, now, bucket: changes.checkBucket(bucket), key };
        await FileAccess.of(change, at.bucket, bucket.requester)?.checkPut(key);
        const row = await tree.put(
          at,
          () => draft.take(change),
          false,
          { ...options, metadata, lock, storageClass },
          id,
        );
        change.put(objectPartsKey(row.ino), encodeObjectParts(parts));
        return [summariseObject(key, row), endUpload(change, upload)] as const;
      });
      await this.#cleanUpParts(ended);
      return summary;
    } finally {
      await draft.close();
    }
  }

  /** The object takes the place of the parts in the quota, although they are removed only after this transaction. */
  async #exemptParts(change: MetadataTransaction, id: number): Promise<void> {
    const { metadataStore, clock } = this.#options;
    for await (const rows of pages(change, partRange(id, CHANGE_STEP_ROWS), clock)) {
      for (const { ino } of rows.map(decodePart)) {
        const row = await change.inode(ino);
        if (row === undefined) continue;
        change.quotas.join(row);
        change.ownerQuotas.join(row);
        change.onCommit(() => {
          metadataStore.quotas.joinedParts.add(ino);
          metadataStore.ownerQuotas.joinPart(row);
        });
      }
    }
  }

  async abort(bucket: api.Bucket, name: api.UploadName, check?: (usage: api.UploadUsage) => void): Promise<void> {
    const ended = await this.#run(async (change) => {
      const upload = await this.#row(change, bucket, name);
      check?.(await this.usage(upload));
      return endUpload(change, upload);
    });
    await this.#cleanUpParts(ended);
  }

  /** Aborts some uploads of a bucket. Returns false if it had none. */
  async abortSome(bucket: api.Bucket): Promise<boolean> {
    const ids = await this.#run(async (change) => {
      const uploads = (await change.scan(uploadRange(bucket.directory, UPLOAD_ROWS))).map(decodeUpload);
      return uploads.map((upload) => endUpload(change, upload));
    });
    for (const id of ids) await this.#cleanUpParts(id);
    return ids.length > 0;
  }

  /**
   * Waits until the parts are removed, so that their quota is free again. It does not fail, because the upload has
   * ended.
   */
  async #cleanUpParts(id: number): Promise<void> {
    await this.#options.tasks.finish(() => this.#removeParts(id));
  }

  async #removeParts(id: number): Promise<void> {
    const { metadataStore, clock, stopped } = this.#options;
    const step = async (change: MetadataTransaction): Promise<boolean> => {
      for (const row of await change.scan(partRange(id, PARTS_REMOVED_AT_A_TIME))) {
        change.delete(row.key);
        await this.#dropPart(change, decodePart(row).ino, clock.now());
        if (change.entryBytes > CHANGE_STEP_BYTES) break;
      }
      const done = (await change.scan(partRange(id, 1))).length === 0;
      if (done) change.delete(endedUploadKey(id));
      return done;
    };
    while (!stopped() && !(await metadataStore.cleanUp(step)).value) await clock.yield();
  }

  async #dropPart(change: MetadataTransaction, ino: number, now: Time): Promise<void> {
    const row = await change.inode(ino);
    const { directories, metadataStore } = this.#options;
    change.onCommit(() => {
      metadataStore.quotas.joinedParts.delete(ino);
      metadataStore.ownerQuotas.dropPart(ino);
    });
    // The request that stored the part may still hold its inode, which must not stay in the quota meanwhile.
    const uncharged = { quota: 0, writer: change.ownerQuotas.writerOf(UNCHARGED) };
    if (row !== undefined) await directories.dropLink(change, changedInode(row, uncharged), now);
  }
}

/** Returns the number under which the parts wait for their removal. */
export function endUpload(change: MetadataTransaction, upload: UploadRow): number {
  change.delete(uploadKey(upload.bucket, upload.key, upload.id));
  change.put(endedUploadKey(uploadPartsId(upload)), encodeNumber(0));
  return uploadPartsId(upload);
}
