/**
 * One upload or download in a transfer worker. It moves the body between the router and the stores, as the leader
 * directs.
 */
import type { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { must } from '../../../base/assert.js';
import type { Clock, Random } from '../../../base/async/clock.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import { freePiece } from '../../../base/data/chunk-queue.js';
import { SocketReader } from '../../../base/data/socket-reader.js';
import { allSettled, refuse } from '../../../base/errors.js';
import { KiB, MiB } from '../../../base/limits.js';
import type { DraftBuffers } from '../../../engine/objects/draft-buffers.js';
import type { BlobSender, DirectSpan } from '../../../data/storage/api/direct.js';
import type { DirectStores } from '../../../data/storage/direct/direct-stores.js';
import type { Digests } from '../api/exchange.js';
import { ChunkSignatures } from '../auth/signature-v4.js';
import { VerifiedBody, type BodyResources, type BodySource } from '../body/verified-body.js';
import { decrypt, Encrypter } from '../encryption/content.js';
import { CustomerKey, type KeySource } from '../encryption/customer-key.js';
import type { WorkerChannel } from '../remote/channel.js';
import { channelOver, type DownloadJob, type LeaderCalls, type TransferCalls, type UploadJob } from './protocol.js';
import { ignoreDisconnect, ignoreReportedElsewhere } from '../../../base/expected-errors.js';

/** The end of an upload goes to the leader if it is shorter than this, because the index may keep it inline. */
const SENT_BLOB_BYTES_MIN = 128 * KiB;
/**
 * A body that has to pass through the leader does so in pieces of this size, which is what it adds to the leader's
 * memory.
 */
const RELAYED_BYTES = 1 * MiB;
/**
 * A transfer that has sent nothing in an interval of this length reports its progress, which also shows that its worker
 * is alive.
 */
const PROGRESS_MS = 1000;

/** What all transfers of a worker share. */
export interface TransferResources extends BodyResources {
  readonly clock: Clock;
  readonly random: Random;
  readonly stores: DirectStores;
  readonly buffers: DraftBuffers;
}

interface Piece {
  readonly buffer: Buffer;
  filled?: Promise<Uint8Array>;
}

export class DirectTransfer {
  readonly #leader: WorkerChannel<LeaderCalls>;
  /** The sender of the blob's content. It is set while the leader stores a blob. */
  #sender: BlobSender | undefined;
  /** True once the rest of an upload has to pass through the leader. */
  #isRelayed = false;
  #bytes = 0;
  #directBytes = 0;

  /**
   * @param control leads to the leader, and ends the transfer when it closes
   * @param skipBytes what the client of a download has received from an earlier leader
   */
  constructor(
    private readonly resources: TransferResources,
    private readonly control: Socket,
    private readonly body: Socket,
    private readonly skipBytes: number,
  ) {
    this.#leader = channelOver(control, resources.clock);
  }

  serve(): void {
    const sender = (): BlobSender =>
      this.#sender ?? refuse('EPROTO', 'the leader has asked for a blob that was not offered');
    this.control.on('close', () => this.body.destroy());
    this.#leader.serve<TransferCalls>({
      upload: (job) => this.#run(() => this.#upload(job)),
      download: (job) => this.#run(() => this.#download(job)),
      encode: (recipe) => sender().encode(recipe),
      write: (places) => sender().write(places),
    });
  }

  async #run<T>(work: () => Promise<T>): Promise<T> {
    const { clock, buffers } = this.resources;
    buffers.join();
    // A message wakes two of the leader's processes, so the progress travels with the other calls and with the final
    // answer.
    let hasSent = false;
    this.#leader.beforeSending = () => {
      hasSent = true;
      this.#leader.notify('progress', this.#bytes, this.#directBytes);
    };
    const stop = repeatEvery(clock, PROGRESS_MS, () => {
      if (!hasSent) this.#leader.call('progress', this.#bytes, this.#directBytes).catch(ignoreDisconnect);
      hasSent = false;
    });
    try {
      return await work();
    } finally {
      stop();
      buffers.leave();
    }
  }

  #keyOf({ clientKey, check }: KeySource): CustomerKey {
    return must(CustomerKey.open(clientKey, check, this.resources.random), 'a sealed transfer has a customer key');
  }

  /** The router leaves the body with the client until it gets a byte. */
  #source(): BodySource {
    let reader: SocketReader | undefined;
    return {
      next: async () => {
        if (reader === undefined) this.body.write('\n');
        reader ??= new SocketReader(this.body);
        const piece = await reader.read();
        if (piece === undefined && !this.body.readableEnded) refuse('ECONNRESET', 'the router has ended the upload');
        this.#bytes += piece?.length ?? 0;
        return piece;
      },
      free: freePiece,
    };
  }

  async #upload({ headers, signing, algorithm, key, part, storedBytes }: UploadJob): Promise<Digests> {
    const { buffers } = this.resources;
    const next: { buffer?: Buffer | undefined; filled: number } = { filled: 0 };
    let leftBytes = storedBytes;
    let storing = Promise.resolve();
    const flush = async (): Promise<void> => {
      await storing;
      const { buffer, filled } = next;
      if (buffer === undefined) return;
      next.buffer = undefined;
      next.filled = 0;
      storing = this.#store(buffer.subarray(0, filled)).finally(() => buffers.give(buffer));
      storing.catch(ignoreReportedElsewhere);
    };
    const write = async (data: Uint8Array): Promise<void> => {
      for (let at = 0; at < data.length;) {
        next.buffer ??= buffers.take(leftBytes);
        const buffer = next.buffer;
        const piece = data.subarray(at, at + buffer.length - next.filled);
        buffer.set(piece, next.filled);
        at = at + piece.length;
        next.filled = next.filled + piece.length;
        leftBytes = leftBytes - piece.length;
        if (next.filled < buffer.length) continue;
        await flush();
        if (!buffers.plenty) await storing;
      }
    };
    try {
      const encrypter = key && new Encrypter({ write }, this.#keyOf(key), part);
      const body = new VerifiedBody(
        this.resources,
        this.#source(),
        headers,
        signing && new ChunkSignatures(...signing),
      );
      const digests = await body.receive((data) => encrypter?.write(data) ?? write(data), algorithm);
      await encrypter?.end();
      await flush();
      await storing;
      return digests;
    } finally {
      await allSettled([storing]);
      if (next.buffer !== undefined) buffers.give(next.buffer);
    }
  }

  async #store(data: Uint8Array): Promise<void> {
    const offer = (sender: BlobSender): Promise<boolean> => {
      this.#sender = sender;
      return this.#leader.call('store', data.length).finally(() => (this.#sender = undefined));
    };
    this.#isRelayed ||=
      data.length < SENT_BLOB_BYTES_MIN ||
      !(await this.resources.stores.send(data, () => this.control.destroyed, offer));
    if (!this.#isRelayed) {
      this.#directBytes += data.length;
    } else {
      for (let at = 0; at < data.length; at += RELAYED_BYTES) {
        await this.#leader.call('append', data.subarray(at, at + RELAYED_BYTES));
      }
    }
  }

  async #download({ start, end, sealed }: DownloadJob): Promise<boolean> {
    const read = this.#read.bind(this);
    const from = start + this.skipBytes;
    const content = sealed ? decrypt({ info: sealed.info, read }, this.#keyOf(sealed.key), from, end) : read(from, end);
    for await (const data of content) {
      if (!(await new Promise<boolean>((resolve) => this.body.write(data, (error) => resolve(!error))))) return false;
      this.#bytes += data.length;
    }
    return true;
  }

  /** Works like `ObjectReader.read`. While the client takes one span, the next is fetched if there is enough memory. */
  async *#read(start: number, end: number): AsyncGenerator<Uint8Array, void, undefined> {
    const { buffers } = this.resources;
    const pieces: Piece[] = [];
    if (start < end) this.#leader.notify('begin', start, end);
    try {
      for (let at = start; at < end || pieces.length > 0;) {
        while (at < end && pieces.length < (buffers.plenty ? 2 : 1)) {
          const piece: Piece = { buffer: buffers.take(end - at) };
          pieces.push(piece);
          const span = await this.#leader.call('next', piece.buffer.length);
          piece.filled = this.#fetch(at, span, piece.buffer.subarray(0, span.bytes));
          piece.filled.catch(ignoreReportedElsewhere);
          at += span.bytes;
        }
        const data = await must(pieces[0]?.filled, 'a span is being fetched');
        for (let done = 0; done < data.length; done += RELAYED_BYTES) yield data.subarray(done, done + RELAYED_BYTES);
        const relayed = pieces.shift();
        buffers.give(must(relayed, 'the relayed buffer is still held').buffer);
      }
    } finally {
      for (const { buffer, filled } of pieces) {
        await filled?.catch(ignoreReportedElsewhere);
        buffers.give(buffer);
      }
    }
  }

  async #fetch(offset: number, { from }: DirectSpan, target: Uint8Array): Promise<Uint8Array> {
    if (from !== undefined && (await this.resources.stores.read(from.source, from.offset, target))) {
      this.#directBytes += target.length;
    } else {
      for (let at = 0; at < target.length; at += RELAYED_BYTES) {
        target.set(await this.#leader.call('read', offset + at, Math.min(RELAYED_BYTES, target.length - at)), at);
      }
    }
    return target;
  }
}
