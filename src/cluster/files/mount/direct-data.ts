/** Moves large ranges of files between a mount and the stores, past the leader. */
import type { Buffer } from 'node:buffer';
import { Semaphore } from '../../../base/async/semaphore.js';
import type { BufferPool } from '../../../base/data/buffers.js';
import { refuse } from '../../../base/errors.js';
import { ignoreOptionalStep } from '../../../base/expected-errors.js';
import { KiB } from '../../../base/limits.js';
import type { BlobSender } from '../../../data/storage/api/direct.js';
import type { DirectStores } from '../../../data/storage/direct/direct-stores.js';
import type { OpenHandle } from '../../../engine/namespace/api/namespace.js';
import type { LocatedBytes } from '../../../engine/namespace/files/remote-files.js';
import { DIRECT_WRITES_MAX } from '../limits.js';
import type { CallsToMount, Served } from '../protocol.js';
import type { LeaderLink } from './leader-link.js';

/** A shorter range passes through the leader, which needs fewer round trips. */
export const DIRECT_RANGE_BYTES_MIN = 512 * KiB;

/** The result of a read. */
export interface ReadBytes {
  readonly bytes: Buffer;
  /** Returns the memory, if it belongs to a pool. */
  readonly release?: () => void;
}

export class DirectData {
  /** The blobs that are being written, by their numbers. */
  readonly #senders = new Map<number, BlobSender>();
  /** The limit on unsaved data bounds the callers. */
  readonly #writes = new Semaphore(DIRECT_WRITES_MAX);
  #lastBlob = 0;

  /**
   * @param stores without them, all data passes through the leader
   * @param buffers has buffers for the largest read, because fresh memory costs more than the rest of one
   */
  constructor(
    private readonly stores: Pick<DirectStores, 'send' | 'read'> | undefined,
    private readonly buffers: BufferPool,
  ) {}

  readonly calls: Served<Pick<CallsToMount, 'encode' | 'write'>> = {
    encode: (blob, recipe) => this.#sender(blob).encode(recipe),
    write: (blob, places) => this.#sender(blob).write(places),
  };

  /** Returns what a batch carries for a range: the number of a blob that has the bytes, or else the bytes. */
  async stage(link: LeaderLink, handle: OpenHandle, data: Uint8Array): Promise<Uint8Array | number> {
    const { stores } = this;
    if (stores === undefined || data.length < DIRECT_RANGE_BYTES_MIN) return data;
    this.#lastBlob++;
    const blob = this.#lastBlob;
    const store = async (): Promise<boolean> => {
      const { channel } = await link.connection();
      const offer = async (sender: BlobSender): Promise<boolean> => {
        this.#senders.set(blob, sender);
        const answer = await channel.call('stage', [handle, blob, data.length]);
        this.#senders.delete(blob);
        return 'ok' in answer && answer.ok === true;
      };
      return stores.send(data, () => !channel.isOpen, offer);
    };
    const isStored = await this.#writes.run(store).catch(ignoreOptionalStep);
    return isStored === true ? blob : data;
  }

  /** Returns verified content (I6). */
  async read(link: LeaderLink, handle: OpenHandle, offset: number, bytes: number): Promise<ReadBytes> {
    if (this.stores !== undefined) {
      const { ok: located } = await link.ask('locate', [handle, offset, bytes]);
      const content = Array.isArray(located) ? await this.#fetch(located) : { bytes: located };
      if (content !== undefined) return content;
    }
    return { bytes: (await link.ask('read', [handle, offset, bytes])).ok };
  }

  /** Resolves with undefined if the leader must read the bytes, which also reports any damage. */
  async #fetch(located: readonly LocatedBytes[]): Promise<ReadBytes | undefined> {
    const buffer = this.buffers.take();
    const release = (): void => this.buffers.give(buffer);
    let at = 0;
    for (const { source, offset, bytes } of located) {
      const isRead = await this.stores?.read(source, offset, buffer.subarray(at, at + bytes));
      if (isRead !== true) {
        release();
        return undefined;
      }
      at += bytes;
    }
    return { bytes: buffer.subarray(0, at), release };
  }

  #sender(blob: number): BlobSender {
    return this.#senders.get(blob) ?? refuse('EPROTO', 'the leader has asked for a blob that was not offered');
  }
}
