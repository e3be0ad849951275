/**
 * Verifies parity before a read of a blob without digests relies on it. Every parity shard after the first may be wrong
 * despite valid checksums (see parity-verdict.ts), so all shards are compared before a read uses one.
 */
import { LRUCache } from 'lru-cache';
import { OperatingError } from '../../../base/errors.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import { withDigests } from '../format/location-codec.js';
import type { ParityVerdict } from '../api/storage.js';

/** Verdicts that are kept, about 200 bytes each, so that the small reads of one blob share one comparison. */
const VERDICTS_MAX = 1024;
/** A comparison holds all shards of its blob in memory, and there are two threads to compute it. */
const COMPARISONS_IN_FLIGHT_MAX = 2;

export class UnverifiedParity {
  readonly #compare: (location: Location) => Promise<ParityVerdict>;
  readonly #slots = new Semaphore(COMPARISONS_IN_FLIGHT_MAX);
  /** Made when it is first needed, which is never in most pools. */
  #verdicts: LRUCache<BlobId, Promise<ParityVerdict>> | undefined;

  constructor(compare: (location: Location) => Promise<ParityVerdict>) {
    this.#compare = compare;
  }

  /**
   * Returns the location with the digests that a comparison yields, or unchanged if no k records are entirely intact.
   * @throws OperatingError EIO: the shards disagree
   */
  async verified(location: Location): Promise<Location> {
    const { blob } = location;
    this.#verdicts ??= new LRUCache({ max: VERDICTS_MAX });
    const verdicts = this.#verdicts;
    const judging = verdicts.get(blob) ?? this.#slots.run(() => this.#compare(location));
    verdicts.set(blob, judging);
    let verdict: ParityVerdict | undefined;
    try {
      verdict = await judging;
    } finally {
      // Any other outcome may change when a disk returns.
      if (verdict?.kind !== 'decided') verdicts.delete(blob);
    }
    if (verdict.kind === 'inconsistent') throw disagreement(blob);
    return verdict.kind === 'decided' ? withDigests(location, verdict.digests) : location;
  }
}

/** The error of a read or rebuild that would need parity which is known to be wrong. */
export function disagreement(blob: BlobId): OperatingError {
  return new OperatingError(
    'EIO',
    `the parity of blob ${blob} disagrees with its data, so no shard is reconstructed from it`,
    {
      hint: 'Bring back any missing disks and run "ostraka scrub". It lists the files that must be restored.',
    },
  );
}

/** The error of a read of a blob that is recorded as inconsistent. */
export function mayBeWrong(blob: BlobId): OperatingError {
  return new OperatingError('EIO', `blob ${blob} may hold wrong data, because its parity disagrees with it`, {
    hint: 'Restore the file from a backup. To read it as it is, mount the pool with "-o salvage".',
  });
}
