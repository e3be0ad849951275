/** Tests the framing of messages, its bounds and its back-pressure. */
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { MessageStream } from '../../../src/base/async/message-stream.js';

/** Returns a stream that delivers `content` in pieces of this size, and then ends. */
function arriving(content: string, pieceBytes: number): PassThrough {
  const stream = new PassThrough();
  const bytes = Buffer.from(content);
  void (async () => {
    for (let at = 0; at < bytes.length; at += pieceBytes) {
      await setImmediate(stream.write(bytes.subarray(at, at + pieceBytes)));
    }
    stream.end();
  })();
  return stream;
}

void t.test('messages arrive intact, however the stream divides them', async (t) => {
  for (const pieceBytes of [1, 2, 7, 1000]) {
    const messages = new MessageStream(
      arriving('"é€"\n{"call":7,"bytes":3}\na\nb{"call":8,"bytes":0}\n\n', pieceBytes),
      20,
    );
    t.equal(await messages.readLine(), '"é€"');
    t.strictSame(await messages.read(), { call: 7, payload: Buffer.from('a\nb') });
    t.strictSame(await messages.read(), { call: 8, payload: Buffer.alloc(0) });
    t.equal(await messages.readLine(), '');
    await t.rejects(messages.readLine(), { code: 'ECONNRESET' });
  }
});

void t.test('a message is written as a line of JSON and its payload', async (t) => {
  const stream = new PassThrough();
  const messages = new MessageStream(stream, 100);
  await messages.writeLine({ verb: 'a\nb' });
  await messages.write({ call: 7, payload: Buffer.from('abc') });
  stream.end();
  await messages.writeLine({ verb: 'late' });
  t.equal(await text(stream), '{"verb":"a\\nb"}\n{"call":7,"bytes":3}\nabc');
});

void t.test('a message that is too long, malformed or incomplete is refused', async (t) => {
  const cases = [
    ['x'.repeat(31), 'EMSGSIZE'],
    [`${'x'.repeat(31)}\n`, 'EMSGSIZE'],
    ['{"call":1,"bytes":31}\n', 'EMSGSIZE'],
    ['{"call":1,"bytes":-1}\n', 'EPROTO'],
    ['GET / HTTP/1.1\n', 'EPROTO'],
    ['{"call":1,"bytes":3}\nab', 'ECONNRESET'],
  ] as const;
  for (const [content, code] of cases) {
    await t.rejects(new MessageStream(arriving(content, 16), 30).read(), { code }, content);
  }
});

void t.test('the bytes after a first line stay in the stream', async (t) => {
  const stream = new PassThrough().end('ok\nthe rest\n');
  t.equal(await MessageStream.firstLine(stream, 2), 'ok');
  t.equal(await text(stream), 'the rest\n');
});

void t.test('a slow reader holds the writer back', async (t) => {
  const stream = new PassThrough({ highWaterMark: 1000 });
  const reader = new MessageStream(stream, 100);
  const writer = new MessageStream(stream, 100);
  let written = 0;
  const writing = (async () => {
    for (; written < 10_000 && !stream.destroyed; written++) await writer.writeLine({ text: 'x'.repeat(88) });
  })();
  for (let read = 0; read < 200; read++) await setImmediate(await reader.readLine());
  t.ok(written < 250, `${written} lines were written while 200 were read`);
  stream.resume().on('data', () => stream.destroy());
  await writing;
});
