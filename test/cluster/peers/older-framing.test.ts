/** Tests that a connection works with an end that has only the older framing, and that two current ends leave it. */
import { Duplex, PassThrough } from 'node:stream';
import { deserialize, serialize } from 'node:v8';
import t from 'tap';
import { MessageStream } from '../../../src/base/async/message-stream.js';
import { CompatibleStream } from '../../../src/cluster/peers/older-framing.js';

/** One end of a connection, whose other end is the test. */
function end(headerBytes: 4 | 8): {
  messages: CompatibleStream;
  input: PassThrough;
  sent: (call: number) => Promise<Buffer>;
} {
  const input = new PassThrough();
  const output = new PassThrough();
  const messages = new CompatibleStream(Duplex.from({ readable: input, writable: output }), 1000, headerBytes);
  const sent = (call: number): Promise<Buffer> =>
    messages.write({ call, payload: serialize({ ok: call }) }).then(() => output.read() as Buffer);
  return { messages, input, sent };
}

for (const headerBytes of [4, 8] as const) {
  void t.test(
    `an older process with a header of ${headerBytes} bytes is understood, and understands every message`,
    async (t) => {
      const { messages, input, sent } = end(headerBytes);
      for (const value of [
        { name: 'accounts' },
        ['write', [Buffer.from([0xff])]],
        Array.from({ length: 255 }, () => 1),
      ]) {
        const bytes = await sent(7);
        t.equal(bytes.readUInt32BE(), bytes.length - headerBytes);
        if (headerBytes === 8) t.equal(bytes.readUInt32BE(4), 7);
        t.strictSame(deserialize(bytes.subarray(headerBytes)), { ok: 7 });
        const body = serialize(value);
        input.write(
          Buffer.concat([
            Buffer.from([0, 0, body.length >> 8, body.length & 255, 0, 0, 0, 9].slice(0, headerBytes)),
            body,
          ]),
        );
        t.strictSame(await messages.read(), { call: headerBytes === 8 ? 9 : 0, payload: body });
      }
      t.equal((await sent(7))[0], 0, 'it still gets no line');
    },
  );

  void t.test(`two current processes use a header of ${headerBytes} bytes only for the first message`, async (t) => {
    const a = end(headerBytes);
    const b = end(headerBytes);
    b.input.write(await a.sent(1));
    t.strictSame(deserialize((await b.messages.read()).payload), { ok: 1 });
    a.input.write(await b.sent(2));
    t.equal((await a.messages.read()).call, 2);
    for (const { sent } of [a, b]) {
      t.equal((await new MessageStream(new PassThrough().end(await sent(3)), 1000).read()).call, 3);
    }
  });
}
