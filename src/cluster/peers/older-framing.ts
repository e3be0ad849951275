/**
 * Reads the framing with which release 0.5.0 begins a connection between peers: the length of the message, for a mount
 * the number of its call (4 bytes each, big endian), and the payload. That release reads both forms, and changes to
 * those of `MessageStream` with the first answer.
 */
import { Buffer } from 'node:buffer';
import type { Duplex } from 'node:stream';
import { MessageStream, type Message } from '../../base/async/message-stream.js';

/** No permitted length begins with this byte. */
const OPENING_BRACE = 0x7b;

/** The server's end of a connection, which also reads the older framing. */
export class CompatibleStream extends MessageStream {
  constructor(
    stream: Duplex,
    lengthMax: number,
    private readonly headerBytes: 4 | 8,
  ) {
    super(stream, lengthMax);
  }

  override async read(): Promise<Message> {
    if ((await this.peek())[0] === OPENING_BRACE) return super.read();
    const header = Buffer.concat([await this.readBytes(this.headerBytes)], 8);
    const payload = await this.readBytes(header.readUInt32BE());
    return { call: header.readUInt32BE(4), payload };
  }
}
