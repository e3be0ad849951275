/** Tests the retrieval of the kernel's cached pages while no requests are served, against a fake kernel. */
import t from 'tap';
import { Opcode } from '../../../../src/frontend/fuse/wire/protocol.js';
import { Retrieval } from '../../../../src/frontend/fuse/cache/retrieval.js';
import { ManualClock } from '../../../data/disk/manual-clock.js';
import { pattern } from '../../../engine/namespace/fixture.js';

const INO = 7;
const PAGE = 4096;

function message(opcode: number, unique: number, body: Buffer): Buffer {
  const header = Buffer.alloc(40);
  header.writeUInt32LE(header.length + body.length, 0);
  header.writeUInt32LE(opcode, 4);
  header.writeUInt32LE(unique, 8);
  header.writeUInt32LE(INO, 16);
  return Buffer.concat([header, body]);
}

/** READ */
function read(offset: number, bytes: number): Buffer {
  const body = Buffer.alloc(40);
  body.writeUInt32LE(offset, 8);
  body.writeUInt32LE(bytes, 16);
  return message(Opcode.READ, 1000, body);
}

/** A kernel that has this content, without the pages that begin at `missing`. */
function kernel(
  content: Buffer,
  missing: readonly number[] = [],
  onAsked: (retrieval: Retrieval) => void = () => undefined,
): Retrieval {
  const retrieval: Retrieval = new Retrieval((asked) => {
    const [number, ino, offset, bytes] = [16, 24, 32, 40].map((at) => asked.readUInt32LE(at)) as [
      number,
      number,
      number,
      number,
    ];
    t.equal(ino, INO);
    t.equal(offset % PAGE, 0, 'of a page');
    onAsked(retrieval);
    const end = Math.min(offset + bytes, ...missing.filter((page) => page >= offset));
    const answer = message(
      Opcode.NOTIFY_REPLY,
      number,
      Buffer.concat([Buffer.alloc(40), content.subarray(offset, end)]),
    );
    retrieval.take(answer);
    // Its memory is used again.
    answer.fill(0);
    return Promise.resolve(0);
  }, new ManualClock());
  return retrieval;
}

async function all(retrieval: Retrieval, start: number, end: number): Promise<Buffer> {
  const pieces: Buffer[] = [];
  for await (const piece of retrieval.content(INO, start, end)) pieces.push(piece);
  return Buffer.concat(pieces);
}

const content = pattern(3_000_001, 9);

t.test('it comes in pieces, from any place to any other', async (t) => {
  for (const [start, end] of [
    [0, content.length],
    [5000, 6000],
    [PAGE, 2 * PAGE],
    [1_234_567, 2_999_999],
  ] as const) {
    t.ok((await all(kernel(content), start, end)).equals(content.subarray(start, end)), `${start} to ${end}`);
  }
});

t.test('as far as it is cached', async (t) => {
  t.equal((await all(kernel(content, [1_101_824]), 5000, content.length)).length, 1_101_824 - 5000);
  t.equal((await all(kernel(content, [0]), 0, 100)).length, 0);
  const refused = new Retrieval(() => Promise.resolve(2), new ManualClock());
  t.equal((await all(refused, 0, 100)).length, 0, 'the kernel does not know the inode');
});

t.test('what is asked for meanwhile waits in its order; what is being read is not cached', async (t) => {
  const requests = [
    message(Opcode.GETATTR, 2, Buffer.alloc(16)),
    read(10 * PAGE, PAGE),
    message(Opcode.FLUSH, 3, Buffer.alloc(24)),
  ];
  const arriving = [...requests];
  const retrieval = kernel(content, [], (each) => {
    const next = arriving.shift();
    if (next !== undefined) each.take(next);
  });
  t.ok((await all(retrieval, 0, 10 * PAGE)).equals(content.subarray(0, 10 * PAGE)));
  t.equal((await all(retrieval, 0, 11 * PAGE)).length, 0, 'it covers a page that somebody waits for');
  t.same(retrieval.held, requests);
});

t.test('too much that waits ends it', async (t) => {
  const write = message(Opcode.WRITE, 4, Buffer.alloc(1024 ** 2));
  const retrieval = kernel(content, [], (each) => {
    for (let i = 0; i < 40; i++) each.take(write);
  });
  t.ok((await all(retrieval, 0, content.length)).length < content.length);
  t.ok(retrieval.held.length <= 80);
});
