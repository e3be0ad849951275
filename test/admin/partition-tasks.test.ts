/** A request for all partitions says what it has covered, and a change outlasts its caller (I15, I16). */
import t from 'tap';
import { PartitionTasks } from '../../src/admin/api/partition-tasks.js';
import type { PartitionsPage } from '../../src/admin/api/partitions-page.js';
import { partitionSteps } from '../../src/admin/api/reach.js';
import { operations } from '../../src/admin/operations.js';
import type { AnyRequest, Partitions } from '../../src/admin/api/operation.js';
import { systemClock } from '../../src/base/async/clock.js';
import { OperatingError, refuse } from '../../src/base/errors.js';
import { SUBCODES } from '../../src/base/subcodes.js';

type Leader = (partition: number, request: AnyRequest) => unknown;

function begin(request: AnyRequest, leader: Leader, connection = new AbortController().signal) {
  const tasks = new PartitionTasks(systemClock, () => undefined);
  const reach = (ended: AbortSignal): Partitions => ({
    count: () => 3,
    ask: async (partition, sent) => (ended.aborted ? refuse('ECANCELED', 'it has ended') : leader(partition, sent)),
  });
  return {
    tasks,
    connection,
    first: tasks.begin({ ...operations.parse(request), connection, caller: undefined }, reach),
  };
}

async function complete(request: AnyRequest, leader: Leader): Promise<PartitionsPage> {
  const { tasks, connection, first } = begin(request, leader);
  let page = await first;
  while (!page.done) page = partitionSteps().join(page, await tasks.more(connection));
  return page;
}

const totalsOf = ({ covered, absent, missing, gaps }: PartitionsPage) => ({
  covered,
  absent,
  missing,
  gaps: gaps.length,
});

t.test('only a partition that says so is absent', async (t) => {
  const page = await complete({ verb: 'lock-show', path: '/a' }, (partition) => {
    if (partition === 2) return {};
    throw new OperatingError('ENOENT', 'gone', { subcode: partition === 1 ? SUBCODES.notHere : undefined });
  });
  t.same(totalsOf(page), { covered: [2], absent: [1], missing: [0], gaps: 0 });
});

t.test('a change goes on without its caller', async (t) => {
  const caller = new AbortController();
  const finished: number[] = [];
  const { first } = begin(
    { verb: 'backup-run', name: 'far' },
    (partition, { verb }) => {
      caller.abort();
      if (verb === 'backup-more') finished.push(partition);
      return { done: verb === 'backup-more', outcome: null };
    },
    caller.signal,
  );
  await first;
  t.same(finished, [0, 1, 2]);
});

t.test('all run once more if keys have moved meanwhile', async (t) => {
  let runs = 0;
  await complete({ verb: 'backup-run', name: 'far' }, () => {
    runs++;
    return { done: true, outcome: { ran: { bucket_map: runs === 1 ? 'old' : 'new' } } };
  });
  t.equal(runs, 6);
});

t.test('the parts of a snapshot', async (t) => {
  const sent = new Set<string>();
  await complete({ verb: 'snapshot-create' }, (_, request) => sent.add(JSON.stringify(request)));
  t.match([...sent], { length: 1, 0: /"name":"2.*"identity":"\w{32}"/ }, 'get one name and one identity');

  const part = (name: string, { identity = 'one', at = 0, partitions = 3, map = 1 } = {}) => ({
    name,
    created_at: at,
    scheduled: true,
    cluster: { identity, partitions, bucket_map: map },
  });
  const restore = async (parts: (object | undefined)[], whole = false) => {
    const page = await complete(
      { verb: 'snapshot-restore', name: 'a', path: ['box'], to: ['box'] },
      (partition, { verb }) => {
        const own = parts[partition] ?? refuse('ENOTCONN', 'it has no leader');
        return { whole, done: true, items: verb === 'snapshot-list' ? [own] : [] };
      },
    );
    return totalsOf(page);
  };
  const other = part('b', { identity: 'two' });
  t.same(
    await restore([part('a'), part('b', { at: 9999 }), other]),
    { covered: [0, 1], absent: [], missing: [2], gaps: 0 },
    'match by identity, and not by time',
  );
  t.same(
    await restore([part('a', { partitions: 1 }), other, undefined]),
    { covered: [0], absent: [1, 2], missing: [], gaps: 0 },
    'are not expected of newer partitions',
  );
  t.same(
    await restore([part('a'), other, undefined], true),
    { covered: [0], absent: [1, 2], missing: [], gaps: 0 },
    'are not needed for what one has whole',
  );
  t.same(
    await restore([part('a'), undefined, part('a', { at: 60, map: 2 })]),
    { covered: [0, 2], absent: [], missing: [1], gaps: 1 },
    'may lack keys that moved',
  );
  t.same(
    await restore([part('a'), part('a'), part('a', { at: 60, identity: 'two' })]),
    { covered: [0, 1, 2], absent: [], missing: [], gaps: 1 },
    'are not made one by their name',
  );

  const changes: AnyRequest[] = [];
  const change = (request: AnyRequest, last: object) =>
    complete(request, (partition, sent) => {
      if (sent.verb !== 'snapshot-list') changes.push(sent);
      return { done: true, items: [partition === 2 ? last : part('a')] };
    });
  const rollback = { verb: 'snapshot-rollback', name: 'a' };
  await t.rejects(change(rollback, other), /nothing was rolled back, because of partition 2/);
  t.same(changes, []);
  await change(rollback, part('a'));
  t.match(
    [...new Set(changes.map(({ identity }) => identity))],
    { length: 1, 0: /^\w{32}$/ },
    'also before a rollback',
  );
  t.same(
    (await change({ verb: 'snapshot-hold', name: 'a', until: 1 }, other)).missing,
    [2],
    'are all needed for a hold',
  );
});

t.test('a request reaches only as far as its operation allows', async (t) => {
  t.throws(() => operations.parse({ verb: 'key-list', on_host: 'h1' }), /no such field/);
  t.throws(() => operations.parse({ verb: 'disk-remove', disk: '1', all_partitions: true }), /no such field/);
});
