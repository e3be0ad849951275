/**
 * Tests that the daemon stays below 330 MiB resident while 2 GiB are written and read, 50,000 small files are created
 * and read cold, pages of the large file are overwritten at random, and everything is deleted. All phases share one
 * mount, so memory that one phase retains counts in the next.
 */
import t from 'tap';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';

// The bounds on memory are those of a small machine. A larger one has larger caches.
process.env.OSTRAKA_MEMORY = '512MiB';

/**
 * The daemon's own memory peaks at up to 260 MiB, when a fast machine overwrites while the read cache is still full.
 * The pages of Node's executable add between 20 and 50 MiB, as the kernel sees fit.
 */
const LIMIT_BYTES = 330 * 1024 ** 2;
const SCRIPT = `
import os, sys
root = sys.argv[1]
for d in range(50):
    os.mkdir(f'{root}/{d}')
    for i in range(1000):
        with open(f'{root}/{d}/{i}', 'wb') as f: f.write(os.urandom(100 + i * 7))
`;

const READ = `
import os, sys
total = 0
for folder, folders, names in os.walk(sys.argv[1]):
    for name in names:
        with open(os.path.join(folder, name), 'rb') as f: total += len(f.read())
print(total)
`;
const OVERWRITE = `
import os, random, sys
random.seed(1)
fd = os.open(sys.argv[1], os.O_WRONLY)
for i in range(60000): os.pwrite(fd, os.urandom(4096), random.randrange(512 * 256) * 4096)
os.fsync(fd)
`;

t.test('memory', async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  await run('dd', ['if=/dev/urandom', `of=${pool.at('big')}`, 'bs=1M', 'count=2048', 'status=none'], {
    limitMs: 600_000,
  });
  await TestPool.dropCaches();
  await run('dd', [`if=${pool.at('big')}`, 'of=/dev/null', 'bs=1M', 'status=none'], { limitMs: 600_000 });
  const big = await pool.memory();
  t.ok(big.peakBytes < LIMIT_BYTES, `2 GiB in and out: peak ${Math.round(big.peakBytes / 1024 ** 2)} MiB`);
  await run('mkdir', [pool.at('small')]);
  await run('python3', ['-c', SCRIPT, pool.at('small')], { limitMs: 900_000 });
  const small = await pool.memory();
  t.ok(small.peakBytes < LIMIT_BYTES, `50,000 small files: peak ${Math.round(small.peakBytes / 1024 ** 2)} MiB`);
  t.equal((await run('sh', ['-c', `find ${pool.at('small')} -type f | wc -l`])).stdout.trim(), '50000');
  await TestPool.dropCaches();
  const bytes = (await run('python3', ['-c', READ, pool.at('small')], { limitMs: 900_000 })).stdout.trim();
  t.equal(bytes, String(50 * (1000 * 100 + 7 * 499_500)));
  await run('python3', ['-c', OVERWRITE, pool.at('big')], { limitMs: 900_000 });
  const overwritten = await pool.memory();
  t.ok(
    overwritten.peakBytes < LIMIT_BYTES,
    `all read cold, and 60,000 pages overwritten: peak ${Math.round(overwritten.peakBytes / 1024 ** 2)} MiB`,
  );
  await run('rm', ['-rf', pool.at('small'), pool.at('big')], { limitMs: 900_000 });
  const removed = await pool.memory();
  t.ok(removed.peakBytes < LIMIT_BYTES, `all removed: peak ${Math.round(removed.peakBytes / 1024 ** 2)} MiB`);
  await pool.unmount();
});
