/** Tests when the front end sends a file's content to the kernel together with the reply to OPEN. */
import t from 'tap';
import { PRIMED_BYTES_MAX } from '../../../../src/frontend/fuse/cache/priming.js';
import { Opcode } from '../../../../src/frontend/fuse/wire/protocol.js';
import { O_RDONLY, O_RDWR, O_TRUNC, pattern, root, ROOT } from '../../../engine/namespace/fixture.js';
import { bench, init, message, name, words } from '../front-end-bench.js';
import { MemoryNamespace } from '../../memory-namespace.js';

const CONTENT = pattern(5000, 1);

/** A file that is there before the front end is. */
async function begin(content = CONTENT, minor = 41) {
  const namespace = new MemoryNamespace();
  const { attributes, handle: writer } = await namespace.create(ROOT, 'file', 0o644, O_RDWR, root);
  const { ino } = attributes;
  await namespace.write(ino, writer, 0, content);
  await namespace.release(ino, writer);
  const { send } = bench(namespace);
  await send(init(minor));
  const close = (file: number, handle: number): Promise<unknown> =>
    send(message(Opcode.RELEASE, file, words(handle, 0, 0, 0, 0, 0)));
  /** Opens and closes it. Resolves with what went out before the answer. */
  const open = async (flags = O_RDONLY, file = ino): Promise<Buffer[]> => {
    const out = await send(message(Opcode.OPEN, file, words(flags, 0)));
    await close(file, out.at(-1)?.readUInt32LE(16) ?? 0);
    return out.slice(0, -1);
  };
  return { ino, send, open, close };
}

/** fuse_out_header and fuse_notify_store_out of linux/fuse.h. */
function store(ino: number, content: Buffer): Buffer {
  return Buffer.concat([words(40 + content.length, 4, 0, 0), words(ino, 0, 0, 0, content.length, 0), content]);
}

t.test('never with a kernel that may leave old memory in the rest of the page', async (t) => {
  const { open } = await begin(CONTENT, 40);
  t.same(await open(), []);
});

t.test('with the first OPEN since the kernel knows it', async (t) => {
  const { ino, send, open } = await begin();
  t.same(await open(), [store(ino, CONTENT)]);
  t.same(await open(), [], 'the kernel has it');
  await send(message(Opcode.FORGET, ino, words(1, 0)));
  t.same(await open(), [store(ino, CONTENT)], 'after FORGET');
  await send(message(Opcode.BATCH_FORGET, 0, words(1, 0, ino, 0, 1, 0)));
  t.same(await open(), [store(ino, CONTENT)], 'after BATCH_FORGET');
});

t.test('not to a writer', async (t) => {
  for (const flags of [O_RDWR, O_RDONLY | O_TRUNC]) t.same(await (await begin()).open(flags), []);
});

t.test('not what the kernel has written itself', async (t) => {
  const { send, open, close } = await begin();
  const [created] = await send(
    message(Opcode.CREATE, ROOT, Buffer.concat([words(O_RDWR, 0o100644, 0, 0), name('new')])),
  );
  const [ino = 0, handle = 0] = [16, 144].map((at) => created?.readUInt32LE(at));
  const [written] = await send(
    message(Opcode.WRITE, ino, Buffer.concat([words(handle, 0, 0, 0, CONTENT.length, 0, 0, 0, 0, 0), CONTENT])),
  );
  t.equal(written?.readUInt32LE(16), CONTENT.length);
  await close(ino, handle);
  t.same(await open(O_RDONLY, ino), []);
});

t.test('up to a size', async (t) => {
  const largest = pattern(PRIMED_BYTES_MAX, 2);
  const { ino, open } = await begin(largest);
  t.same(await open(), [store(ino, largest)]);
  t.same(await (await begin(pattern(PRIMED_BYTES_MAX + 1, 2))).open(), []);
});
