/** Provides a front end without a kernel, and builds requests for it. */
import { FuseFrontEnd, type FrontEndOptions } from '../../../src/frontend/fuse/front-end.js';
import { FUSE_MINOR_MAX, InitFlag, Opcode } from '../../../src/frontend/fuse/wire/protocol.js';
import { FakeChannel, settled } from './fake-channel.js';
import { standingClock } from './session.js';

let unique = 100;

export function message(opcode: number, ino: number, body: Buffer = Buffer.alloc(0)): Buffer {
  const header = Buffer.alloc(40);
  header.writeUInt32LE(40 + body.length, 0);
  header.writeUInt32LE(opcode, 4);
  unique += 2;
  header.writeUInt32LE(unique, 8);
  header.writeUInt32LE(ino, 16);
  return Buffer.concat([header, body]);
}

export function words(...values: number[]): Buffer {
  return Buffer.from(Uint32Array.from(values).buffer);
}

export const name = (text: string): Buffer => Buffer.from(`${text}\0`, 'latin1');

/** The INIT of a kernel that offers the write-back cache. */
export function init(minor = FUSE_MINOR_MAX): Buffer {
  return message(Opcode.INIT, 0, Buffer.concat([words(7, minor, 0, 1 << InitFlag.WRITEBACK_CACHE), Buffer.alloc(48)]));
}

export interface Bench {
  readonly channel: FakeChannel;
  readonly frontEnd: FuseFrontEnd;
  readonly invalidated: number[];
  readonly logs: string[];
  readonly send: (...messages: Buffer[]) => Promise<Buffer[]>;
}

export function bench(namespace: FrontEndOptions['namespace'], more: Partial<FrontEndOptions> = {}): Bench {
  const channel = new FakeChannel();
  const invalidated: number[] = [];
  const logs: string[] = [];
  const frontEnd = new FuseFrontEnd({
    namespace,
    channel,
    validity: { entrySeconds: 60, attributeSeconds: 60 },
    clock: standingClock,
    log: (level, text) => logs.push(`${level} ${text}`),
    invalidate: (ino) => invalidated.push(ino),
    ...more,
  });
  frontEnd.ready.catch(() => undefined);
  return {
    channel,
    frontEnd,
    invalidated,
    logs,
    async send(...messages) {
      const before = channel.replies.length;
      frontEnd.deliver(channel.put(messages));
      channel.memory.fill(0xee); // the batch's memory is not theirs any more
      await settled();
      return channel.replies.slice(before);
    },
  };
}

export const errno = (reply: Buffer | undefined): number => -(reply?.readInt32LE(4) ?? 1);
