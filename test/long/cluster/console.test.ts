/** Tests the console, /healthz and /metrics on a node that leads nothing, and on the leader. */
import { Buffer } from 'node:buffer';
import { get } from 'node:http';
import t from 'tap';
import type { ConsoleReport } from '../../../src/admin/monitoring/api/server-report.js';
import { TOKEN_HEADER, type SignInAnswer } from '../../../src/frontend/console/api/messages.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { EncryptedCluster, NAME, NODES } from '../../support/cluster/encrypted-cluster.js';
import { checkAccessibility, needsChromium, openBrowser, screenshots, signedIn, visit } from '../../e2e/console/rig.js';
import { bytesOf } from '../../frontend/s3/operations/fixture.js';
import { until } from '../../support/pool.js';
import type { BucketReport } from '../../../src/admin/buckets/reports.js';
import type { LoginReport } from '../../../src/admin/api/operation-context.js';

t.test('the console of a cluster', { skip: lacksEtcd() }, async (t) => {
  const cluster = await EncryptedCluster.start(t);
  const enable = (node: (typeof NODES)[number]): Promise<ConsoleReport> =>
    cluster.json(node, 'console', 'enable', NAME, '--listen', '127.0.0.1:0');
  const [leader = '', follower = ''] = (await Promise.all(NODES.map(enable))).map(({ url }) => url ?? '');

  await t.test('a node reports on itself', async (t) => {
    const [ofLeader = '', ofFollower = ''] = await Promise.all(
      [leader, follower].map(async (url) => (await fetch(`${url}/metrics`)).text()),
    );
    for (const pool of [NAME, `${NAME}.1`]) t.match(ofLeader, new RegExp(`^ostraka_health\\{.*pool="${pool}"`, 'm'));
    const types = ofLeader.match(/^# TYPE \w+/gm) ?? [];
    t.equal(new Set(types).size, types.length, 'each metric is described once');
    t.match(ofFollower, /^ostraka_cluster_partition_leader\{partition="1".* 0$/m);
    t.match(ofFollower, /^ostraka_cluster_node_online\{node="one",zone="room-one".* 1$/m);
    t.notMatch(ofFollower, /ostraka_health/);
    t.equal((await fetch(`${follower}/healthz`)).status, 200);
    const status = await new Promise((resolve) =>
      get(follower, { headers: { host: 'other.example' } }, (answer) => resolve(answer.resume().statusCode)),
    );
    t.equal(status, 403, 'an unknown host name is refused');
  });

  await t.test('a user reaches the buckets of all partitions, with own rights only', async (t) => {
    const { accessKeyId, secretAccessKey } = await cluster.createKey('alice');
    const answer = await fetch(`${follower}/api/session`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ access_key: accessKeyId, secret_key: secretAccessKey }),
    });
    const headers = {
      cookie: answer.headers.get('set-cookie')?.split(';')[0] ?? '',
      [TOKEN_HEADER]: ((await answer.json()) as SignInAnswer).token,
    };
    const s3 = (method: string, target: string, body?: Buffer): Promise<Response> =>
      fetch(`${follower}/api/s3?target=${encodeURIComponent(target)}`, {
        method,
        headers: { ...headers, 'x-amz-meta-a': 'b  c' },
        body,
      });
    for (const bucket of ['first', 'second']) {
      t.equal((await s3('PUT', `/${bucket}`)).status, 200);
      t.equal((await s3('PUT', `/${bucket}/a%20%C3%A4+(b).html`, bytesOf(300_000))).status, 200);
      const download = await s3('GET', `/${bucket}/a%20%C3%A4+(b).html`);
      t.equal(download.headers.get('content-type'), 'application/octet-stream');
      t.ok(Buffer.from(await download.arrayBuffer()).equals(bytesOf(300_000)));
      t.match(await (await s3('GET', `/${bucket}?prefix=a%20&list-type=2`)).text(), /<Key>a ä\+\(b\)\.html</);
      t.match(await (await s3('GET', `/${bucket}/absent`)).text(), /NoSuchKey/);
    }
    for (const bucket of ['third', 'fourth']) {
      await cluster.json('two', 'bucket', 'create', NAME, bucket);
      t.equal((await s3('PUT', `/${bucket}/a`, bytesOf(10))).status, 403);
    }
    t.match(await (await s3('GET', '/')).text(), /first.*second/);
    t.same(
      (await cluster.json<BucketReport[]>('two', 'bucket', 'list', NAME)).map(({ partition }) => partition).sort(),
      [0, 0, 1, 1],
    );
  });

  await t.test('the operator sees the cluster', needsChromium, async (t) => {
    const page = await openBrowser(t);
    const { url } = await cluster.json<LoginReport>('two', 'console', 'login', NAME);
    t.ok(url.startsWith(follower));
    await page.goto(url);
    await signedIn(page);
    await page.getByRole('link', { name: 'Cluster' }).click();
    await page.getByText('2 of 2 nodes are online, and 2 of 2 partitions are served.').waitFor();
    const rowsOf = async (name: string): Promise<string[]> => {
      const rows = page.getByRole('table', { name }).locator('tbody tr');
      await rows.first().waitFor();
      return rows.allInnerTexts();
    };
    t.match(await rowsOf('Nodes'), [/one.*Online.*room-one.*0, 1/s, /two.*Online.*room-two.*None/s]);
    t.match(await rowsOf('Partitions'), [/Serving\s+one/, /Serving\s+one/]);
    t.match(await rowsOf('Stores'), [/shards\/a/, /shards\/b/, /shards\/c/]);
    t.match(await rowsOf('Members of etcd'), [/Online\s+Leader/]);
    await checkAccessibility(t, page, 'the Cluster page');
    await screenshots(page, 'cluster');
    await visit(page, '#/buckets');
    t.equal((await rowsOf('Buckets')).length, 4);
    await visit(page, '#/buckets/second');
    await page.getByText('Partition', { exact: true }).waitFor();
    await visit(page, '#/overview');
    await screenshots(page, 'cluster-overview');
    t.match(await rowsOf('All partitions'), [/near\s+Healthy\s+one/, /near\.1\s+Healthy\s+one/]);
    await checkAccessibility(t, page, 'the Overview of a cluster');

    await visit(page, '#/buckets/second');
    await page.getByRole('link', { name: 'Browse' }).click();
    await page.getByText('a ä+(b).html').waitFor();
    t.equal(await page.getByLabel('Shown partition').inputValue(), '1');
    const buffer = bytesOf(5_000_000);
    await page
      .locator('input[type=file]')
      .setInputFiles({ name: 'sent.bin', mimeType: 'application/octet-stream', buffer });
    const row = page.getByRole('row').filter({ hasText: 'sent.bin' });
    await row.waitFor();
    await screenshots(page, 'cluster-files');
    const headers = { [TOKEN_HEADER]: await page.evaluate<string>("localStorage.getItem('ostraka-token')") };
    const content = (partition: string, sent = {}) =>
      page.request.get(`${follower}/api/files/content?path=second/sent.bin&partition=${partition}`, { headers: sent });
    const removal = await page.request.post(`${follower}/api/control?partition=1`, {
      headers,
      data: { verb: 'disk-remove', disk: '1' },
    });
    t.match(await removal.text(), /the stores belong to the whole cluster/);
    const download = await content('1', headers);
    t.ok((await download.body()).equals(buffer));
    t.match(download.headers(), { 'content-security-policy': /^sandbox/, 'x-content-type-options': /^nosniff$/ });
    t.same(await (await content('1', { ...headers, range: 'bytes=7-9' })).body(), buffer.subarray(7, 10));
    const refused = await Promise.all([
      content('1'),
      content('0', headers),
      content('2', headers),
      content('x', headers),
    ]);
    t.same(
      refused.map((each) => each.status()),
      [401, 404, 404, 400],
    );
    t.match(await cluster.json('two', 'audit', NAME, '--operation', 'file-upload'), [
      { partition: 1, node: 'one', address: '127.0.0.1' },
    ]);
    await page.getByRole('button', { name: 'More actions' }).click();
    await page.getByText('Take a snapshot').click();
    await page.getByRole('dialog').getByRole('textbox').fill('whole');
    await page.getByRole('button', { name: 'Take it' }).click();
    await page.getByText('"whole" was taken').waitFor();
    t.match(await cluster.json('two', 'status', NAME), { partitions: [{ snapshots: 1 }, { snapshots: 1 }] });
    await page.getByLabel('Shown partition').selectOption('0');
    await page.getByRole('link', { name: 'first' }).waitFor();
    await visit(page, '#/access/audit');
    await page.getByText('file-upload').waitFor();
  });

  await t.test("the cluster's receivers are sealed in etcd", async (t) => {
    await cluster.json('two', 'alert', 'add', NAME, '--webhook', `${leader}/secret-topic`, '--level', 'critical');
    t.match(await cluster.json('one', 'alert', 'list', NAME), [{ id: 1, receiver: `${leader}/…` }]);
    const stored = JSON.stringify(await cluster.etcd.etcdctl(['get', '--prefix', `/ostraka/${NAME}/registry/`]));
    t.match(stored, /settings\/alerts/);
    t.notMatch(stored, /secret-topic/);
  });

  await t.test('a node without etcd is not healthy', async (t) => {
    await cluster.etcd.members[0]?.kill();
    await t.resolves(
      until('the health check fails', async () => (await fetch(`${follower}/healthz`)).status === 503, 120_000),
    );
    t.match(await (await fetch(`${follower}/metrics`)).text(), /^ostraka_cluster_etcd_reachable\{.* 0$/m);
  });
});
