/** Reads some entries of one directory of a repository's point, for a download from the console. */
import { Buffer } from 'node:buffer';
import { refuse } from '../../../../base/errors.js';
import { KiB } from '../../../../base/limits.js';
import { nameFromStored } from '../../../../base/printable.js';
import { fileType } from '../../../../engine/namespace/api/modes.js';
import type { PoolPath } from '../../../../engine/namespace/api/path-store.js';
import type { ContentChange } from '../../../../engine/namespace/api/tree-changes.js';
import type { ArchiveEntry, ArchiveSource } from '../../../../frontend/console/api/archive-source.js';
import { hasCustomerKey } from '../../../../metadata/index/schema/object-rows.js';
import { shown } from '../../common/backup-context.js';
import type { OpenPoint } from './backup-reader.js';
import type { PointEntry } from './file-report.js';
import { PointListing } from './listing.js';

type Item = PointEntry | ContentChange;

const ZEROS = Buffer.alloc(256 * KiB);

function* zeros(bytes: number): Generator<Buffer, void, undefined> {
  for (let left = bytes; left > 0; left -= ZEROS.length) yield ZEROS.subarray(0, Math.min(left, ZEROS.length));
}

function refuseDamaged(path: string): never {
  return refuse('EIO', `${path} is damaged in this point`, 'A restore brings back all that is intact.');
}

export class ArchiveSelection implements ArchiveSource {
  /** One stream serves all files, because a request for each small file would take long. */
  readonly #contents = this.#allContents();
  #item: Item | undefined;

  /** @param paths have one character for each byte */
  constructor(
    private readonly point: OpenPoint,
    private readonly paths: readonly PoolPath[],
    private readonly onClose: () => Promise<void>,
  ) {}

  async *entries(): AsyncGenerator<ArchiveEntry, void, undefined> {
    for (const top of this.paths) {
      const listing = await PointListing.open(this.point, top.map(nameFromStored));
      for await (const { path, attributes } of listing.entries({ withTop: true })) {
        const { mode, size, mtime: modified, target } = attributes;
        const link = target.length === 0 ? undefined : target.toString('latin1');
        const details = { mode, size, modified, target: link, hasCustomerKey: hasCustomerKey(attributes) };
        yield { path: path.split('/').slice(1), type: fileType(mode), details };
      }
      const { incomplete } = listing;
      if (incomplete !== undefined) refuseDamaged(incomplete.paths[0] ?? 'a file');
    }
  }

  async *#allContents(): AsyncGenerator<Item, undefined, undefined> {
    for (const top of this.paths) {
      const listing = await PointListing.open(this.point, top.map(nameFromStored));
      yield* listing.contents();
    }
  }

  async #next(): Promise<Item | undefined> {
    const { value } = await this.#contents.next();
    this.#item = value;
    return value;
  }

  async *read(path: PoolPath, size: number): AsyncGenerator<Buffer, void, undefined> {
    const wanted = shown(path);
    let item = this.#item;
    while (item === undefined || !('path' in item) || item.path !== wanted) {
      item = await this.#next();
      if (item === undefined) refuseDamaged(nameFromStored(wanted));
    }

    let offset = 0;
    while (offset < size) {
      item = await this.#next();
      if (item === undefined || 'path' in item) break;
      if (item.kind !== 'data') refuseDamaged(nameFromStored(wanted));
      yield* zeros(item.offset - offset);
      yield item.data;
      offset = item.offset + item.bytes;
    }
    yield* zeros(size - offset);
  }

  async close(): Promise<void> {
    await this.onClose();
    await this.#contents.return(undefined);
  }
}
