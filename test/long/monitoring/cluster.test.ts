/** Tests the commands for a whole cluster on two nodes and two partitions, also while a node or a partition is down. */
import { spawn } from 'node:child_process';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { ClusterAudit, ClusterEvents } from '../../../src/admin/monitoring/api/whole-cluster.js';
import { environmentIn, killAllIn } from '../../data/disk/s3/test-store.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { mainProgram, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { leaderKey } from '../../../src/cluster/api/keys.js';
import { COMMAND_AS_LEADER } from '../../../src/cluster/registry/node-session.js';
import { encodeRegistryRecord } from '../../../src/cluster/registry/records.js';

const SECOND = `${CLUSTER}.1`;
const WAIT_MS = 240_000;

t.test('one cluster to the operator', { skip: lacksEtcd(), timeout: 900_000 }, async (t) => {
  // With this lease, the partition of a killed node stays without a leader until the test ends.
  const { etcd, nodes } = await loopbackCluster(t, 2, ['--partitions', '2', '--lease', '300']);
  const [a, b] = nodes as [LoopbackNode, LoopbackNode];
  await Promise.all([a.lead(0), b.lead(1)]);
  const all = (...words: string[]) => a.ostraka(words, true);
  const script = join(a.folder, 'receiver');
  await writeFile(script, '#!/bin/sh\necho "$OSTRAKA_POOL $OSTRAKA_EVENT_KIND" >> "$0.out"\n', { mode: 0o755 });
  await writeFile(`${script}.out`, '');
  const alerts = async (kind: string): Promise<string[]> =>
    (await readFile(`${script}.out`, 'utf8')).split('\n').filter((line) => line.endsWith(kind));
  const alerted = (kind: string, count: number): Promise<void> =>
    until(kind, async () => (await alerts(kind)).length >= count, WAIT_MS);

  await t.test('the name covers all partitions, and NAME.N one', async (t) => {
    const names = async (): Promise<string[][]> => {
      const { partitions } = await b.json<{ partitions: { snapshots: { name: string }[] }[] }>(
        'snapshot',
        'list',
        CLUSTER,
      );
      return partitions.map(({ snapshots }) => snapshots.map(({ name }) => name));
    };
    t.match(await all('snapshot', 'create', CLUSTER, 'monday'), { code: 0 });
    await a.json('snapshot', 'delete', FIRST, 'monday');
    t.same(await names(), [[], ['monday']]);
    t.match(await all('snapshot', 'delete', CLUSTER, 'monday'), {
      code: 0,
      stdout: /"near" does not exist.*"near.1" is deleted/s,
    });
    t.match(await all('snapshot', 'delete', CLUSTER, 'monday'), { code: 3 });
    await all('snapshot', 'create', CLUSTER, 'held');
    await all('snapshot', 'hold', CLUSTER, 'held', '--until', '1d');
    t.match(await all('snapshot', 'delete', CLUSTER, 'held'), { code: 1 });
    t.same(await names(), [['held'], ['held']]);
    await all('snapshot', 'schedule', CLUSTER, '--yearly', '3');
    await a.json('snapshot', 'schedule', FIRST, '--yearly', '1');
    t.match(await b.json('snapshot', 'schedule', CLUSTER), { partitions: [{ yearly: 1 }, { yearly: 3 }] });
    t.match((await b.ostraka(['status', CLUSTER])).stdout, /near\.1 +node2 .* good/);
    await until('the old leaders follow', async () => (await all('status', CLUSTER, '--check')).code === 0, WAIT_MS);
  });

  await t.test('alerts, events and the audit log follow the leaders', async (t) => {
    await a.json('alert', 'add', FIRST, '--command', script, '--level', 'info');
    await a.json('alert', 'add', CLUSTER, '--command', script, '--level', 'info');
    t.match(
      await b.json('alert', 'test', CLUSTER),
      nodes.map(({ name }) => ({ node: name, error: null })),
    );
    const following = spawn(process.execPath, [mainProgram, 'events', CLUSTER, '--follow'], {
      env: environmentIn(b.folder),
    });
    t.teardown(() => void following.kill());
    let followed = '';
    following.stdout.on('data', (text: Buffer) => (followed += String(text)));
    for (const pool of [FIRST, SECOND]) await a.ostraka(['scrub', pool]);
    await alerted('job-finished', 2);
    await a.lead(1);
    await b.ostraka(['scrub', SECOND]);
    await alerted('job-finished', 3);
    await b.json('snapshot', 'create', SECOND, 'moved');
    const events = await b.json<ClusterEvents['items']>('events', CLUSTER);
    const finished = events.filter(({ kind, message }) => kind === 'job-finished' && /scrub/i.test(message));
    t.same(finished.map(({ node, partition }) => `${node} ${partition}`).sort(), ['node1 0', 'node1 1', 'node2 1']);
    t.same(
      (await alerts('job-finished')).sort(),
      [CLUSTER, SECOND, SECOND].map((pool) => `${pool} job-finished`),
    );
    const scrubs = (): number => followed.split('The scrub finished').length - 1;
    await until('--follow has printed them', async () => scrubs() >= 3, WAIT_MS);
    t.equal(scrubs(), 3);
    const lines = await b.json<ClusterAudit['items']>(
      'audit',
      CLUSTER,
      '--partition',
      '1',
      '--operation',
      'snapshot-create',
    );
    t.same(
      lines.map(({ node }) => node),
      ['node2', 'node2', 'node1'],
    );
  });

  await t.test('it works from another machine', async (t) => {
    const { url } = await b.json<{ url: string }>('console', 'enable', CLUSTER, '--listen', '127.0.0.1:0');
    const { token } = await b.json<{ token: string }>('token', 'create', CLUSTER, 'remote', '--scope', '*');
    const env = { ...environmentIn(b.mountpoint), OSTRAKA_TOKEN: token };
    const remote = async (...words: string[]): Promise<unknown> =>
      JSON.parse((await run(process.execPath, [mainProgram, ...words, '--json', '--endpoint', url], { env })).stdout);
    await remote('snapshot', 'create', CLUSTER, 'remote');
    t.match(await remote('status', CLUSTER), { partitions: [{ pool: CLUSTER }, { pool: SECOND }] });
    t.match(JSON.stringify(await remote('snapshot', 'list', CLUSTER)), /"remote".*"near\.1".*"remote"/);
    t.match(JSON.stringify(await remote('events', CLUSTER)), /"node":"node2"/);
    const audit = ['audit', CLUSTER, '--operation', 'snapshot-create'];
    t.same(await remote(...audit), await a.json(...audit));
  });

  await t.test('a stopped node and a partition without a leader each give one alert', async (t) => {
    await b.ostraka(['stop', CLUSTER]);
    for (const verb of ['audit', 'events']) {
      t.match(await all(verb, CLUSTER), { code: 1, stdout: /node1/, stderr: /"node2" gave no answer/ });
    }
    t.match(await all('status', CLUSTER, '--check'), { code: 7, stdout: /"node2" is offline.*degraded/s });
    // A command that holds the partition keeps every node from leading it.
    const kv = await etcd.connect(CLUSTER);
    const held = { put: leaderKey(1), value: encodeRegistryRecord({ node: COMMAND_AS_LEADER, pid: null }) };
    do await kv.transact([], [{ delete: held.put }]);
    while (!(await kv.transact([{ key: held.put, createRevision: 0 }], [held])).succeeded);
    await alerted('node-offline', 1);
    await alerted('partition-unserved', 1);
    t.match(await all('alert', 'list', CLUSTER), { code: 1, stderr: /Partition 1 gave no answer: it has no leader/ });
    await kv.transact([], [{ delete: held.put }]);
    await b.ostraka(['serve', CLUSTER]);
    await alerted('resolved', 2);
    t.same(await alerts('partition-unserved'), [`${CLUSTER} partition-unserved`]);
    t.same(await alerts('node-offline'), [`${CLUSTER} node-offline`]);
  });

  await t.test("a new partition gets the schedule of partition 0, and the cluster's receivers", async (t) => {
    await a.json('cluster', 'partition', 'add', CLUSTER);
    await a.lead(2);
    t.match(await b.json('snapshot', 'schedule', CLUSTER), {
      partitions: [{ yearly: 1 }, { yearly: 3 }, { yearly: 1 }],
    });
    await b.ostraka(['scrub', `${CLUSTER}.2`]);
    await alerted(`${CLUSTER}.2 job-finished`, 1);
    await b.json('alert', 'remove', CLUSTER, '1');
    t.same(await a.json('alert', 'list', CLUSTER), []);
    t.match(await a.json('alert', 'list', FIRST), [{ id: 1 }]);
  });

  await t.test('a partition that gives no answer is named', async (t) => {
    await b.lead(1);
    await a.ostraka(['check', SECOND]);
    const finished = async (): Promise<string[]> => {
      const events = await a.json<ClusterEvents['items']>('events', FIRST, '--partition', '1');
      return events.flatMap(({ message }) => /^The (scrub|check) finished/.exec(message)?.[1] ?? []);
    };
    await until('the check is recorded', async () => (await finished()).includes('check'), WAIT_MS);
    t.same(await finished(), ['scrub', 'scrub', 'check'], "a leader that returns does not report another's job again");
    // The daemon would resign when its node dies, and the node would do so for the daemon.
    const report = await a.report();
    for (const each of [report.nodes[1], report.partitions[1]]) {
      process.kill(must(each?.pid ?? undefined, 'it runs'), 'SIGSTOP');
    }
    await killAllIn(b.folder);
    t.match(await all('status', CLUSTER), {
      code: 1,
      stdout: /near\.1 +node2 .* unknown.*near\.1 gave no answer.*failing/s,
    });
    t.match(await all('audit', CLUSTER), { code: 1, stderr: /"node2" gave no answer/ });
    t.match(await all('snapshot', 'create', CLUSTER), {
      code: 1,
      stdout: /of pool "near"\./,
      stderr: /failed for pool "near\.1"/,
    });
  });
});
