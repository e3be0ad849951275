/** Messages arrive whole however the stream is cut, and in the format of other builds. */
import t from 'tap';
import { randomBytes } from 'node:crypto';
import { PassThrough } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { MessageStream } from '../../../../src/base/async/message-stream.js';
import { Messages } from '../../../../src/frontend/s3/workers/messages.js';

const payloads = [0, 1, 1000, 0, 70].map((bytes) => randomBytes(bytes));

async function received(bytes: Buffer, step: number): Promise<Buffer[]> {
  const stream = new PassThrough();
  const found: Buffer[] = [];
  const listening = new Messages(stream).listen((payload) => found.push(payload));
  for (let at = 0; at < bytes.length; at += step) stream.write(bytes.subarray(at, at + step));
  stream.end();
  await listening;
  return found;
}

const own = new PassThrough();
const older = new PassThrough();
for (const payload of payloads) {
  new Messages(own).send(payload);
  await new MessageStream(older, Infinity).write({ call: 0, payload });
}
const sent = await buffer(own.end());
t.same(sent, await buffer(older.end()));
for (const step of [1, 7, 500, sent.length]) t.same(await received(sent, step), payloads);
t.same(await received(Buffer.concat([Buffer.from('nonsense\n'), sent]), 5), []);
