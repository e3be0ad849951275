/**
 * Writes and reads the shards of blobs for pools that other processes own. It decides nothing about a store or a
 * record. Whatever it cannot do is left to the owner, which then finds the fault for itself.
 */
import type { Buffer } from 'node:buffer';
import { LRUCache } from 'lru-cache';
import { must } from '../../../base/assert.js';
import type { Clock, Random } from '../../../base/async/clock.js';
import type { SegmentId } from '../../../base/data/ids.js';
import { allSettled, asOperatingError, refuse, type ErrnoName } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import { NativeStripeIo } from '../../disk/device/native-stripe.js';
import type { Hedging, ShardRecord, StripeStoreObserver } from '../../disk/device/stripe.js';
import { MixedStripeIo } from '../../disk/object/mixed-stripe.js';
import type { ObjectClient } from '../../disk/object/object-client.js';
import { ObjectDirectory } from '../../disk/object/object-directory.js';
import { ObjectDisk } from '../../disk/object/object-disk.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import type { BlobPlaces, BlobRecipe, BlobSender, BlobSource, EncodedFields } from '../api/direct.js';
import { threadedCodec } from '../codec/chunk-codec.js';
import { Encoder } from '../codec/encoder.js';
import { EncodedBlobLayout, NO_BYTES } from '../codec/layout.js';
import { StoredBuffers } from '../codec/stored-buffers.js';
import { shardLocation } from '../disks/pool.js';
import { stripeGeometry, bytesPerRecord, recordSeeds, shardRecord } from '../format/record.js';
import { encodeSegmentHeader, SEGMENT_HEADER_BYTES, segmentPath } from '../format/segment-format.js';
import { ENCODING_OVERHEAD_BYTES_MAX, STORE_TIMEOUT_FACTOR, STORE_TIMEOUT_MS_MIN } from '../limits.js';
import { ignoreInCleanup, ignoreOptionalStep } from '../../../base/expected-errors.js';

/**
 * A transfer worker leaves a store to the leaders for this long after a failure. Finding that it is still silent takes
 * 9 s.
 */
export const DIRECT_AVOID_MS = 30_000;
/** The most stores to which a transfer worker keeps a client. Each partition has its own addresses. */
const DIRECT_STORES_MAX = 2048;

export interface DirectStoresOptions {
  readonly connect: (address: string, timeoutMs: number) => Promise<ObjectClient>;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

/** The errors of a read that concern the way to a store, and not the record. */
const UNREACHABLE: ReadonlySet<ErrnoName> = new Set(['ETIME', 'ETIMEDOUT', 'ENOTCONN', 'EACCES', 'ENXIO']);

export class DirectStores {
  readonly #disks = new LRUCache<string, Promise<ObjectDisk>>({
    max: DIRECT_STORES_MAX,
    dispose: (disk) => void disk.then((opened) => opened.close()).catch(ignoreInCleanup),
  });
  /** By address: the time until which the store is not used, and the last segment whose header was found there. */
  readonly #avoidedMs = new LRUCache<string, number>({ max: DIRECT_STORES_MAX });
  readonly #confirmed = new LRUCache<string, SegmentId>({ max: DIRECT_STORES_MAX });
  readonly #stripeIo: MixedStripeIo;
  readonly #buffers: StoredBuffers;

  constructor(private readonly options: DirectStoresOptions) {
    this.#stripeIo = new MixedStripeIo(new NativeStripeIo(), options.clock);
    this.#buffers = new StoredBuffers(options.clock);
  }

  /**
   * Lets the owner store `content`. The sender is valid during `use`, and `content` is in use until the result has
   * settled.
   * @param isAbandoned returns true once no answer can reach the owner any more
   */
  send<T>(content: Uint8Array, isAbandoned: () => boolean, use: (sender: BlobSender) => Promise<T>): Promise<T> {
    const pool = this.#buffers.poolFor(content.length + ENCODING_OVERHEAD_BYTES_MAX);
    let [data, work]: [Uint8Array, Buffer?] = [content];
    let running: Promise<unknown> = Promise.resolve();
    const encode = async ({ blob, secret, ...profile }: BlobRecipe): Promise<EncodedFields> => {
      const keys = secret && { derive: () => secret.key };
      const encoder = new Encoder({
        codec: threadedCodec,
        buffers: this.#buffers,
        keys,
        random: this.options.random,
        mayCompress: undefined,
      });
      work ??= pool.take();
      const encoded = await encoder.encode(blob, content, profile, work, secret?.salt);
      ({ data } = encoded);
      return encoded.fields;
    };
    return use({
      encode: (recipe) => (running = encode(recipe)),
      write: (places) => (running = this.#write(places, data, isAbandoned)),
    }).finally(async () => {
      await allSettled([running]);
      if (work !== undefined) pool.give(work);
    });
  }

  /**
   * Fills `out` with verified content (I6). Resolves with false if the owner must read it, which includes every case of
   * damage.
   */
  async read(source: BlobSource, offset: number, out: Uint8Array): Promise<boolean> {
    const { location, key = NO_BYTES } = source;
    try {
      if (location.codec === 0) return await this.#fetch(source, offset, out);
      const layout = new EncodedBlobLayout(location);
      const first = Math.floor(offset / layout.chunkBytes);
      const end = Math.ceil((offset + out.length) / layout.chunkBytes);
      const bytes = layout.offsetOf(end) - layout.offsetOf(first);
      return await this.#buffers.with(bytes, async (buffer) => {
        const stored = buffer.subarray(0, bytes);
        if (!(await this.#fetch(source, layout.offsetOf(first), stored))) return false;
        return (
          (await threadedCodec.decode(
            layout.chunks(first, end),
            key,
            stored,
            offset - first * layout.chunkBytes,
            out,
          )) ===
          end - first
        );
      });
    } catch (thrown) {
      asOperatingError(thrown);
      return false;
    }
  }

  close(): void {
    this.#disks.clear();
    this.#buffers.close();
  }

  async #fetch(source: BlobSource, offset: number, out: Uint8Array): Promise<boolean> {
    const { location } = source;
    const records = (
      await Promise.all(shardsOf(source).map((shard) => this.#record(source, shard).catch(ignoreOptionalStep)))
    ).filter((record) => record !== undefined);
    if (records.length < location.k) return false;
    const hedging: Hedging = (hedge) => this.options.clock.after(STORE_TIMEOUT_MS_MIN, hedge);
    const failures = await this.#stripeIo
      .fetch(stripeGeometry(location), records, offset, out, hedging)
      .catch(async (thrown: unknown) => {
        // The error does not say whether the records are gone or the stores are out of reach.
        await allSettled(records.map((record) => this.#probe(record)));
        throw thrown;
      });
    for (const { shard, error } of failures) {
      if (error.code === 'ETIME') {
        void this.#probe(
          must(
            records.find((record) => record.shard === shard),
            'it was asked for',
          ),
        );
      } else if (UNREACHABLE.has(error.code)) {
        this.#avoid(addressOf(source, shard), error.message);
      }
    }
    return failures.every(({ error }) => UNREACHABLE.has(error.code));
  }

  async #write(places: BlobPlaces, data: Uint8Array, isAbandoned: () => boolean): Promise<readonly number[]> {
    const { pool, location } = places;
    const records = await Promise.all(shardsOf(places).map((shard) => this.#record(places, shard)));
    const isConfirmed = ({ shard }: ShardRecord): boolean =>
      this.#confirmed.get(addressOf(places, shard)) === shardLocation(location, shard).segment;
    await Promise.all(
      records.filter((record) => !isConfirmed(record)).map((record) => this.#checkSegment(places, record)),
    );
    let digests: readonly number[] = [];
    const request = {
      seeds: recordSeeds(pool, location),
      computed: (computed: readonly number[]) => (digests = computed),
    };
    const failures = await this.#stripeIo.store(
      stripeGeometry(location),
      data,
      records,
      this.#watch(places),
      true,
      request,
    );
    if (failures.length === 0 && !isAbandoned()) return digests;
    for (const { shard, error } of failures) this.#avoid(addressOf(places, shard), error.message);
    // The owner will never learn that these records exist, so nothing can refer to them. Its own deletions may have
    // come too early (I10).
    const written = records.filter(({ shard }) => failures.every((failure) => failure.shard !== shard));
    await allSettled(written.map(({ file, offset }) => file.punch(offset, bytesPerRecord(location.bytes, location.k))));
    return refuse('EIO', failures[0]?.error.message ?? 'the upload has ended');
  }

  /**
   * Leaves the blob to the owner if a store is much slower than the others, because only the owner can choose another.
   */
  #watch(places: BlobPlaces): StripeStoreObserver {
    let ticks = 0;
    let othersTicks = 0;
    return (store) =>
      repeatEvery(this.options.clock, STORE_TIMEOUT_MS_MIN, () => {
        ticks++;
        if (store.late().length > places.location.m) othersTicks = ticks;
        else if (ticks >= STORE_TIMEOUT_FACTOR * (othersTicks + 1) - 1) store.giveUp(store.late());
      });
  }

  /**
   * Avoids the record's store if it fails a small request. One that is only busy, or lacks the record, stays in use.
   */
  async #probe({ file }: ShardRecord): Promise<void> {
    await file
      .read(0, SEGMENT_HEADER_BYTES)
      .catch((thrown: unknown) => this.#avoid(file.disk.directory, asOperatingError(thrown).message));
  }

  /** An address may lead elsewhere on this machine than on the owner's, and what is written there would be lost. */
  async #checkSegment(places: BlobPlaces, { shard, file }: ShardRecord): Promise<void> {
    const address = addressOf(places, shard);
    const { disk, segment } = shardLocation(places.location, shard);
    try {
      if (
        !(await file.read(0, SEGMENT_HEADER_BYTES)).equals(encodeSegmentHeader({ pool: places.pool, disk, segment }))
      ) {
        refuse('ESTALE', 'it lacks a segment that the leader has created');
      }
      this.#confirmed.set(address, segment);
    } catch (error) {
      this.#avoid(address, asOperatingError(error).message);
      throw error;
    }
  }

  async #record(places: BlobPlaces, shard: number): Promise<ShardRecord> {
    const { pool, location, timeoutMs } = places;
    const { connect, clock, random } = this.options;
    const address = addressOf(places, shard);
    if (this.#isAvoided(address)) refuse('EAGAIN', 'a store has failed a moment ago');
    const name = `${timeoutMs} ${address}`;
    // The host of a store that has failed may have another address now.
    const hasFailed = this.#avoidedMs.delete(address);
    if (hasFailed) this.#disks.delete(name);
    const open = async (): Promise<ObjectDisk> =>
      // Nothing probes this disk, so it needs no identity of its own.
      new ObjectDisk(new ObjectDirectory(address, await connect(address, timeoutMs), clock, random), pool, () =>
        Promise.resolve(pool),
      );
    const disk = this.#disks.get(name) ?? open();
    this.#disks.set(name, disk);
    try {
      const openDisk = await disk;
      const file = await openDisk.open(segmentPath(shardLocation(location, shard).segment), { write: true });
      return shardRecord(pool, location, shard, file);
    } catch (error) {
      this.#disks.delete(name);
      this.#avoid(address, asOperatingError(error).message);
      throw error;
    }
  }

  #isAvoided(address: string): boolean {
    return this.options.clock.monotonicMs() < (this.#avoidedMs.get(address) ?? -Infinity);
  }

  #avoid(address: string, reason: string): void {
    const { clock, log } = this.options;
    if (this.#isAvoided(address)) return;
    log('warn', `direct transfers avoid a store for ${DIRECT_AVOID_MS / 1000} s: ${reason}`, { store: address });
    this.#avoidedMs.set(address, clock.monotonicMs() + DIRECT_AVOID_MS);
    this.#confirmed.delete(address);
  }
}

const shardsOf = ({ stores }: BlobPlaces): number[] =>
  stores.flatMap((address, shard) => (address === undefined ? [] : [shard]));
const addressOf = ({ stores }: BlobPlaces, shard: number): string => must(stores[shard], 'the shard has a store');
