/** Tests that a pool with the largest permitted caches works below a parent cgroup of 512 MB. */
import { mkdir, readFile, rmdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { shell } from '../../support/place.js';
import { exists, TestPool, until } from '../../support/pool.js';

const WORK = `cd "$1"
for i in 1 2 3 4; do head -c 200M /dev/urandom | tee big$i | md5sum >sum$i & done; wait
python3 -c "
import os
for i in range(10000): open(f'small{i}', 'wb').write(os.urandom(i))
files = [os.open(f'sparse{i}', os.O_CREAT | os.O_WRONLY) for i in range(100)]
for i in range(50000): os.pwrite(files[i % 100], b'x' * 4096, i << 16)
for file in files: os.fsync(file)"
for i in 1 2 3 4; do dd if=big$i iflag=nocache count=0 status=none; md5sum <big$i | cmp - sum$i; done`;

// The new cgroups lie below that of the test, so its own limits still apply.
const own = await readFile('/proc/self/cgroup', 'utf8');
const v1 = /^\d+:memory:(.*)$/m.exec(own)?.[1];
const parent = join(
  '/sys/fs/cgroup',
  v1 === undefined ? (/^0::(.*)$/m.exec(own)?.[1] ?? '') : `memory${v1}`,
  `ostraka-test-${process.pid}`,
);
const group = join(parent, 'daemon');
const limit = join(parent, v1 === undefined ? 'memory.max' : 'memory.limit_in_bytes');
await mkdir(group, { recursive: true }).catch(() => undefined);
t.teardown(async () => {
  for (const path of [group, parent]) {
    await until('the cgroup is removed', () =>
      rmdir(path).then(
        () => true,
        async () => !(await exists(path)),
      ),
    );
  }
});

t.test('512 MB', { skip: !(await exists(limit)) && 'no memory cgroup can be created here' }, async (t) => {
  await writeFile(limit, '512000000');
  const pool = await TestPool.create(t);
  await pool.ostraka(['settings', pool.name, 'upload-memory=16G', 'commit-interval=60s']);
  const mount = [process.execPath, join(packageRoot, 'bin/ostraka.js'), 'mount', pool.name, pool.mountpoint];
  await shell('echo $$ >"$1/cgroup.procs"; shift; exec "$@"', [group, ...mount], {
    env: { ...pool.env, NODE_OPTIONS: '' },
  });
  await pool.ostraka(['restart', pool.name]);
  t.match((await pool.ostraka(['settings', pool.name, 'read-cache=16G'])).stderr, /read-cache is 16384MiB.* 48MiB/);
  t.match((await pool.ostraka(['status', pool.name])).stdout, /upload-memory is 16384MiB.* 24MiB/);
  const pid = await pool.pid();
  await shell(WORK, [pool.mountpoint], { limitMs: 900_000 });
  t.equal(
    await pool.pid(),
    pid,
    `the daemon has survived, with a peak of ${(await pool.memory()).peakBytes >> 20} MiB`,
  );
  t.equal(
    (await pool.ostraka(['settings', pool.name, 'read-cache=default', 'read-cache'])).stdout,
    '32MiB\n',
    "the daemon's default",
  );
  await pool.unmount();
});
