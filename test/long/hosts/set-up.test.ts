/**
 * The commands that set hosts up name what is wrong, change nothing then, and can be killed at any step and repeated.
 */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { once } from 'node:events';
import { readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { exists } from '../../../src/base/owned-files.js';
import type { ClusterReport } from '../../../src/admin/monitoring/api/cluster-report.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { until, unbundledProgram } from '../../support/pool.js';
import { kill } from '../../support/run.js';

const CREATE = 'ostraka cluster create big --advertise h1 --disk /mnt/a --partitions 2';
const joining = (host: string, file = '../invitation'): string =>
  `ostraka cluster join big --invite-file ${file} --advertise ${host} --disk /mnt/a`;
const SKEWED = new URL('../../support/cluster/rig/skewed-clock.js', import.meta.url).href;
const WAIT_MS = 300_000;

t.test('setting up hosts', { skip: lacksOwnNetwork || lacksEtcd(), timeout: 3_000_000 }, async (t) => {
  const machines = await Machines.create(t, 4);
  const file = (host: string, path: string): string => join(machines.folder(host), path);
  const refusal = async (host: string, line: string): Promise<string> => {
    const { code, stderr } = await machines.run(host, line, true);
    return code === 0 ? 'it succeeded' : stderr;
  };
  /** Kills the command as soon as each of these holds, and finally lets it finish. */
  const interrupt = async (
    host: string,
    line: string,
    marks: readonly (string | (() => Promise<boolean>))[],
  ): Promise<void> => {
    for (const mark of marks) {
      const child = machines.start(host, `${line} 2>${file(host, 'errors')}`);
      const ended = once(child, 'exit');
      const isDue = async (): Promise<boolean> =>
        child.exitCode !== null || (typeof mark === 'string' ? exists(file(host, mark)) : mark());
      await until('the command has got that far', isDue, WAIT_MS, 5);
      if (child.exitCode === null) kill(-(child.pid ?? NaN), 'SIGKILL');
      const [code] = (await ended) as [number | null];
      const failure = code ? await readFile(file(host, 'errors'), 'utf8') : undefined;
      t.equal(failure, undefined, `${host} does not fail before ${String(mark).slice(0, 40)}`);
    }
    await machines.run(host, line);
  };
  const steps = [
    'config/big.host/ca.key',
    'config/big.host/host.crt',
    'mnt/a/ostraka.superblock',
    'config/big-store.json',
    'run/big.host-pid',
  ];
  const report = (host: string): Promise<ClusterReport> => machines.json(host, 'ostraka cluster status big');
  const healthy = (host: string): Promise<void> =>
    until(
      'the cluster is healthy',
      () => machines.run(host, 'ostraka cluster status big --check').then(Boolean),
      WAIT_MS,
    );

  await interrupt('h1', CREATE, steps);
  await machines.run('h1', `${CREATE}; cp config/big.host/invitation ..`);
  t.match(await refusal('h1', `${CREATE} --hosts 5`), /set up with other options/);
  t.match(await refusal('h1', 'ostraka cluster status big'), /1 of its 3 hosts have joined/);

  await t.test('what keeps a machine out is named', async (t) => {
    const good = (await readFile(join(machines.root, 'invitation'), 'utf8')).trim();
    const [prefix, body = ''] = good.split('.');
    const fields = JSON.parse(Buffer.from(body, 'base64url').toString()) as { expires: number };
    const withText = async (text: string): Promise<string> => {
      await writeFile(file('h2', 'other'), text);
      return refusal('h2', joining('h2', 'other'));
    };
    const changed = (change: object): string =>
      `${prefix}.${Buffer.from(JSON.stringify({ ...fields, ...change })).toString('base64url')}`;
    t.match(await withText(good.slice(0, -40)), /invitation is wrong: this is none, or only a part/);
    t.match(await withText(changed({ cluster: 'small' })), /invitation is wrong: it is for cluster "small"/);
    t.match(
      await withText(changed({ expires: fields.expires + 1 })),
      /invitation is wrong: cluster "big" has not issued it/,
    );
    await machines.run(
      'h2',
      'openssl req -x509 -newkey ed25519 -nodes -keyout other.key -subj /CN=other -out other.crt',
    );
    t.match(
      await withText(changed({ authority: await readFile(file('h2', 'other.crt'), 'utf8') })),
      /invitation is wrong: h1 is no host of the cluster/,
    );
    const skewed = (seconds: number, line: string): string =>
      `SKEW_SECONDS=${seconds} NODE_WORDS='--import=${SKEWED} ${unbundledProgram}' ${line}`;
    t.match(
      await withText((await machines.run('h1', skewed(-7200, 'ostraka cluster invite big'))).stdout),
      /invitation expired at/,
    );
    t.match(await refusal('h2', skewed(7200, joining('h2'))), /clock is .* ahead of that of "h1"/);
    t.match(await refusal('h2', skewed(-600, joining('h2'))), /clock is .* behind that of "h1"/);
    t.match(await refusal('h2', joining(machines.place('h3').address)), /this machine has no such address/);
    for (const [host, port] of [
      ['h1', 9401],
      ['h2', 9404],
      ['h1', 9402],
    ] as const) {
      if (port === 9402) {
        t.same(
          [await exists(file('h2', 'config/big.host')), await readdir(file('h2', 'mnt/a'))],
          [false, []],
          'nothing was changed',
        );
      }
      await machines.run(
        host,
        `nft 'table ip wall { chain in { type filter hook input priority 0; iifname eth0 tcp dport ${port} drop; }; }'`,
      );
      t.match(await refusal('h2', joining('h2')), `port ${port} of ${host} is closed`);
      await machines.run(host, 'nft delete table ip wall');
    }
    t.match(await refusal('h2', `${joining('h2')} --replace h1`), /host "h1" is running/);
  });

  await machines.destroy('h2');
  await interrupt('h2', joining('h2'), steps);
  const hasLogged = async (host: string, text: string): Promise<boolean> => (await machines.logs(host)).includes(text);
  await interrupt('h3', joining('h3'), [
    'config/big.host/hosts.json',
    'run/big.etcd-pid',
    () => machines.run('h3', 'find mnt/a/segments -type f | grep -q .', true).then(({ code }) => code === 0),
    'config/big.json',
  ]);
  await healthy('h3');
  t.equal((await report('h1')).etcd.length, 3);
  t.match(await refusal('h1', 'ostraka cluster retire big --host h2'), /needs 3 hosts/);
  t.match(await refusal('h1', 'ostraka cluster leave big'), /cluster retire big --host h1/);

  await t.test('a host replaces a dead one of the same name and address', async (t) => {
    await machines.destroy('h2');
    t.match(await refusal('h2', joining('h2')), /take its place with --replace h2/);
    await interrupt('h2', `${joining('h2')} --replace h2`, ['config/big.host/hosts.json', 'config/big.json']);
    await machines.run('h2', `${joining('h2')} --replace h2`);
    await healthy('h2');
    t.match(await report('h2'), { hosts: { length: 3 }, etcd: { length: 3 }, nodes: { length: 3 } });
  });

  await t.test('a host restarts what crashes, and replaces a member of etcd that has lost its data', async (t) => {
    const pidOf = async (kind: string): Promise<number> =>
      Number(await readFile(file('h1', `run/big.${kind}-pid`), 'utf8'));
    for (const kind of ['host', 'etcd']) {
      const pid = await pidOf(kind);
      kill(pid, 'SIGKILL');
      await until('it runs again', async () => ![0, pid].includes(await pidOf(kind)), WAIT_MS);
    }
    await healthy('h1');
    await machines.run('h1', 'ostraka cluster stop big');
    await rm(file('h1', 'state/big.etcd'), { recursive: true });
    await machines.run('h1', 'ostraka cluster start big');
    await until(
      'etcd has three members',
      async () => (await report('h1')).etcd.filter(({ online }) => online).length === 3,
      WAIT_MS,
    );
    t.ok(await hasLogged('h1', 'so the member is replaced'));
  });

  await t.test('a dead host is retired', async (t) => {
    await machines.run('h4', joining('h4'));
    await machines.cutPower('h3');
    const isOffline = async (): Promise<boolean> =>
      (await report('h4')).hosts?.find(({ name }) => name === 'h3')?.online === false;
    await until('the host is offline', isOffline, WAIT_MS);
    t.match(await refusal('h4', 'ostraka cluster retire big --host h3'), /add --dead/);
    await interrupt('h4', 'ostraka cluster retire big --host h3 --dead', ['run/big.etcd-pid']);
    await healthy('h4');
    t.same(
      (await report('h4')).hosts?.map(({ name }) => name),
      ['h1', 'h2', 'h4'],
    );
  });

  await t.test('the cluster is recovered after the loss of etcd', async (t) => {
    const hosts = ['h1', 'h2', 'h4'];
    // Without etcd, only a checkpoint or a replica that was closed is sure to have the newest change.
    await machines.run('h1', 'ostraka bucket create big kept && ostraka cluster stop big');
    await Promise.all(hosts.map((host) => machines.cutPower(host)));
    t.match(await refusal('h1', 'ostraka cluster start big --new-etcd'), /still has data/);
    for (const host of hosts) await rm(file(host, 'state/big.etcd'), { recursive: true });
    await machines.run('h1', 'ostraka cluster start big --new-etcd');
    await Promise.all(['h2', 'h4'].map((host) => machines.run(host, 'ostraka cluster start big')));
    await machines.run('h1', 'ostraka recover big --yes');
    await Promise.all(hosts.map((host) => machines.run(host, 'ostraka cluster start big')));
    t.match((await machines.run('h4', 'ostraka bucket list big')).stdout, /kept/);
  });

  const secrets = [
    (JSON.parse(await readFile(file('h1', 'config/big.host/host.json'), 'utf8')) as { secret: string }).secret,
    'PRIVATE KEY',
    'ostraka-invitation',
  ];
  for (const host of ['h1', 'h2']) {
    for (const secret of secrets) t.notOk(await hasLogged(host, secret), 'the logs hold no secret');
  }
});
