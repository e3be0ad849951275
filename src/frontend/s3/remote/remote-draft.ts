/**
 * Collects the content of an object or a part in a worker. It fills buffers in shared memory, and the owner stores each
 * as a blob without another copy. The last bytes go with the call that publishes the draft, which is the only call for
 * a small object.
 */
import type { Buffer } from 'node:buffer';
import { assert } from '../../../base/assert.js';
import { asOperatingError, type OperatingError } from '../../../base/errors.js';
import type { Draft, ObjectReader } from '../../../engine/namespace/api/object-store.js';
import type { RemoteContent } from '../../../data/storage/api/direct.js';
import type { OwnerLink } from './link.js';
import type { DraftContent, WorkerHandle, NewDraft } from './protocol.js';
import { RemoteReader } from './remote-reader.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

export class RemoteDraft implements Draft {
  size = 0;
  /** The last `#filled` bytes of the content. */
  #buffer: Buffer | undefined;
  #filled = 0;
  /** The full buffers that wait for more, so that a rotating disk can read them back without a seek. */
  readonly #run: Buffer[] = [];
  /** True once the draft takes its buffers from `OwnerLink.blobs`. */
  #isLarge = false;
  /** Ends when the owner has stored all earlier buffers. It never rejects. */
  #storing: Promise<void> = Promise.resolve();
  #failure: OperatingError | undefined;

  /** @param inOwner what the owner has, or needs to make the draft; undefined once it is published or closed */
  private constructor(
    private readonly link: OwnerLink,
    private readonly expectedBytes: number,
    private inOwner: WorkerHandle | NewDraft | undefined,
  ) {}

  /** A part exists in the owner from the start, so that its upload counts as being in use. */
  static async open(link: OwnerLink, wanted: NewDraft): Promise<RemoteDraft> {
    const [, , bytes = Infinity, , part] = wanted;
    if (bytes <= link.smallBytesMax && part === undefined) return new RemoteDraft(link, bytes, wanted);
    const handle = link.newHandle();
    await link.channel.call('draft', handle, wanted);
    return new RemoteDraft(link, bytes, handle);
  }

  async write(data: Uint8Array): Promise<void> {
    assert(this.size + data.length <= this.expectedBytes, 'a draft gets no more bytes than were announced');
    for (let at = 0; at < data.length;) {
      this.#buffer ??= this.#newBuffer();
      const buffer = this.#buffer;
      const bytes = Math.min(data.length - at, buffer.length - this.#filled);
      buffer.set(data.subarray(at, at + bytes), this.#filled);
      at += bytes;
      this.#filled += bytes;
      this.size += bytes;
      if (this.#isLarge && this.#filled === buffer.length) await this.#store(buffer);
    }
  }

  async appendFrom(content: RemoteContent): Promise<boolean> {
    assert(!this.#isLarge, 'written bytes do not precede those of another node');
    const { senders, channel } = this.link;
    const handle = this.#handle;
    senders.set(handle, content);
    const isStored = await channel.call('appendFrom', handle, content.length).finally(() => senders.delete(handle));
    if (isStored) this.size += content.length;
    return isStored;
  }

  async share(source: ObjectReader, start: number, end: number): Promise<void> {
    assert(
      source instanceof RemoteReader && source.handle !== undefined,
      'the reader is of this store, and was opened for sharing',
    );
    assert(this.#filled === 0, 'written bytes do not precede shared ones');
    if (this.#run.length > 0) await this.#storeRun();
    await this.#waitUntilStored();
    await this.link.channel.call('share', this.#handle, source.handle, start, end);
    this.size += end - start;
  }

  /** Has `send` pass the content to the owner, which closes its draft in any case. */
  async publish<T>(send: (content: DraftContent) => Promise<T>): Promise<T> {
    if (this.#run.length > 0) await this.#storeRun();
    await this.#waitUntilStored();
    const { inOwner } = this;
    assert(inOwner !== undefined, 'a draft is published once');
    this.inOwner = undefined;
    return send([inOwner, this.#buffer && this.link.placeOf(this.#buffer, this.#filled)]);
  }

  async close(): Promise<void> {
    await this.#storing;
    const { link, inOwner } = this;
    const buffer = this.#buffer;
    const isLarge = this.#isLarge;
    this.#buffer = undefined;
    this.#isLarge = false;
    this.inOwner = undefined;
    if (buffer !== undefined) (isLarge ? link.blobs : link.small).give(buffer);
    for (const full of this.#run.splice(0)) link.blobs.give(full);
    if (isLarge) link.blobs.leave();
    if (typeof inOwner === 'number') await link.channel.call('release', inOwner).catch(ignoreInCleanup);
  }

  get #handle(): WorkerHandle {
    assert(typeof this.inOwner === 'number', 'the owner has the draft');
    return this.inOwner;
  }

  #newBuffer(): Buffer {
    const { blobs, small, smallBytesMax } = this.link;
    if (this.expectedBytes <= smallBytesMax) return small.take();
    if (!this.#isLarge) blobs.join();
    this.#isLarge = true;
    return blobs.take(this.expectedBytes - this.size);
  }

  async #store(buffer: Buffer): Promise<void> {
    const { blobs, runBlobsMax } = this.link;
    this.#buffer = undefined;
    this.#filled = 0;
    this.#run.push(buffer);
    if (this.#run.length < runBlobsMax && this.size < this.expectedBytes && blobs.allowsRuns) return;
    await this.#storeRun();
    if (!blobs.plenty) await this.#waitUntilStored();
  }

  async #storeRun(): Promise<void> {
    const { link } = this;
    await this.#waitUntilStored();
    const run = this.#run.splice(0);
    const places = run.map((buffer) => link.placeOf(buffer, buffer.length));
    this.#storing = link.channel
      .call('append', this.#handle, places)
      .catch((error: unknown) => void (this.#failure = asOperatingError(error)))
      .finally(() => run.forEach((buffer) => link.blobs.give(buffer)));
  }

  async #waitUntilStored(): Promise<void> {
    await this.#storing;
    if (this.#failure !== undefined) throw this.#failure;
  }
}
