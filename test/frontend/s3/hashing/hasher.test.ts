/** Tests the digests, on the event loop and in threads. */
import t from 'tap';
import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { nativeIo } from '../../../../src/base/native/native-io.js';
import type { NativeMd5 } from '../../../../src/base/native/native-md5.js';
import { Hasher } from '../../../../src/frontend/s3/hashing/hasher.js';
import { HASH_RING_BYTES } from '../../../../src/frontend/s3/protocol/limits.js';
import { inPieces } from '../server-rig.js';

const random = seededRandom(1);
const MD5 = { algorithms: ['MD5'], chunks: false } as const;
const md5Of = (data: Uint8Array): string => createHash('md5').update(data).digest('hex');

function hasherWith(changes: Partial<NativeMd5>): Hasher {
  const hasher = new Hasher(systemClock, () => ({ ...nativeIo(), ...changes }));
  t.teardown(() => hasher.close());
  return hasher;
}

t.test('the standard check values, with streams interleaved', async (t) => {
  const hasher = hasherWith({});
  const expected = {
    CRC32: 'cbf43926',
    CRC32C: 'e3069283',
    CRC64NVME: 'ae8b14860a799888',
    MD5: '25f9e794323b453885f5181f1b624d0b',
  };
  const plan = { algorithms: ['CRC32', 'CRC32C', 'CRC64NVME', 'MD5'], chunks: false } as const;
  const streams = await Promise.all([9, 9, ...Array<undefined>(8)].map((bytes) => hasher.open(plan, bytes)));
  for (const piece of ['1234', '', '56789']) {
    for (const stream of streams) await stream.update(Buffer.from(piece));
  }
  for (const stream of streams) t.strictSame(await stream.finish(), expected);
});

t.test('many streams share the threads with a stalled one', async (t) => {
  const hasher = hasherWith({});
  const data = Buffer.from(random.bytes(5_000_000));
  const stalled = await hasher.open(MD5, undefined);
  await stalled.update(data.subarray(0, 1000));
  const check = async (start: number): Promise<void> => {
    const content = data.subarray(start);
    const source = inPieces(random, content, 3000 << start);
    async function* pieces(): AsyncGenerator<Buffer> {
      for (let piece = await source.next(); piece; piece = await source.next()) yield piece;
    }
    t.strictSame(await hasher.digest(pieces(), 'SHA1'), {
      bytes: content.length,
      md5: md5Of(content),
      checksum: { algorithm: 'SHA1', value: createHash('sha1').update(content).digest('base64') },
    });
  };
  await Promise.all(Array.from({ length: 12 }, (_, start) => check(start)));
  t.strictSame(await stalled.finish(), { MD5: md5Of(data.subarray(0, 1000)) });
  t.strictSame(await (await hasher.open(MD5, undefined)).finish(), { MD5: md5Of(new Uint8Array()) }, 'an empty stream');
});

t.test('with lanes, one thread gets batches of all busy streams, and never more than its ring holds', async (t) => {
  const seen = { threads: new Set<number>(), streams: [] as number[], bytes: 0, bytesMax: 0 };
  const hasher = hasherWith({
    md5HasLanes: () => true,
    updateMd5: async (thread, states, pieces) => {
      const bytes = pieces.reduce((sum, piece) => sum + piece.length, 0);
      seen.threads.add(thread);
      seen.streams.push(new Set(states).size);
      seen.bytes += bytes;
      seen.bytesMax = Math.max(seen.bytesMax, seen.bytes);
      // The thread is slower than the streams, so that they fill the ring.
      await systemClock.sleep(5);
      return nativeIo()
        .updateMd5(thread, states, pieces)
        .finally(() => (seen.bytes -= bytes));
    },
  });
  const contents = Array.from({ length: 4 }, () => random.bytes(HASH_RING_BYTES / 2 + 1));
  const digests = await Promise.all(contents.map((content) => hasher.digest(Readable.from([content]), undefined)));
  t.strictSame(
    digests.map(({ md5 }) => md5),
    contents.map(md5Of),
  );
  t.strictSame([...seen.threads], [0]);
  t.equal(Math.max(...seen.streams), 4);
  t.ok(seen.bytesMax <= HASH_RING_BYTES);
});

t.test('a failed batch fails only its streams', async (t) => {
  let failures = 1;
  const hasher = hasherWith({
    updateMd5: (...args) => {
      if (failures === 0) return nativeIo().updateMd5(...args);
      failures--;
      return Promise.resolve(-12);
    },
  });
  const content = Buffer.alloc(2_000_000);
  await t.rejects(hasher.digest(Readable.from([content]), undefined), {
    s3Code: 'InternalError',
    cause: { message: /errno 12/ },
  });
  t.match(await hasher.digest(Readable.from([content]), undefined), { md5: md5Of(content) });
});
