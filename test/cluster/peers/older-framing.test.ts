/** Tests that a server understands a peer that begins with the older framing, and answers it with the current one. */
import { duplexPair } from 'node:stream';
import { serialize } from 'node:v8';
import t from 'tap';
import { MessageStream } from '../../../src/base/async/message-stream.js';
import { CompatibleStream } from '../../../src/cluster/peers/older-framing.js';

for (const headerBytes of [4, 8]) {
  t.test(`a header of ${headerBytes} bytes`, async (t) => {
    const [near, far] = duplexPair();
    const server = new CompatibleStream(near, 1000, headerBytes as 4 | 8);
    const peer = new MessageStream(far, 1000);
    const payload = serialize({ name: 'accounts' });

    const header = Buffer.from([0, 0, 0, payload.length, 0, 0, 0, 9]).subarray(0, headerBytes);
    far.write(Buffer.concat([header, payload]));
    t.strictSame(await server.read(), { call: headerBytes === 8 ? 9 : 0, payload });

    await server.write({ call: 9, payload });
    t.strictSame(await peer.read(), { call: 9, payload });
    await peer.write({ call: 10, payload });
    t.strictSame(await server.read(), { call: 10, payload });
  });
}
