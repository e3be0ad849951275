/**
 * The older framing of messages between peers. This file exists only so that a cluster can be upgraded one process at a
 * time from a release without `MessageStream`. There a message is its length, for a mount the number of its call (4
 * bytes each, big endian), and the payload. A connection begins in that form, and each end leaves it as soon as the
 * other has sent a line or KNOWS_LINES. Both forms are always read, so a later release can drop this file.
 */
import { Buffer } from 'node:buffer';
import type { Duplex } from 'node:stream';
import { MessageStream, type Message } from '../../base/async/message-stream.js';

/** V8 ignores this byte after a serialised object or array, whose own last byte is below 128. */
const KNOWS_LINES = 0xff;
/** No permitted length begins with this byte. */
const OPENING_BRACE = 0x7b;

export class CompatibleStream extends MessageStream {
  #peerKnowsLines = false;

  constructor(
    stream: Duplex,
    lengthMax: number,
    private readonly headerBytes: 4 | 8,
  ) {
    super(stream, lengthMax);
  }

  override async read(): Promise<Message> {
    if ((await this.peek())[0] === OPENING_BRACE) {
      this.#peerKnowsLines = true;
      return super.read();
    }
    const header = Buffer.concat([await this.readBytes(this.headerBytes)], 8);
    const payload = await this.readBytes(header.readUInt32BE());
    this.#peerKnowsLines ||= payload.at(-1) === KNOWS_LINES;
    return { call: header.readUInt32BE(4), payload };
  }

  override write({ call, payload }: Message): Promise<void> {
    if (this.#peerKnowsLines) return super.write({ call, payload });
    const header = Buffer.alloc(8);
    header.writeUInt32BE(payload.length + 1);
    header.writeUInt32BE(call, 4);
    return this.writeBytes(header.subarray(0, this.headerBytes), payload, Buffer.of(KNOWS_LINES));
  }
}
