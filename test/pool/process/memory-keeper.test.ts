/** Tests when the daemon triggers garbage collection and when it releases memory. */
import t from 'tap';
import { KEEP_CODE_FLAGS } from '../../../src/pool/process/launch.js';
import { keepMemory } from '../../../src/pool/process/memory-keeper.js';
import { MiB } from '../../../src/base/limits.js';
import { ManualClock } from '../../data/disk/manual-clock.js';
import { run } from '../../support/run.js';

function bench() {
  const clock = new ManualClock();
  const done: string[] = [];
  const state = { bytes: 0, cpuMs: 0 };
  const note = (what: string) => () => void done.push(`${clock.monotonicMs()} ${what}`);
  const end = keepMemory(clock, 10 * MiB, {
    bufferBytes: () => state.bytes,
    cpuMs: () => state.cpuMs,
    beginCollection: note('collect'),
    trim: note('trim'),
  });
  return { clock, done, state, end };
}

t.test('garbage is looked for where buffers pile up, once for each pile', async (t) => {
  const { clock, done, state, end } = bench();
  state.bytes = 10 * MiB;
  await clock.advance(1000);
  t.same(done, []);
  state.bytes++;
  await clock.advance(1000);
  t.same(done, ['1250 collect']);
  state.bytes = 3 * MiB;
  await clock.advance(250);
  state.bytes = 14 * MiB;
  await clock.advance(250);
  t.same(done, ['1250 collect', '2500 collect']);
  end();
});

t.test('memory is released after work, not during it', async (t) => {
  const { clock, done, state, end } = bench();
  for (let second = 0; second < 30; second++) {
    state.cpuMs += 201;
    await clock.advance(1000);
  }
  t.same(done, [], 'busy');
  for (let second = 0; second < 200; second++) {
    state.cpuMs += 150;
    await clock.advance(1000);
  }
  const rest = ['35000 collect', '38000 trim', '150000 collect', '153000 trim'];
  t.same(done, rest, 'once after each busy time');
  state.cpuMs += 500;
  await clock.advance(5000);
  t.same(done.length, 4);
  await clock.advance(1000);
  t.same(done.slice(4), ['236000 collect']);
  state.cpuMs += 500;
  await clock.advance(30_000);
  t.same(done.slice(5), [], 'not again within a minute');
  await clock.advance(30_000);
  t.same(done.slice(5), ['296000 collect'], 'and made up for then');
  await clock.advance(130_000);
  t.same(done.slice(6), ['299000 trim', '411000 collect', '414000 trim']);
  state.cpuMs += 500;
  end();
  await clock.advance(100_000);
  t.equal(done.length, 9, 'it has ended');
});

t.test('V8 makes each collection, also in a process that has allocated nothing since the last', async (t) => {
  const program = `
    import { PerformanceObserver, constants } from 'node:perf_hooks';
    import { ownMemory } from '${import.meta.resolve('../../../src/pool/process/memory-keeper.js')}';
    let collected;
    new PerformanceObserver((list) => {
      if (list.getEntries().some(({ detail }) => detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR)) collected();
    }).observe({ entryTypes: ['gc'] });
    const alive = setInterval(() => {}, 20);
    for (let round = 0; round < 5; round++) {
      await new Promise((resolve) => {
        collected = resolve;
        ownMemory.beginCollection();
      });
    }
    clearInterval(alive);`;
  const args = [...KEEP_CODE_FLAGS, '--input-type=module', '--eval', program];
  const { code } = await run(process.execPath, args, { limitMs: 30_000, mayFail: true });
  t.equal(code, 0);
});
