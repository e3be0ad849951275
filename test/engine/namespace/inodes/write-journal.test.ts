/** Tests that a takeover restores the writes for which the kernel has no whole page, and takes no wrong byte. */
import t, { type Test } from 'tap';
import { seededRandom, systemRandom } from '../../../../src/base/async/clock.js';
import { createCipher } from '../../../../src/base/crypto/message-cipher.js';
import { PoolKeys } from '../../../../src/base/crypto/pool-keys.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import { decodeUnsavedFiles } from '../../../../src/engine/namespace/inodes/unsaved-records.js';
import { WRITE_JOURNAL_BYTES_MIN, WriteJournalRing } from '../../../../src/engine/namespace/inodes/write-journal.js';
import { newTable, opened } from '../files/next-process.js';
import { codeOf, contentOf, O_RDWR, openPool, pattern, ROOT, root } from '../fixture.js';

const PAGE_BYTES = 4 * KiB;
const FILE_BYTES = 4 * MiB;

/** A file on a mount. Its kernel has the pages that were written whole, and garbage around any other write. */
async function mountedFile(t: Test, keys?: PoolKeys) {
  const unsaved = newTable();
  const written = newTable();
  const memory = new ArrayBuffer(WRITE_JOURNAL_BYTES_MIN);
  const newJournal = (): WriteJournalRing =>
    new WriteJournalRing(memory, createCipher('mount-state', { keys, random: systemRandom }));
  const settings = { writeBackBytesMax: 16 * MiB };
  let pool = await openPool(t, { unsaved, written, journal: newJournal(), settings });
  const { attributes, handle } = await pool.namespace.create(ROOT, 'file', 0o644, O_RDWR, root);
  const { ino } = attributes;
  const entries: (typeof pool.log.entries)[number][] = [];
  const content = Buffer.alloc(FILE_BYTES);
  const pages = new Map<number, Buffer>();
  let size = 0;

  async function write(offset: number, data: Buffer): Promise<void> {
    for (let page = Math.floor(offset / PAGE_BYTES); page * PAGE_BYTES < offset + data.length; page++) {
      const bytes = pages.get(page) ?? Buffer.alloc(PAGE_BYTES, 'garbage');
      const start = page * PAGE_BYTES;
      data.copy(bytes, Math.max(0, offset - start), Math.max(0, start - offset));
      pages.set(page, bytes);
    }
    data.copy(content, offset);
    size = Math.max(size, offset + data.length);
    await pool.namespace.write(ino, handle, offset, data, root);
  }

  async function* cached(_ino: number, start: number, end: number): AsyncGenerator<Buffer> {
    for (let at = start; at < end; at += PAGE_BYTES - (at % PAGE_BYTES)) {
      const page = pages.get(Math.floor(at / PAGE_BYTES));
      if (page === undefined) return;
      yield page.subarray(at % PAGE_BYTES).subarray(0, end - at);
    }
  }

  /** Returns true if the next daemon has the whole file, and false if the writer gets an error. */
  async function crash(): Promise<boolean> {
    pool.storage.hold();
    const inherited = {
      files: [opened(ino, handle)],
      lastHandle: handle,
      unsaved: decodeUnsavedFiles(unsaved, written),
      ghosts: [],
    };
    entries.push(...pool.log.entries);
    const before = pool.storage;
    const next = { storage: before.copy(), entries: [...entries], epoch: before.epoch + 1 };
    pool = await openPool(t, { ...next, unsaved, written, journal: newJournal(), inherited, settings });
    t.teardown(() => before.letGo());
    await pool.namespace.takeover.restore(cached);
    if ((await codeOf(async () => (await pool.namespace.read(ino, handle, 0, 0)).release())) === 'EIO') return false;
    t.ok(content.subarray(0, size).equals(await contentOf(pool.namespace, ino)), 'the content is right');
    return true;
  }

  const settle = (): Promise<void> => pool.namespace.idle();
  return { write, crash, settle, pages, memory };
}

t.test('small writes survive two crashes without the kernel, and are sealed in an encrypted pool', async (t) => {
  const { write, crash, pages, memory } = await mountedFile(t, new PoolKeys(Buffer.alloc(32, 7)));
  await write(0, Buffer.from('a secret line\n'));
  await write(14, pattern(3 * PAGE_BYTES, 1));
  t.notOk(Buffer.from(memory).includes('secret'), 'I13');
  pages.clear();
  t.ok(await crash());
  await write(5, Buffer.from('more'));
  pages.clear();
  t.ok(await crash());
});

t.test('unaligned writes that fill the journal many times survive a crash at any point', async (t) => {
  const random = seededRandom(1);
  const { write, crash, settle } = await mountedFile(t);
  for (let crashes = 0; crashes < 4; crashes++) {
    const steps = 500 + random.below(1500);
    for (let step = 0; step < steps; step++) await write((step * 2001) % (3 * MiB), pattern(2001, step + steps));
    await settle();
    t.ok(await crash());
  }
});

t.test('whole pages of a large write come from the kernel, and outdate the journal', async (t) => {
  for (const isDropped of [false, true]) {
    const { write, crash, settle, pages } = await mountedFile(t);
    await write(2 * PAGE_BYTES, Buffer.from('outdated'));
    await write(100, pattern(MiB, 1));
    await write(100 + MiB, pattern(MiB / 2, 2));
    if (isDropped) pages.delete(MiB / PAGE_BYTES + 5);
    await settle();
    t.equal(await crash(), !isDropped);
  }
});

t.test('a page that was dropped and then written in part is not taken from the kernel', async (t) => {
  const { write, crash, pages } = await mountedFile(t);
  await write(0, pattern(MiB, 1));
  pages.delete(3);
  void write(3 * PAGE_BYTES + 10, Buffer.from('part'));
  t.notOk(await crash());
});
