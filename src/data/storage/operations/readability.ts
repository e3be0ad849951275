/**
 * Finds out whether a blob, or a range of it, can still be read. The index records whole shards as bad, so only a read
 * tells a blob that is damaged in different frames from one that is lost.
 *
 * The health asks again with every report, so the answers are remembered until a shard moves or its disk leaves or
 * returns. Damage may grow, so a success is remembered only for READABLE_MS, and not past a read that has failed.
 */
import { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { Mutex } from '../../../base/async/mutex.js';
import type { BlobId } from '../../../base/data/ids.js';
import type { Location } from '../../../base/data/location.js';
import { OperatingError } from '../../../base/errors.js';
import type { ByteRange } from '../api/storage.js';
import { EncodedBlobLayout, Undecodable } from '../codec/layout.js';
import { shardLocation, type StorageState } from '../disks/pool.js';
import { stripeGeometry } from '../format/record.js';
import type { Decoder } from './decoder.js';
import type { ShardReader } from './reader.js';

/**
 * The badly damaged blobs of which storage remembers whether they can be read. One that it has forgotten is read again.
 */
const READABILITY_VERDICTS_MAX = 16_384;
/** The ranges of one such blob that are remembered. A pack of typical small files has this many. */
const READABILITY_RANGES_MAX = 256;
/** How long a badly damaged blob counts as readable after a read. Its disks may be failing. */
export const READABLE_MS = 600_000;

/** What is known of one blob. */
interface Verdicts {
  /** The places of the shards that were online. */
  readonly places: string;
  /** By the name of a range. */
  readonly answers: Map<string, Promise<boolean>>;
  /** The ranges that were read, and when the first of them was. */
  readable: { readonly names: string[]; readonly sinceMs: number } | undefined;
}

export class Readability {
  /** Made with the first verdict, because it takes all of its memory at once. */
  #verdicts: LRUCache<BlobId, Verdicts> | undefined;
  /** One blob is in memory at a time. Each caller waits for its answer before it asks about another blob. */
  readonly #mutex = new Mutex();
  #doubtedMs = -Infinity;

  constructor(
    private readonly pool: StorageState,
    private readonly reader: ShardReader,
    private readonly decoder: Decoder,
  ) {
    reader.onUnreadable = (blob) => forgetReadable(this.#verdicts?.peek(blob));
  }

  /** See `Storage.doubtReadability`. */
  doubt(): void {
    this.#doubtedMs = this.pool.options.clock.monotonicMs();
  }

  /** See `Storage.isReadable`. */
  async isReadable(location: Location, fresh: boolean): Promise<boolean> {
    if (location.inconsistent === true || this.#onlinePlaces(location).length < location.k) return false;
    if (fresh) this.#verdicts?.delete(location.blob);
    return this.#remembered(location, 'all', async () => {
      await this.reader.examine(location, 0, Buffer.allocUnsafe(location.bytes));
      return (await this.decoder.alteredShards(location)) !== undefined;
    });
  }

  /** See `Storage.isRangeReadable`. */
  async isRangeReadable(location: Location, range: ByteRange, bad: readonly number[]): Promise<boolean> {
    const stored = storedRange(location, range);
    if (location.inconsistent === true || stored === undefined) return false;
    const holders = dataShardsIn(location, stored);
    const areOnline = holders.every((shard) => this.pool.options.diskSet.disk(shardLocation(location, shard).disk));
    if (areOnline && !holders.some((shard) => bad.includes(shard))) return true;
    if (!areOnline && this.#onlinePlaces(location).length < location.k) return false;
    if (await this.isReadable(location, false)) return true;
    const { start, end } = stored;
    return this.#remembered(location, `${start} ${end}`, async () => {
      await this.reader.examine(location, start, Buffer.allocUnsafe(end - start));
      return true;
    });
  }

  #onlinePlaces({ shards }: Location): string[] {
    const online = shards.filter(({ disk }) => this.pool.options.diskSet.disk(disk) !== undefined);
    return online.map(({ disk, segment, offset }) => `${disk} ${segment} ${offset}`);
  }

  async #remembered(location: Location, name: string, read: () => Promise<boolean>): Promise<boolean> {
    const verdicts = this.#verdictsOf(location);
    const known = verdicts.answers.get(name);
    if (known !== undefined) return known;

    const sinceMs = this.pool.options.clock.monotonicMs();
    const answer = this.pool.pins.with(location.blob, () => this.#mutex.enqueue(read)).catch(unreadable);
    if (verdicts.answers.size >= READABILITY_RANGES_MAX) return answer;
    verdicts.answers.set(name, answer);
    if (!(await answer)) return false;
    verdicts.readable ??= { names: [], sinceMs };
    verdicts.readable.names.push(name);
    return true;
  }

  #verdictsOf(location: Location): Verdicts {
    const places = this.#onlinePlaces(location).join();
    this.#verdicts ??= new LRUCache({ max: READABILITY_VERDICTS_MAX });
    let verdicts = this.#verdicts.get(location.blob);
    if (verdicts?.places !== places) {
      verdicts = { places, answers: new Map(), readable: undefined };
      this.#verdicts.set(location.blob, verdicts);
    }
    const expiredMs = Math.max(this.#doubtedMs, this.pool.options.clock.monotonicMs() - READABLE_MS);
    if ((verdicts.readable?.sinceMs ?? Infinity) < expiredMs) forgetReadable(verdicts);
    return verdicts;
  }
}

function forgetReadable(verdicts: Verdicts | undefined): void {
  if (verdicts?.readable === undefined) return;
  for (const name of verdicts.readable.names) verdicts.answers.delete(name);
  verdicts.readable = undefined;
}

function unreadable(thrown: unknown): false {
  if (!(thrown instanceof OperatingError)) throw thrown;
  return false;
}

/** Returns the stored bytes that a read of this content needs, or undefined if the encoding is not valid. */
function storedRange(location: Location, { start, end }: ByteRange): ByteRange | undefined {
  if (location.codec === 0) return end <= location.bytes ? { start, end } : undefined;
  try {
    const layout = new EncodedBlobLayout(location);
    const firstChunk = Math.floor(start / layout.chunkBytes);
    const endChunk = Math.ceil(end / layout.chunkBytes);
    const isValid = endChunk <= layout.count && layout.storedBytes === location.bytes;
    return isValid ? { start: layout.offsetOf(firstChunk), end: layout.offsetOf(endChunk) } : undefined;
  } catch (thrown) {
    if (thrown instanceof Undecodable) return undefined;
    throw thrown;
  }
}

function dataShardsIn(location: Location, { start, end }: ByteRange): number[] {
  const { shardBytes } = stripeGeometry(location);
  const shards: number[] = [];
  for (let shard = Math.floor(start / shardBytes); shard * shardBytes < end; shard++) shards.push(shard);
  return shards;
}
