/** Tests that CI reaches every test, within its time, and with the programs that the test needs. */
import t from 'tap';
import {
  allRuns,
  IN_EVERY_SHARE,
  QUICK_SECONDS_MAX,
  quickTier,
  readDurations,
  SHARE_SECONDS_MAX,
  shareNumber,
  shares,
  totalSeconds,
  type TestRun,
} from './schedule.js';
import { readSource, readSources } from './sources.js';
import { isUnavoidable, skipReasons } from './test-file.js';

const all = await allRuns();
const quick = quickTier(all);
const parts = shares(all);
const files = await readSources('test', ['.test.ts']);
const pathsOf = (runs: readonly TestRun[], long: boolean): string[] =>
  runs
    .filter((run) => run.long === long)
    .map(({ name }) => `test/${name}.test.ts`)
    .sort();

t.test('the shares complete both tiers, and each has the journey and the operator', async (t) => {
  const everyday = files.map(({ path }) => path).filter((path) => !path.startsWith('test/long/'));
  t.same(pathsOf([...quick, ...parts.flat()], false), everyday);
  for (const common of IN_EVERY_SHARE) t.ok(parts.every((part) => part.some(({ name }) => name === common)));
  const long = files.filter(
    ({ path, text }) => path.startsWith('test/long/') || /^import .*\b(byTier|longOnly)\b/m.test(text),
  );
  t.same(
    [...new Set(pathsOf(parts.flat(), true))],
    long.map(({ path }) => path),
  );
});

t.test('commit ids reach every share', async (t) => {
  const reached = parts.map((_, at) => shareNumber(at.toString(16).padStart(7, '0').padEnd(40, 'f'), parts.length));
  t.same(
    reached,
    parts.map((_, at) => at + 1),
  );
  t.equal(shareNumber('12', 12), 12);
  for (const text of ['', '0', '13', 'main']) t.equal(shareNumber(text, 12), undefined, `"${text}"`);
});

t.test('the quick tier has the tests of the invariants and of the releases', async (t) => {
  const named = (await readSource('src/README.md')).text.match(/test\/[\w/-]+\.test\.ts/g) ?? [];
  const released = pathsOf(all, false).filter((path) => path.includes('released'));
  t.ok(named.length > 0 && released.length > 0);
  t.same(
    [...named, ...released].filter((path) => !pathsOf(quick, false).includes(path)),
    [],
  );
});

t.test('the expected times fit', async (t) => {
  t.ok(totalSeconds(quick) <= QUICK_SECONDS_MAX, 'the essential files fit into the quick tier');
  t.same(
    parts.map(totalSeconds).filter((seconds) => seconds > 1.05 * SHARE_SECONDS_MAX),
    [],
    'otherwise split the slowest file',
  );
  const slow = Object.values(await readDurations()).flatMap((table) =>
    Object.entries(table).filter(([, seconds]) => seconds >= 30),
  );
  t.same(
    slow.filter(([name]) => !all.some((run) => run.name === name)),
    [],
    'a slow file was not renamed without its entry in durations.json',
  );
});

t.test('no test fails in CI because it waits for a variable', async (t) => {
  const reasons = files.flatMap(({ text }) => text.match(/OSTRAKA_\w+ is not set/g) ?? []);
  const failing = reasons.filter((reason) => !isUnavoidable(reason));
  t.ok(reasons.length > 0);
  t.same(failing, []);
});

t.test('a long run gets its programs, and a missing one is noticed', async (t) => {
  const find = (name: string): TestRun | undefined => all.find((run) => run.long && run.name === name);
  t.has(find('long/backups/systemd'), { hasContainer: true, needs: ['service', 'backup'] });
  t.has(find('long/container/server'), { hasContainer: true, needs: ['backup', 'container'] });
  t.same(find('long/faults/kill')?.needs, []);
  const reasons = skipReasons(
    'ok 1 - a # SKIP long tier only\n    ok 1 - b # SKIP there is no vim\nok 2 - c # SKIP\n1..0 # SKIP no etcd\n',
  );
  t.same(
    reasons.filter((reason) => !isUnavoidable(reason)),
    ['there is no vim', 'no reason given', 'no etcd'],
  );
});
