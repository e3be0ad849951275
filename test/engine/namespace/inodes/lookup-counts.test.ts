/**
 * Compares the table of the kernel's lookup counts with a map, and checks that it holds three million inodes in a small
 * heap.
 */
import t from 'tap';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { LookupCounts } from '../../../../src/engine/namespace/inodes/lookup-counts.js';

t.test('counts as a map does', async (t) => {
  const random = seededRandom(7);
  // Side by side, anywhere, and as high as numbers go.
  const inodes = [
    ...Array.from({ length: 300 }, (_, i) => 1 + i),
    ...Array.from({ length: 300 }, () => random.below(2 ** 31)),
    ...Array.from({ length: 70 }, (_, i) => Number.MAX_SAFE_INTEGER - i),
  ];
  const counts = new LookupCounts();
  const model = new Map<number, number>();
  for (let step = 0; step < 60_000; step++) {
    const ino = inodes[random.below(inodes.length)] ?? 1;
    let more = 1;
    if (random.below(3) === 0) more = -random.below(4);
    else if (random.below(50) === 0) more = 200;
    const expected = Math.max(0, (model.get(ino) ?? 0) + more);
    const total = counts.add(ino, more);
    if (total !== expected) t.fail(`step ${step}: inode ${ino}`);
    model.set(ino, expected);
  }
  for (const ino of inodes) {
    if (counts.has(ino) !== (model.get(ino) ?? 0) > 0) t.fail(`inode ${ino}`);
  }
  t.ok(
    [...model.values()].some((count) => count > 255),
    'some have many',
  );
  for (const [ino, count] of model) {
    const remaining = counts.add(ino, -count);
    if (remaining !== 0 || counts.has(ino)) t.fail(`inode ${ino} is forgotten`);
  }
  t.equal(counts.add(5, 1), 1, 'and once more');
  t.notOk(counts.has(6));
});

t.test('the kernel may know three million inodes in a heap that a map of them would burst', async (t) => {
  const module = new URL('../../../../src/engine/namespace/inodes/lookup-counts.js', import.meta.url).href;
  const program = `
    const { LookupCounts } = await import(${JSON.stringify(module)});
    const counts = new LookupCounts();
    for (let ino = 1; ino <= 3_000_000; ino++) counts.add(ino, 1);
    let left = 0;
    for (let ino = 1; ino <= 3_000_000; ino++) left += counts.add(ino, -1);
    process.stdout.write(String(left));`;
  const { stdout } = await promisify(execFile)(process.execPath, [
    '--max-old-space-size=48',
    '--input-type=module',
    '--eval',
    program,
  ]);
  t.equal(stdout, '0');
});
