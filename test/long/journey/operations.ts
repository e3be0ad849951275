/**
 * Calls every operation of the admin table that needs no cluster, on an encrypted pool under the unit of
 * `ostraka systemd install`. The pool "nas" stands for another machine.
 */
import { gzipSync } from 'node:zlib';
import type { Test } from 'tap';
import { AdminClient } from '../../../src/admin/http/client.js';
import { operations, type Verb } from '../../../src/admin/operations.js';
import { wholeClusterOperations } from '../../../src/admin/service/whole-cluster.js';
import { scopeNames } from '../../../src/admin/tokens/scope.js';
import { must } from '../../../src/base/assert.js';
import { changeDisks, runJob, tour, type Call } from '../../admin/http/tour.js';
import { startWebhook, writeScript } from '../../admin/monitoring/alerts/rig.js';
import { eventually, PASSWORD, type Server } from './server.js';

const SERVICE = 'ostraka@lab.service';
/** A port below 1024 needs a capability. */
const API = { host: '127.0.0.1', port: 81 };
const NEED_CLUSTER: readonly Verb[] = [
  'cluster-report',
  'bucket-ranges',
  'bucket-move',
  'bucket-split',
  ...wholeClusterOperations.map(({ name }) => name),
];

/** Sends requests to the pool "lab", and notes the operations that have succeeded. */
class Lab {
  readonly succeeded = new Set<string>();

  constructor(
    readonly server: Server,
    private readonly client: AdminClient,
  ) {}

  readonly call: Call = async (verb, fields, options) => {
    const answer = await this.client.call(verb, fields, options);
    this.succeeded.add(verb);
    return answer;
  };

  /** Runs commands that can succeed only by means of these operations. */
  async shell(verbs: readonly Verb[], script: string): Promise<void> {
    await this.server.shell(script);
    for (const verb of verbs) this.succeeded.add(verb);
  }
}

async function createLab(server: Server): Promise<Lab> {
  await server.shell(`
    mkdir -p /lab/{1..6} /srv/lab
    (umask 077; for key in lab second backup; do head -c 256 /dev/urandom >$key.key; done)
    ostraka init lab --disk /lab/{1..6} --encrypt --key-file lab.key
    ostraka systemd install lab /srv/lab --key-file /root/lab.key --enable`);
  const socket = await server.connect('lab');
  try {
    const named = [...scopeNames(operations)].flatMap(([name, byPattern]) => (byPattern ? [] : [name]));
    const { token } = await socket.request({
      verb: 'token-create',
      name: 'all',
      scope: ['*', ...named],
      readOnly: false,
    });
    const report = await socket.request({ verb: 'console', settings: API });
    const lab = new Lab(server, new AdminClient({ endpoint: report?.url ?? '', token }));
    lab.succeeded.add('console');
    return lab;
  } finally {
    socket.close();
  }
}

async function lostData(t: Test, lab: Lab): Promise<void> {
  const { call, server } = lab;
  await lab.shell(
    ['backup-more', 'backup-access', 'stop'],
    `for name in saved copied hopeless; do head -c 2M /dev/urandom | tee $name >/srv/lab/$name; done
    ostraka backup add lab usb --to /mnt/usb/lab --backup-key-file backup.key
    ostraka backup run lab usb
    ostraka backup ls lab usb
    ostraka unmount lab
    systemctl stop ${SERVICE}
    find /lab/{1..3}/segments -type f -delete
    systemctl start ${SERVICE}`,
  );
  await runJob(call, 'scrub');
  const { files } = await call('lost-list', {});
  const lost = (path: string) => ({ ino: must(files.find((file) => file.path === path)?.ino, `${path} is lost`) });
  const copied = await call('lost-put-back', { file: lost('copied'), copy: '/root/copied', unverified: true });
  t.ok(copied.bytes > 0, 'data comes back from a copy');
  const givenUp = await call('lost-give-up', { files: [lost('hopeless')] });
  t.ok(givenUp.bytes > 0, 'data is given up');
  await call('lost-from-backup', { name: 'usb' });
  await server.shell('cmp saved /srv/lab/saved; cmp copied /srv/lab/copied; rm /srv/lab/hopeless');

  await call('backup-run', { name: 'usb' });
  const { items } = await call('backup-points', { name: 'usb' });
  const { outcome } = await call('backup-forget', { name: 'usb', points: [must(items[0], 'it has a point').point] });
  t.match(outcome, { forgot: { removed_points: 1 } });
}

async function alerts(t: Test, { call }: Lab): Promise<void> {
  const hook = await startWebhook(t);
  const { id } = await call('alert-add', { type: 'webhook', target: hook.url });
  t.match(await call('alert-test', { id }), [{ error: null }]);
  await call('alert-list', {});
  await call('alert-set', { id, level: 'critical' });
  await call('alert-remove', { id });
  await call('target-add', { name: 'live', kind: 'webhook', url: hook.url });
  await call('target-test', { name: 'live' });
  await call('doctor', {});
  await call('doctor-dismiss', { id: 'alerts' });
  await call('scrub-schedule', { days: 30 });
}

async function streams(lab: Lab): Promise<void> {
  // This ssh runs the other machine's command here. long/backups/systemd tests the real one.
  await writeScript(lab.server.container.file('/usr/local/bin/ssh'), 'for last; do :; done; exec $last');
  await lab.shell(
    ['send', 'receive', 'stream-exchange', 'backup-serve'],
    `ostraka send lab first --path photos/inside >stream
    ostraka receive nas --into received <stream
    cmp /srv/lab/photos/inside/c /srv/nas/received/c
    ostraka backup add nas vault --path restored --to ssh://vault/lab/mirror
    ostraka backup run nas vault
    diff -r /srv/nas/restored /srv/lab/mirror`,
  );
  await lab.call('backup-promote', { path: '/mirror' });
  await lab.server.shell('touch /srv/lab/mirror/writable');
}

async function pagedDiff(t: Test, { call, server }: Lab): Promise<void> {
  await server.shell('long=$(printf %0250d 0); mkdir -p /srv/lab/$long/$long/$long; cd $_; touch "$long"{1..100}');
  const options = { task: 'diff' };
  const first = await call('snapshot-diff', { from: 'first' }, options);
  t.notOk(first.done, 'the long paths do not fit on one page');
  await eventually('the diff ends', async () => (await call('snapshot-more', {}, options)).done);
}

async function pagedApply(t: Test, { call }: Lab): Promise<void> {
  const entries = Array.from({ length: 2000 }, (_, at) => ({
    kind: 'user',
    name: `user-${at}`,
    field: 'exists',
    line: 1,
    value: true,
  }));
  const contents = gzipSync(JSON.stringify({ name: 'paged', entries, mistakes: [] })).toString('base64');
  const options = { task: 'apply' };
  const first = await call('apply-config', { contents, prune: false, dryRun: true, atStart: false }, options);
  t.notOk(first.done, 'the changes do not fit on one page');
  await eventually('the dry run ends', async () => (await call('apply-more', {}, options)).done);
}

/** Makes the pool that of an S3 server, and copies one of its buckets to "nas". */
async function migration(t: Test, { server, succeeded }: Lab): Promise<void> {
  const socket = await server.connect('lab');
  try {
    const options = { listen: { host: '127.0.0.1', port: 80 }, console: API };
    await socket.request({ verb: 'server-start', user: 'admin', password: PASSWORD, options });
    await socket.request({ verb: 'server-store' });
    await socket.request({ verb: 'server-listen' });
    await socket.request({ verb: 'server-reload' });
    succeeded.add('server-start').add('server-listen').add('server-reload').add('server-store');
  } finally {
    socket.close();
  }

  const nas = await server.connect('nas');
  t.teardown(() => nas.close());
  const source = { from: 'http://localhost', credentials: { accessKeyId: 'admin', secretAccessKey: PASSWORD } };
  const flags = { dryRun: false, delete: false, newAddress: false };
  await nas.request({ verb: 'migrate-start', bucket: 'published', ...source, ...flags });
  await eventually('the migration ends', async () => {
    const { items } = await nas.request({ verb: 'migrate-list', after: '' });
    return items.some(({ ended_at: end }) => end !== null);
  });
  await server.shell('cmp /srv/lab/copy/b /srv/nas/published/b');
}

export async function callEveryOperation(t: Test, server: Server): Promise<void> {
  const lab = await createLab(server);
  const { call } = lab;
  await lostData(t, lab);
  await tour(call);
  await alerts(t, lab);
  await streams(lab);
  await pagedDiff(t, lab);
  await pagedApply(t, lab);
  t.match(await call('share-locate', { path: '/photos/a/b' }), { bucket: 'photos', key: 'a/b' });
  await call('console-password', { operator: { name: 'admin', password: PASSWORD } });
  await lab.shell(
    ['encryption-slots', 'encryption-change', 'restart'],
    `ostraka encryption add-key lab --key-file lab.key --new-key-file second.key
    systemctl reload ${SERVICE}`,
  );
  await changeDisks(call, '/lab', server.container.file('/lab'));
  await migration(t, lab);

  const verbs = operations.all.map(({ name }) => name);
  const leftOut = verbs.filter((verb) => !lab.succeeded.has(verb));
  t.same(leftOut.toSorted(), NEED_CLUSTER.toSorted(), 'only the operations of a cluster are left out');
  t.equal(await server.container.show(SERVICE, 'NRestarts'), '0');
  t.same(await server.faults('lab'), []);
}
