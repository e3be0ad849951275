/**
 * Finds out whether all of a blob can still be read. The index records whole shards as bad, so only a read tells a blob
 * that is damaged in different frames from one that is lost. The answers are remembered, because the health asks again
 * with every report.
 */
import { LRUCache } from 'lru-cache';
import { Mutex } from '../../../base/async/mutex.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { OperatingError } from '../../../base/errors.js';
import type { Pool } from '../disks/pool.js';
import { READABILITY_VERDICTS_MAX } from '../limits.js';
import type { Decoder } from './decoder.js';
import type { Reader } from './reader.js';

interface Verdict {
  /** The places of the shards that were online. */
  readonly places: string;
  readonly isReadable: Promise<boolean>;
  /** True once the answer is known to be yes. */
  wasRead: boolean;
}

export class Readability {
  /** Made with the first verdict, because it takes all of its memory at once. */
  #verdicts: LRUCache<BlobId, Verdict> | undefined;
  /** One blob is in memory at a time. Each caller waits for its answer before it asks about another blob. */
  readonly #mutex = new Mutex();

  constructor(
    private readonly pool: Pool,
    private readonly reader: Reader,
    private readonly decoder: Decoder,
  ) {
    reader.onUnreadable = (blob) => {
      if (this.#verdicts?.peek(blob)?.wasRead === true) this.#verdicts.delete(blob);
    };
  }

  /** See `Storage.isReadable`. */
  async isReadable(location: Location, fresh: boolean): Promise<boolean> {
    const online = location.shards.filter(({ disk }) => this.pool.options.diskSet.disk(disk) !== undefined);
    if (location.inconsistent === true || online.length < location.k) return false;
    const places = online.map(({ disk, segment, offset }) => `${disk} ${segment} ${offset}`).join();
    this.#verdicts ??= new LRUCache({ max: READABILITY_VERDICTS_MAX });
    const known = this.#verdicts.get(location.blob);
    if (!fresh && known?.places === places) return known.isReadable;
    const isReadable = this.pool.pins.with(location.blob, () => this.#mutex.enqueue(() => this.#read(location)));
    const verdict: Verdict = { places, isReadable, wasRead: false };
    this.#verdicts.set(location.blob, verdict);
    verdict.wasRead = await isReadable;
    return verdict.wasRead;
  }

  async #read(location: Location): Promise<boolean> {
    try {
      await this.reader.content(location, [], 'quiet');
    } catch (thrown) {
      if (!(thrown instanceof OperatingError)) throw thrown;
      return false;
    }
    const altered = await this.decoder.alteredShards(location);
    return altered !== undefined;
  }
}
