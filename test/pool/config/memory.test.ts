/**
 * Reads memory limits from imitations of /proc and the cgroup file systems, and checks the sizes that follow from them.
 */
import t from 'tap';
import { GiB, MiB } from '../../../src/base/limits.js';
import { allowedMemoryBytes, heapOptions, planCaches, systemMemoryBytes } from '../../../src/pool/config/memory.js';
import { defaultSettings, settingsInForce } from '../../../src/pool/config/settings.js';

const V2 = '30 20 0:26 / /cg rw - cgroup2 cgroup2 rw\n';
const V1 = '31 20 0:27 /docker/a\\134b /cg rw - cgroup cgroup rw,memory\n';
const cases = [
  ['no cgroup', '', '', {}, 9000],
  ['no limit', '0::/a\n', V2, { a: { 'memory.max': 'max\n' } }, 9000],
  ['a parent', '0::/a/b\n', V2, { a: { 'memory.max': '500\n', b: { 'memory.max': '700\n' } } }, 500],
  ['memory.high in a container', '0::/\n', V2, { 'memory.max': '700\n', 'memory.high': '600\n' }, 600],
  [
    'version 1 in a container',
    '5:cpu:/\n4:memory:/docker/a\\b/c\n',
    V1,
    { c: { 'memory.limit_in_bytes': '400\n' } },
    400,
  ],
  [
    'a hidden parent',
    '4:memory:/docker/a\\b\n',
    V1,
    { 'memory.stat': 'cache 1\nhierarchical_memory_limit 300\n' },
    300,
  ],
  ['the mount of another cgroup', '4:memory:/other\n', V1, { 'memory.limit_in_bytes': '400\n' }, 9000],
] as const;

for (const [name, cgroup, mountinfo, cg, bytes] of cases) {
  t.test(name, async (t) => {
    t.equal(await systemMemoryBytes(t.testdir({ proc: { self: { cgroup, mountinfo } }, cg }), 9000), bytes);
  });
}

t.test('OSTRAKA_MEMORY only lowers the figure', async (t) => {
  t.equal(allowedMemoryBytes(2 * GiB, { OSTRAKA_MEMORY: '1G' }), GiB);
  t.equal(allowedMemoryBytes(2 * GiB, { OSTRAKA_MEMORY: '4G' }), 2 * GiB);
  t.throws(() => allowedMemoryBytes(GiB, { OSTRAKA_MEMORY: 'much' }), { code: 'EINVAL' });
});

t.test('the heap and the caches follow the memory', async (t) => {
  const largest = { readCacheBytes: 16 * GiB, uploadMemoryBytes: 16 * GiB };
  t.same([512e6, 16 * GiB].map(heapOptions), [
    ['--max-old-space-size=176', '--max-semi-space-size=2', '--heap-growing-percent=60'],
    ['--max-old-space-size=4096', '--max-semi-space-size=16', '--heap-growing-percent=300'],
  ]);
  t.same(settingsInForce({}, planCaches(512e6, 176 * MiB)), defaultSettings);
  t.has(settingsInForce({}, planCaches(16 * GiB, 4 * GiB)), {
    readCacheBytes: 512 * MiB,
    uploadMemoryBytes: 512 * MiB,
  });
  t.has(settingsInForce({}, planCaches(128 * GiB, 32 * GiB)), { readCacheBytes: GiB, uploadMemoryBytes: GiB });
  t.has(settingsInForce(largest, planCaches(512 * MiB, 176 * MiB)), {
    readCacheBytes: 64 * MiB,
    uploadMemoryBytes: 32 * MiB,
  });
  t.has(settingsInForce(largest, planCaches(128 * GiB, 176 * MiB)), {
    readCacheBytes: 5632 * MiB,
    uploadMemoryBytes: 88 * MiB,
  });
  t.has(settingsInForce(largest, planCaches(128 * GiB, 32 * GiB)), largest);
  t.same(settingsInForce({}, undefined), defaultSettings, 'a simulated pool has fixed sizes');
});
