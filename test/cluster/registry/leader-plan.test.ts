/** The plan spreads the leaders, moves as few as it can, and obeys the operator. */
import t from 'tap';
import { seededRandom } from '../../../src/base/async/clock.js';
import { planLeaders } from '../../../src/cluster/registry/leader-plan.js';
import type { ClusterRegistry } from '../../../src/cluster/registry/registry.js';

interface Situation {
  /** The leader of each partition, or a dash. */
  readonly leaders: string;
  readonly running: string;
  readonly behind?: string;
  readonly removed?: string;
  readonly preferred?: Record<number, string>;
}

function plan({ leaders, running, behind = '', removed = '', preferred = {} }: Situation): string {
  const partitions = [...leaders.split('').keys()];
  const names = running.split('');
  const registry = {
    config: { partitions: partitions.length },
    nodes: new Map(names.filter((name) => !removed.includes(name)).map((name) => [name, {}])),
    alive: new Map(names.map((name) => [name, { upToDate: behind.includes(name) ? [] : partitions }])),
    leaders: new Map(
      partitions.filter((number) => leaders[number] !== '-').map((number) => [number, { node: leaders[number] }]),
    ),
    preferred: new Map(Object.entries(preferred).map(([number, name]) => [Number(number), name])),
  } as unknown as ClusterRegistry;
  return planLeaders(registry)
    .map((name) => name ?? '-')
    .join('');
}

t.test('chosen situations', (t) => {
  const cases: [Situation, string, string][] = [
    [{ leaders: '---', running: 'abc' }, 'abc', 'a new cluster'],
    [{ leaders: 'aaa', running: 'abc' }, 'acb', 'nodes have joined'],
    [{ leaders: 'c', running: 'abc' }, 'c', 'a single leader stays'],
    [{ leaders: 'bba', running: 'ab' }, 'bba', 'a difference of one moves nothing'],
    [{ leaders: 'a-c-', running: 'ac' }, 'aacc', 'a node has died'],
    [{ leaders: 'aaa', running: 'abc', behind: 'bc' }, 'aaa', 'the others are catching up'],
    [{ leaders: 'ab', running: 'ab', removed: 'b' }, 'aa', 'a node was removed'],
    [{ leaders: '-', running: 'a', behind: 'a' }, '-', 'no node is up to date'],
    [{ leaders: 'ab', running: 'ab', preferred: { 0: 'b', 1: 'b' } }, 'bb', 'the operator outweighs the balance'],
    [{ leaders: 'a', running: 'ab', preferred: { 0: 'c' } }, 'a', 'the preferred node is down'],
  ];
  for (const [situation, expected, name] of cases) t.equal(plan(situation), expected, name);
  t.end();
});

t.test('every plan is balanced, and stays the same once it is carried out', (t) => {
  const random = seededRandom(1);
  const wrong = [];
  for (let round = 0; round < 2000; round++) {
    const running = 'abcdef'.slice(0, 1 + random.below(6));
    const leaders = Array.from(
      { length: 1 + random.below(12) },
      () => `-${running}`[random.below(running.length + 1)],
    ).join('');
    const planned = plan({ leaders, running });
    const loads = running.split('').map((name) => planned.split(name).length - 1);
    if (Math.max(...loads) - Math.min(...loads) > 1 || plan({ leaders: planned, running }) !== planned) {
      wrong.push({ leaders, running, planned });
    }
  }
  t.same(wrong.slice(0, 3), []);
  t.end();
});
