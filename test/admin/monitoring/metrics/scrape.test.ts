/** A real Prometheus scrapes a real pool, and evaluates the shipped rules and dashboard. */
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { randomBytes } from 'node:crypto';
import { readFile, rename, writeFile } from 'node:fs/promises';
import t from 'tap';
import { until } from '../../../support/pool.js';
import { S3Pool } from '../../../support/s3-pool.js';
import { Prometheus, promtool, RULES, seriesOf, shipped } from './prometheus.js';

const FILE_BYTES = 3_000_000;
const OBJECT_BYTES = 1_000_000;
/** Only real hardware has a SMART state. pool-metrics.test.ts covers these metrics. */
const NEEDS_HARDWARE = ['ostraka_disk_smart_failing', 'ostraka_disk_smart_warning'];
/** Only a pool with a backup has these. pool-metrics.test.ts covers them too. */
const NEED_BACKUP = [
  'ostraka_backup_overdue',
  'ostraka_backup_failed',
  'ostraka_backup_damaged',
  'ostraka_backup_at_risk',
  'ostraka_backup_mass_change',
  'ostraka_backup_vanished_points',
];

const s3 = await S3Pool.create(t);
const { pool } = s3;
const { url } = (await pool.json(['console', 'enable', pool.name, '--listen', '127.0.0.1:0'])) as { url: string };
const { host } = new URL(url);
const prometheus = await Prometheus.start(t, pool.scratch('prometheus'), host);
const scrape = async (): Promise<string> => (await fetch(`http://${host}/metrics`)).text();

await t.test('the rules are valid', async (t) => {
  t.match(await promtool(['check', 'rules', '--lint-fatal', RULES]), { code: 0, output: /SUCCESS/ });
});

await t.test('a healthy pool has valid metrics that count what its front ends did', async (t) => {
  await pool.ostraka(['bucket', 'create', pool.name, 'private-bucket']);
  await writeFile(pool.at('private-file'), randomBytes(FILE_BYTES));
  const object = { Bucket: 'private-bucket', Key: 'private-key' };
  await s3.client.send(new PutObjectCommand({ ...object, Body: randomBytes(OBJECT_BYTES) }));
  await (await s3.client.send(new GetObjectCommand(object))).Body?.transformToByteArray();
  await (await fetch(`${s3.endpoint}/private-bucket?private-parameter`, { method: 'PATCH' })).text();
  await pool.ostraka(['scrub', pool.name, '--watch']);
  const text = await scrape();
  t.same(await promtool(['check', 'metrics'], text), { code: 0, output: '' });
  t.notMatch(text, /private-|admin/, 'no label names a file, bucket or user');
  const series = Object.fromEntries(seriesOf(text));
  t.has(series, {
    'health{health="good"}': 1,
    'health{health="degraded"}': 0,
    disks_may_fail: 2,
    mount_written_bytes_total: FILE_BYTES,
    s3_received_bytes_total: OBJECT_BYTES,
    's3_request_duration_seconds_count{operation="PutObject"}': 1,
    's3_request_duration_seconds_bucket{operation="GetObject",le="+Inf"}': 1,
    's3_request_duration_seconds_count{operation="Unknown"}': 1,
    's3_responses_total{status="2xx"}': 2,
    'job_state{kind="scrub",state="done"}': 1,
  });
  t.ok(Number(series.s3_sent_bytes_total) >= OBJECT_BYTES);
  t.ok(Number(series['job_last_success_timestamp_seconds{kind="scrub"}']) > 0);
  const manual = await readFile(shipped('../reference/metrics.md'), 'utf8');
  const names = [...text.matchAll(/^# TYPE ostraka_(\w+)/gm)].map(([, name = '']) => name);
  const undocumented = names.filter((name) => !new RegExp(`\`${name}[\`{]`).test(manual));
  t.same(undocumented, []);
});

await t.test('Prometheus sees a pulled disk, and the rules name it', async (t) => {
  const disk = pool.disks[1] ?? '';
  await rename(disk, `${disk}.pulled`);
  const alerts = async (name: string): Promise<unknown[]> => [
    ...((await prometheus.rules()).find((rule) => rule.name === name)?.alerts ?? []),
  ];
  const raised = async (): Promise<boolean> =>
    (await alerts('OstrakaDiskOffline')).length * (await alerts('OstrakaPoolDegraded')).length > 0;
  await until('the alerts are raised', raised, 90_000);
  t.match(await alerts('OstrakaDiskOffline'), [{ annotations: { description: `Reconnect or replace ${disk}` } }]);
  t.same(await alerts('OstrakaNoRedundancyLeft'), []);
  t.same(await prometheus.query('last_over_time(ostraka_disks_may_fail[1m])'), [1]);
  t.same(await promtool(['check', 'metrics'], await scrape()), { code: 0, output: '' });
});

await t.test('every expression of the rules and the dashboard works, and uses only metrics that exist', async (t) => {
  const { panels } = JSON.parse(await readFile(shipped('grafana-dashboard.json'), 'utf8')) as {
    panels: { targets?: { expr: string }[] }[];
  };
  const charts = panels
    .flatMap(({ targets = [] }) => targets)
    .map(({ expr }) =>
      expr.replaceAll('$instance', host).replaceAll('$pool', pool.name).replaceAll('$__rate_interval', '5m'),
    );
  const rules = await prometheus.rules();
  for (const { name, health, query } of rules) {
    t.not(health, 'err', name);
    await prometheus.query(query);
  }
  const names = new Set(
    [...charts, ...rules.map(({ query }) => query)].flatMap((each) => each.match(/ostraka_\w+/g) ?? []),
  );
  // The random operator on a cluster tries these.
  const needCluster = [...names].filter((name) => name.startsWith('ostraka_cluster_'));
  const needGrowth = ['ostraka_full_in_seconds', 'ostraka_backup_full_in_seconds'];
  for (const name of [...NEEDS_HARDWARE, ...NEED_BACKUP, ...needCluster, ...needGrowth]) names.delete(name);
  for (const name of names) t.not((await prometheus.query(`last_over_time(${name}[5m])`)).length, 0, `${name} exists`);
  for (const chart of charts) {
    // These two charts are empty unless a job runs or a limit is reached.
    const mayBeEmpty = /job_progress|s3_refusals/.test(chart);
    await until(`${chart} has data`, async () => (await prometheus.query(chart)).length > 0 || mayBeEmpty);
  }
});

await t.test('a second pulled disk leaves no redundancy', async (t) => {
  const disk = pool.disks[2] ?? '';
  await rename(disk, `${disk}.pulled`);
  const raised = async (): Promise<boolean> =>
    (await prometheus.query('ALERTS{alertname="OstrakaNoRedundancyLeft"}')).length === 1;
  await until('the alert is raised', raised, 90_000);
  t.equal((await s3.status()).disks_may_fail, 0);
});
