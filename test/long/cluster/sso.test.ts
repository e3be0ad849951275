/**
 * Tests single sign-on in a cluster: through either node, for the buckets of both partitions, and over a change of
 * leader.
 */
import t from 'tap';
import type { BucketReport } from '../../../src/admin/buckets/reports.js';
import type { ProviderReport } from '../../../src/admin/sso/settings.js';
import type { ConsoleReport } from '../../../src/admin/monitoring/api/server-report.js';
import { needsChromium, openBrowser } from '../../e2e/console/rig.js';
import { codeOf } from '../../frontend/s3/operations/fixture.js';
import { replyOf } from '../../frontend/s3/sts/fixture.js';
import { EncryptedCluster, NAME } from '../../support/cluster/encrypted-cluster.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { RealProvider } from '../../frontend/s3/sso/real-provider.js';

const BUCKETS = ['first', 'second'];

t.test('single sign-on in a cluster', { skip: lacksEtcd() || needsChromium.skip }, async (t) => {
  const cluster = await EncryptedCluster.start(t);
  const origin =
    (await cluster.json<ConsoleReport>('two', 'console', 'enable', NAME, '--listen', '127.0.0.1:0')).url ?? '';
  const idp = await RealProvider.start(t, { consoles: [origin], groupsInToken: true });
  await cluster.json('two', 'group', 'create', NAME, 'staff', '--policy', 'own-buckets');
  const { arn } = await cluster.json<ProviderReport>('two', 'sso', 'add', NAME, 'corp', ...idp.arguments);
  const page = await openBrowser(t, { ignoreHTTPSErrors: true });
  await page.goto(origin);
  await page.getByRole('button', { name: 'Sign in with corp' }).click();
  await page.getByLabel('Login').fill('alice');
  await cluster.move('two');
  await page.getByRole('button', { name: 'Continue' }).click();
  await page.getByText('sso:corp:alice').waitFor();

  const send = (method: string, path: string, body = ''): Promise<{ status: number; text: string }> => {
    const headers = "{ 'content-type': 'application/json', 'x-console-token': localStorage.getItem('ostraka-token') }";
    const request = `fetch('${path}', { method: '${method}', headers: ${headers}, body: '${body}' })`;
    return page.evaluate(
      `${request}.then(async (response) => ({ status: response.status, text: await response.text() }))`,
    );
  };
  for (const bucket of BUCKETS) {
    t.equal((await send('PUT', `/api/s3?target=/${bucket}`)).status, 200);
    t.equal((await send('PUT', `/api/s3?target=/${bucket}/a`, 'content')).status, 200);
    const shared = await send('POST', '/api/share', JSON.stringify({ bucket, key: 'a', seconds: 60 }));
    t.equal(await (await fetch((JSON.parse(shared.text) as { url: string }).url)).text(), 'content');
  }
  t.same(
    (await cluster.json<BucketReport[]>('two', 'bucket', 'list', NAME)).map(({ partition }) => partition).sort(),
    [0, 1],
  );

  const query = new URLSearchParams({
    Action: 'AssumeRoleWithWebIdentity',
    WebIdentityToken: idp.idToken,
    RoleArn: arn,
  });
  const { credentials } = await replyOf(
    await fetch(`${cluster.endpoints.one}/?${query.toString()}`, { method: 'POST' }),
  );
  const client = cluster.client('one', credentials);
  const lists = (): Promise<string[]> => Promise.all(BUCKETS.map((Bucket) => codeOf(client.listObjects({ Bucket }))));
  t.same(await lists(), ['none', 'none']);
  await cluster.json('one', 'sso', 'remove', NAME, 'corp');
  t.same(await lists(), ['InvalidToken', 'InvalidToken']);
  t.equal((await send('PUT', '/api/s3?target=/second/b')).status, 401);
});
