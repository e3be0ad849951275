/** The blobs that a mount has written over one connection, until its batches have them (I10). */
import { refuse } from '../../../base/errors.js';
import { reviveError } from '../../../base/serialised-error.js';
import type { RemoteContent } from '../../../data/storage/api/direct.js';
import type { StoredBlob } from '../../../data/storage/api/storage.js';
import type { Ino, OpenHandle } from '../../../engine/namespace/api/namespace.js';
import type { RemoteFiles, WriteBatch } from '../../../engine/namespace/files/remote-files.js';
import type { CallChannel } from '../call-channel.js';
import { STAGED_BLOBS_MAX } from '../limits.js';
import type { CallsToMount, SentBatch } from '../protocol.js';

export class StagedBlobs {
  /** By the numbers that the mount has chosen. */
  readonly #blobs = new Map<number, { readonly stored: StoredBlob; readonly bytes: number }>();

  constructor(
    private readonly remoteFiles: RemoteFiles,
    private readonly channel: CallChannel,
  ) {}

  /** Resolves with false if the bytes must be sent instead. */
  async stage(file: [Ino, OpenHandle], number: number, bytes: number): Promise<boolean> {
    if (this.#blobs.size >= STAGED_BLOBS_MAX || this.#blobs.has(number)) return false;
    const content: RemoteContent = {
      length: bytes,
      encode: (recipe) => this.#ask('encode', number, recipe),
      write: (places) => this.#ask('write', number, places),
    };
    const stored = await this.remoteFiles.storeFrom(...file, content);
    if (stored !== undefined) this.#blobs.set(number, { stored, bytes });
    return stored !== undefined;
  }

  /** Returns a batch with its blobs. @throws OperatingError ECANCELED if one was staged on another connection */
  resolve(batch: SentBatch): WriteBatch {
    const ranges = batch.ranges.map(({ offset, content }) => {
      if (typeof content !== 'number') return { offset, bytes: content.length, content };
      const { stored, bytes } = this.#blobs.get(content) ?? refuse('ECANCELED', 'a blob of the batch is unknown');
      return { offset, bytes, content: stored };
    });
    return { ...batch, ranges };
  }

  /** Forgets blobs, by default all, and frees those that no file has. */
  async discard(numbers: readonly number[] = [...this.#blobs.keys()]): Promise<void> {
    for (const number of numbers) {
      const staged = this.#blobs.get(number);
      this.#blobs.delete(number);
      if (staged !== undefined) await this.remoteFiles.abandon(staged.stored);
    }
  }

  async #ask<Name extends 'encode' | 'write'>(
    name: Name,
    ...given: Parameters<CallsToMount[Name]>
  ): Promise<ReturnType<CallsToMount[Name]>> {
    const answer = await this.channel.call(name, given);
    if ('ok' in answer) return answer.ok as ReturnType<CallsToMount[Name]>;
    if ('code' in answer) throw reviveError(answer);
    return refuse('ECONNRESET', answer.again);
  }
}
