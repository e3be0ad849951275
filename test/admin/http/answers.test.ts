/** Checks the answers of a real pool against the table's schemas, and against what the command prints. */
import { isDeepStrictEqual } from 'node:util';
import t, { type Test } from 'tap';
import * as v from 'valibot';
import { wholeClusterOperations } from '../../../src/admin/service/whole-cluster.js';
import { must } from '../../../src/base/assert.js';
import { operations } from '../../../src/admin/operations.js';
import { lacking } from '../../support/place.js';
import { startWebhook } from '../monitoring/alerts/rig.js';
import { until } from '../../support/pool.js';
import { ApiRig, EVERYTHING } from './rig.js';
import { changeDisks, tour, type Call } from './tour.js';

const skip = await lacking();
const rig = await ApiRig.create(t, { mounted: skip === false });
const token = await rig.token('all', { scope: EVERYTHING });
const called = new Set<string>();

/** Returns a client whose answers must be as declared. Parsing drops a field that is not. */
function checking(t: Test): Call {
  return async (verb, fields) => {
    const answer = await rig.client(token).call(verb, fields);
    const { output, issues = [] } = v.safeParse(must(operations.get(verb), 'it is in the table').answer, answer);
    const faults = issues.map((issue) => `${v.getDotPath(issue) ?? ''}: ${issue.message}`);
    t.strictSame(faults.length > 0 ? faults : answer, faults.length > 0 ? [] : output, verb);
    called.add(verb);
    return answer;
  };
}

t.test('the answers are as the table declares them', async (t) => {
  await tour(checking(t));
});

t.test('the answers about what protects the pool are as the table declares them', async (t) => {
  const call = checking(t);
  const { id } = await call('alert-add', { type: 'webhook', target: (await startWebhook(t)).url });
  await call('alert-set', { id, level: 'info' });
  await call('alert-list', {});
  await call('scrub-schedule', { days: 0 });
  await call('doctor', {});
  await call('doctor-dismiss', { id: 'scrub' });
  await call('alert-remove', { id });
  await call('console-password', {});
  await t.rejects(call('alert-add', { type: 'command' as 'mail', target: '/bin/true' }), 'no request adds a program');
});

t.test('dedup refuses invalid and internal options', async (t) => {
  for (const options of [
    { directory: 99_999 },
    { automatic: true },
    { path: 5 },
    { path: '/.ostraka' },
    { dryRun: 'yes' },
    { rate: -1 },
  ]) {
    await t.rejects(rig.client(token).call('job', { kind: 'dedup', action: 'start', options }), { code: 'EINVAL' });
  }
});

t.test('GET status answers what status --json prints', async (t) => {
  const MOVING =
    /^(\w+_bytes|free_inodes|counted_at|level|log|front_end|(synced|replica)_position|rate_per_second|load|requests)$/;
  const steady = (status: unknown): unknown =>
    JSON.parse(JSON.stringify(status, (name, value: unknown) => (MOVING.test(name) ? typeof value : value)));
  let before: unknown;
  let printed: unknown;
  let body: unknown;
  // A conversion or an index backup may still be changing the status.
  await until(
    'the status is steady',
    async () => {
      before = (await rig.send('status', token)).body;
      printed = await rig.pool.json(['status', rig.pool.name]);
      ({ body } = await rig.send('status', token));
      return isDeepStrictEqual(steady(before), steady(body));
    },
    120_000,
  );
  t.strictSame(steady(body), steady(printed));
  t.match(JSON.stringify(body), /"kind":"scrub".*"bad_records":0/, "it has a job's result in snake_case");
});

t.test('the answers about disks are as the table declares them', async (t) => {
  await changeDisks(checking(t), rig.pool.root);
});

t.test('few operations were left out', async (t) => {
  const needMore = [
    'cluster-report',
    'bucket-ranges',
    'bucket-move',
    'bucket-split',
    ...wholeClusterOperations.map(({ name }) => name),
    'alert-test',
    'lost-put-back',
    'lost-from-backup',
    'lost-give-up',
    'share-locate',
    'encryption-slots',
    'encryption-change',
  ];
  const testedElsewhere = [
    'console',
    'restart',
    'stop',
    'snapshot-more',
    'apply-more',
    'backup-more',
    'backup-promote',
    'backup-forget',
  ];
  const onlyOnSocket = [
    'send',
    'receive',
    'backup-access',
    'backup-serve',
    'stream-exchange',
    'server-start',
    'server-listen',
    'server-reload',
    'server-store',
  ];
  t.same(
    new Set(operations.all.map(({ name }) => name).filter((name) => !called.has(name))),
    new Set([...needMore, ...testedElsewhere, ...onlyOnSocket]),
  );
});
