/** Tests the digests, on the event loop and in threads. */
import t from 'tap';
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { Hasher } from '../../../../src/frontend/s3/hashing/hasher.js';
import { HASH_THREAD_IDLE_MS } from '../../../../src/frontend/s3/protocol/limits.js';
import { ManualClock } from '../../../disk/manual-clock.js';
import { inPieces, until } from '../server-rig.js';

const random = seededRandom(1);
const threads = (): number => process.getActiveResourcesInfo().filter((kind) => kind === 'MessagePort').length;

t.test('the standard check values, with streams interleaved', async (t) => {
  const hasher = new Hasher(systemClock);
  t.teardown(() => hasher.close());
  const expected = { CRC32: 'cbf43926', CRC32C: 'e3069283', CRC64NVME: 'ae8b14860a799888', MD5: '25f9e794323b453885f5181f1b624d0b' };
  const plan = { algorithms: ['CRC32', 'CRC32C', 'CRC64NVME', 'MD5'], chunks: false } as const;
  const streams = await Promise.all([9, 9, ...Array<undefined>(8)].map((bytes) => hasher.open(plan, bytes)));
  for (const piece of ['1234', '', '56789']) for (const stream of streams) await stream.update(Buffer.from(piece));
  for (const stream of streams) t.strictSame(await stream.finish(), expected);
});

t.test('many streams share the threads, which end when they are idle', async (t) => {
  const clock = new ManualClock();
  const hasher = new Hasher(clock);
  t.teardown(() => hasher.close());
  const before = threads();
  const data = Buffer.from(random.bytes(5_000_000));
  const stalled = await hasher.open({ algorithms: ['MD5'], chunks: false }, undefined);
  await stalled.update(data.subarray(0, 1000));
  const check = async (start: number): Promise<void> => {
    const content = data.subarray(start);
    const source = inPieces(random, content, 3000 << start);
    async function* pieces(): AsyncGenerator<Buffer> {
      for (let piece; (piece = await source.next());) yield piece;
    }
    t.strictSame(await hasher.digest(pieces(), 'SHA1'), {
      bytes: content.length,
      md5: createHash('md5').update(content).digest('hex'),
      checksum: { algorithm: 'SHA1', value: createHash('sha1').update(content).digest('base64') },
    });
  };
  await Promise.all(Array.from({ length: 12 }, (_, start) => check(start)));
  t.ok(threads() > before && threads() <= before + 4);
  stalled.close();
  await clock.advance(HASH_THREAD_IDLE_MS);
  await until(() => threads() === before);
  await check(5);
});

t.test('a failed thread fails only its streams', async (t) => {
  const hasher = new Hasher(systemClock, new URL('data:text/javascript,throw new TypeError("broken")'));
  t.teardown(() => hasher.close());
  for (const bytes of [1, 5_000_000])
    await t.rejects(hasher.digest(Readable.from([Buffer.alloc(bytes)]), undefined), {
      s3Code: 'InternalError',
      cause: { message: /broken/ },
    });
});
