/** Reads and hashes the blobs of a batch. It works one blob ahead of its caller. */
import type { BlobId } from '../../../base/data/ids.js';
import { blobContentBytes, type Location } from '../../../base/data/location.js';
import { CHANGE_STEP_ROWS } from '../../../base/limits.js';
import { buildRepackSource } from '../../namespace/packing/blob-rewriter.js';
import { findBlobLocation, type BlobUser } from '../../namespace/packing/blob-users.js';
import { Chunker, type EligibleUser } from './chunker.js';
import type { Hashed } from './matcher.js';
import { readBlob, usersLeft, type DedupDependencies } from './dependencies.js';
import type { DedupScope } from './scope.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** The result of reading and hashing one blob. */
export interface ReadBlob {
  readonly location: Location;
  /**
   * The blob's data and hashes. Absent if the blob is unreadable, or has no eligible extent. Its data is valid until
   * the caller takes the next blob.
   */
  readonly hashed?: Hashed;
  readonly isUnreadable?: true;
  /** False if the blob has data that a later run must examine. */
  readonly isFinished: boolean;
}

export class BlobReader {
  readonly #chunker: Chunker;

  constructor(
    private readonly dependencies: DedupDependencies,
    private readonly scope: DedupScope,
  ) {
    this.#chunker = new Chunker(dependencies);
  }

  /** Yields the blobs that still exist, oldest first, which is about their order on the disks. */
  async *each(batch: ReadonlyMap<BlobId, readonly BlobUser[]>): AsyncGenerator<ReadBlob, void, undefined> {
    const { windows } = this.dependencies;
    let buffer = windows.take();
    let other = windows.take();
    let ahead: Promise<ReadBlob | undefined> | undefined;
    try {
      for (const next of [...[...batch].sort(([a], [b]) => a - b), undefined]) {
        const read = await ahead;
        const previous = buffer;
        buffer = other;
        other = previous;
        ahead = next && this.#read(...next, buffer);
        // The next round of the loop throws a failure.
        ahead?.catch(ignoreReportedElsewhere);
        if (read !== undefined) yield read;
      }
    } finally {
      await ahead?.catch(ignoreReportedElsewhere);
      windows.give(buffer);
      windows.give(other);
    }
  }

  async #read(blob: BlobId, users: readonly BlobUser[], buffer: Buffer): Promise<ReadBlob | undefined> {
    const { metadataStore } = this.dependencies;
    const location = await findBlobLocation(metadataStore, blob);
    if (location === undefined) return undefined;
    const read = await this.#hash(location, users, buffer).catch((error: unknown) =>
      metadataStore.skipDamaged(`blob ${blob}`, error),
    );
    const left = await usersLeft(metadataStore, blob);
    if (left === 0) return undefined;
    return read === undefined
      ? { location, isUnreadable: true, isFinished: false }
      : { ...read, isFinished: read.isFinished && left <= users.length };
  }

  /** Returns undefined if the blob or its rows are damaged. @throws DecodeError */
  async #hash(location: Location, users: readonly BlobUser[], buffer: Buffer): Promise<ReadBlob | undefined> {
    const { blob, storageClass = 0 } = location;
    const source = buildRepackSource(blob, users);
    const eligible: EligibleUser[] = [];
    let isFinished = true;
    let covered = 0;
    for (const [at, user] of source.users.entries()) {
      const end = user.extent.blobOffset + user.extent.bytes;
      if ((at + 1) % CHANGE_STEP_ROWS === 0) await this.dependencies.clock.yield();
      if (end <= covered) continue;
      const found = await this.scope.eligibility(user, storageClass);
      if (found.when === 'later') isFinished = false;
      if (found.when !== 'now') continue;
      eligible.push({ user, endsFile: found.endsFile });
      covered = end;
    }
    if (eligible.length === 0) return { location, isFinished };
    const data = buffer.subarray(0, blobContentBytes(location));
    if ((source.spans.at(-1)?.end ?? 0) > data.length || !(await readBlob(this.dependencies, blob, 0, data))) {
      return undefined;
    }
    return {
      location,
      isFinished,
      hashed: { ...source, storageClass, data, chunks: await this.#chunker.partsOf(eligible, data, storageClass) },
    };
  }
}
