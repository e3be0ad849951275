/**
 * Tests what depends on writes that the kernel has begun and not sent yet. Each program changes every other page of a
 * file, so that the kernel needs far more requests than it sends at once.
 */
import { readFile } from 'node:fs/promises';
import t from 'tap';
import { waitForExit } from '../../../src/admin/client/pool-status.js';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';

const PAGE_BYTES = 4096;
const PAGES = 1000;
const PROLOGUE = `
import ctypes, os, sys
libc = ctypes.CDLL(None)
offsets = [2 * page * ${PAGE_BYTES} for page in range(${PAGES})]
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
def begin_write_back():
    libc.sync_file_range(fd, ctypes.c_long(0), ctypes.c_long(0), 2)
`;
const SEEK = `
for offset in offsets: os.pwrite(fd, b'x', offset)
begin_write_back()
print(os.lseek(fd, offsets[-1], os.SEEK_DATA) == offsets[-1])
`;
/** A closed descriptor leaves only the mapping, whose end waits for nothing. */
const MAP_AND_STOP = `
size = offsets[-1] + 1
os.ftruncate(fd, size)
libc.mmap.restype = ctypes.c_void_p
address = libc.mmap(None, ctypes.c_size_t(size), 3, 1, fd, ctypes.c_long(0))
os.close(fd)
for offset in offsets: ctypes.memset(address + offset, ord('x'), 1)
libc.munmap(ctypes.c_void_p(address), ctypes.c_size_t(size))
os.kill(int(sys.argv[2]), 15)
`;

const pool = await TestPool.create(t, { disks: 1 });
await pool.mount();

t.test('SEEK_DATA finds the last page that was written', async (t) => {
  const { stdout } = await run('python3', ['-c', PROLOGUE + SEEK, pool.at('sought')]);
  t.equal(stdout, 'True\n');
});

t.test('an unmount keeps the last changes of a mapping', async (t) => {
  const pid = await pool.pid();
  await run('python3', ['-c', PROLOGUE + MAP_AND_STOP, pool.at('mapped'), String(pid)]);
  await waitForExit(pid);
  await pool.mount();
  const content = await readFile(pool.at('mapped'));
  t.equal(content.filter(Boolean).length, PAGES);
});
