/** The replicas spread over nodes and zones, move only for a reason, and allow the leaders to spread too. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { seededRandom } from '../../../src/base/async/clock.js';
import type { KeyValueStore } from '../../../src/cluster/api/key-value.js';
import { planLeaders } from '../../../src/cluster/registry/leader-plan.js';
import type { ClusterRegistry } from '../../../src/cluster/registry/registry.js';
import { ReplicaPlacer, NODE_GONE_MS, FULL_NODE_REST_MS } from '../../../src/cluster/registry/replica-placer.js';
import { isRelieved, lineOfSuccession, planReplicas } from '../../../src/cluster/registry/replica-plan.js';

/** A node's name is a letter. */
interface Situation {
  readonly nodes: string;
  readonly holders: readonly string[];
  /** The zone of each node. */
  readonly zones?: string;
  readonly away?: string;
  readonly gone?: string;
  readonly full?: string;
  readonly behind?: string;
  readonly leaders?: readonly (string | undefined)[];
  /** It applies to partition 0. */
  readonly preferred?: string;
}

function registryOf(situation: Situation): ClusterRegistry {
  const { nodes, holders, zones = '', away = '', gone = '', behind = '', leaders = [], preferred } = situation;
  const alive = (name: string): object => {
    const held = [...holders.keys()].filter((partition) => holders[partition]?.includes(name));
    return {
      upToDate: behind.includes(name) ? [] : held,
      replicas: held,
      full: situation.full === name,
    };
  };
  return {
    config: { partitions: holders.length },
    nodes: new Map(nodes.split('').map((name, index) => [name, { zone: zones[index] }])),
    alive: new Map(nodes.split('').flatMap((name) => ((away + gone).includes(name) ? [] : [[name, alive(name)]]))),
    leaders: new Map(leaders.flatMap((node, partition) => (node === undefined ? [] : [[partition, { node }]]))),
    preferred: new Map(preferred === undefined ? [] : [[0, preferred]]),
    placement: { holders: holders.map((names) => names.split('')), revision: 1 },
  } as unknown as ClusterRegistry;
}

const plan = (situation: Situation): string[] =>
  planReplicas(registryOf(situation), new Set(situation.gone)).map((each) => each.join(''));

function spread(nodes: string, all: readonly (string | undefined)[]): number {
  const loads = nodes.split('').map((name) => all.join('').split(name).length - 1);
  return Math.max(...loads) - Math.min(...loads);
}

t.test('chosen situations', async (t) => {
  const cases: [Situation, string[], string][] = [
    [{ nodes: 'ab', holders: [''] }, ['ab'], 'a small cluster'],
    [{ nodes: 'abcdef', zones: '112233', holders: ['', ''] }, ['ace', 'bdf'], 'a new cluster'],
    [
      { nodes: 'abcd', zones: '1123', holders: ['abc'], leaders: ['a'] },
      ['acd'],
      'a third zone has joined, and the leader stays',
    ],
    [{ nodes: 'abde', zones: '1223', holders: ['abc'] }, ['abe'], 'a node has left'],
    [{ nodes: 'abcd', holders: ['abc'], away: 'c' }, ['abc'], 'a node reboots'],
    [{ nodes: 'abcd', zones: '1231', holders: ['abc'], gone: 'c', preferred: 'c' }, ['abd'], 'a zone is gone'],
    [{ nodes: 'abcd', holders: ['abc'], gone: 'cd' }, ['abc'], 'there is no successor'],
    [{ nodes: 'abcd', zones: '1232', holders: ['abc'], preferred: 'd' }, ['acd'], 'the operator has chosen a leader'],
  ];
  for (const [situation, expected, name] of cases) t.same(plan(situation), expected, name);
});

t.test('a replica is needed until three others are current', async (t) => {
  const situation = { nodes: 'abcd', holders: ['abc'] };
  t.ok(isRelieved(registryOf(situation), 'd', 0));
  for (const change of [
    { behind: 'a' },
    { away: 'a' },
    { holders: ['ab'] },
    { holders: ['abd'] },
    { preferred: 'd' },
  ]) {
    t.notOk(isRelieved(registryOf({ ...situation, ...change }), 'd', 0), JSON.stringify(change));
  }
  t.notOk(
    isRelieved({ ...registryOf(situation), rollback: { partition: 0, source: '', position: 1, epoch: 1 } }, 'd', 0),
    'halted',
  );
  t.same(lineOfSuccession(registryOf({ nodes: 'abcde', holders: ['cde'], away: 'cd' }), 0), ['e', 'a', 'b']);
});

t.test('an idle node gets a partition through a chain of handovers', async (t) => {
  const situation = { nodes: 'abc', holders: ['ab', 'ab', 'bc'], leaders: ['a', 'a', 'b'] };
  t.same(planLeaders(registryOf(situation)), ['a', 'b', 'c']);
});

t.test('replicas and leaders come to rest evenly while a cluster grows', async (t) => {
  const random = seededRandom(1);
  const wrong = [];
  for (let round = 0; round < 100; round++) {
    const zones = round % 2 === 0 ? '' : '123123123123';
    let holders = Array.from({ length: 1 + random.below(16) }, () => 'abc');
    const leaders: (string | undefined)[] = [];
    for (let count = 4; count <= 12; count++) {
      const nodes = 'abcdefghijkl'.slice(0, count);
      const before = holders;
      holders = plan({ nodes, zones, holders, leaders });
      const situation = { nodes, zones, holders, leaders };
      // A handover leaves the partition without a leader for a moment, and the nodes act in any order.
      const unsettled = (): number[] =>
        planLeaders(registryOf(situation)).flatMap((name, at) => (name === leaders[at] ? [] : [at]));
      for (let steps = 0, open = unsettled(); open.length > 0 && steps < 200; steps++, open = unsettled()) {
        const partition = must(open[random.below(open.length)], 'in range');
        leaders[partition] =
          leaders[partition] === undefined ? planLeaders(registryOf(situation))[partition] : undefined;
      }
      const checks = {
        zones: holders.every(
          (names) => new Set(names.split('').map((name) => zones[nodes.indexOf(name)] ?? name)).size === 3,
        ),
        onlyToNewNode: holders.every((names, at) =>
          names.split('').every((name) => `${before[at]}${nodes.at(-1)}`.includes(name)),
        ),
        reboot: plan({ ...situation, away: nodes.charAt(random.below(count)) }).join() === holders.join(),
        settled: unsettled().length === 0,
        even: (zones !== '' && count % 3 > 0) || (spread(nodes, holders) <= 1 && spread(nodes, leaders) <= 1),
      };
      if (Object.values(checks).includes(false)) wrong.push(JSON.stringify({ ...situation, checks }));
    }
  }
  t.same(wrong.slice(0, 3), []);
});

t.test('a node is replaced once it has been away for long, without a break', async (t) => {
  let nowMs = 0;
  const written: string[] = [];
  const transact: KeyValueStore['transact'] = async (_, operations) => {
    for (const operation of operations) {
      if ('put' in operation) written.push(Buffer.from(operation.value).toString());
    }
    return { succeeded: true, revision: 2, values: [] };
  };
  const placers = ['a', 'd'].map((name) => new ReplicaPlacer({ transact }, { monotonicMs: () => nowMs }, name));
  const later = async (away: string | undefined): Promise<void> => {
    nowMs += NODE_GONE_MS / 2;
    const registry = away === undefined ? undefined : registryOf({ nodes: 'abcd', holders: ['abc'], away });
    for (const placer of placers) await placer.update(registry);
  };
  for (const away of ['c', 'c', '', 'c', 'c', undefined, 'c', 'c']) await later(away);
  t.same(written, []);
  await later('c');
  t.same(written, ['{"holders":[["a","b","d"]]}']);
});

t.test('a node with a full disk is replaced, and gets no replica for a time after that has made room', async (t) => {
  let nowMs = 0;
  let holders = ['abc', 'abc', 'abd'];
  const transact: KeyValueStore['transact'] = async (_, [operation]) => {
    if (operation !== undefined && 'put' in operation) {
      holders = (JSON.parse(Buffer.from(operation.value).toString()) as { holders: string[][] }).holders.map((each) =>
        each.join(''),
      );
    }
    return { succeeded: true, revision: 2, values: [] };
  };
  const placer = new ReplicaPlacer({ transact }, { monotonicMs: () => nowMs }, 'a');
  for (const [full, holds] of [
    ['c', false],
    ['', false],
    ['', true],
  ] as const) {
    await placer.update(registryOf({ nodes: 'abcd', holders, full }));
    t.equal(holders.join().includes('c'), holds);
    nowMs += FULL_NODE_REST_MS / 2;
  }
});
