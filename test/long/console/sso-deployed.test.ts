/**
 * Single sign-on as it is deployed: behind a proxy that ends TLS, after a recovery, and while strangers wait for a
 * provider that hangs.
 */
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { ListBucketsCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import type { ConsoleReport } from '../../../src/admin/monitoring/api/server-report.js';
import { needsChromium, openBrowser } from '../../e2e/console/rig.js';
import { CLIENT, FakeProvider } from '../../frontend/s3/sso/fake-provider.js';
import { RealProvider, signInAs } from '../../frontend/s3/sso/real-provider.js';
import { replyOf, type StsReply } from '../../frontend/s3/sts/fixture.js';
import { until } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';
import { startProxy } from './proxy.js';

const STRANGERS = 300;

async function exchange({ endpoint }: S3Pool, token: string): Promise<StsReply> {
  const body = new URLSearchParams({ Action: 'AssumeRoleWithWebIdentity', WebIdentityToken: token });
  return replyOf(await fetch(endpoint, { method: 'POST', body }));
}

t.test(
  'a person signs in through a proxy, and the credentials survive a recovery on a new machine',
  needsChromium,
  async (t) => {
    const s3 = await S3Pool.create(t, { mounted: false });
    const { pool } = s3;
    const { name, disks, root } = pool;
    await mkdir(pool.scratch(), { recursive: true });
    const { url } = (await pool.json(['console', 'enable', name, '--listen', '127.0.0.1:0'])) as ConsoleReport;
    const origin = await startProxy(t, pool.scratch(), new URL(url ?? ''));
    const idp = await RealProvider.start(t, { consoles: [origin], groupsInToken: true });
    await pool.ostraka(['group', 'create', name, 'staff', '--policy', 'read-only']);
    await pool.ostraka(['sso', 'add', name, 'corp', ...idp.arguments]);
    const page = await openBrowser(t, { ignoreHTTPSErrors: true });
    await page.goto(origin);
    await signInAs(page, 'alice');
    await page.getByText('sso:corp:alice').waitFor();
    t.equal(new URL(page.url()).origin, origin);

    const client = s3.clientFor((await exchange(s3, idp.idToken)).credentials);
    await pool.ostraka(['index', 'export', name, pool.scratch('export')]);
    await pool.unmount();
    for (const path of [join(root, 'config'), join(root, 'state'), ...disks.map((disk) => join(disk, 'quorum'))]) {
      await rm(path, { recursive: true, force: true });
    }
    await pool.ostraka(['import', '--disk', ...disks]);
    await pool.ostraka(['recover', name, '--from-index-backup', pool.scratch('export'), '--yes']);
    await pool.ostraka(['s3', 'enable', name, '--listen', '127.0.0.1:0']);
    await s3.start();
    t.same(
      [(await client.send(new ListBucketsCommand({}))).Buckets, (await exchange(s3, idp.idToken)).outcome],
      [[], 'ok'],
    );
  },
);

t.test('requests that wait for a provider do not shut out those with a key', async (t) => {
  const [s3, idp] = await Promise.all([S3Pool.create(t, { mounted: false }), FakeProvider.start(t)]);
  await s3.pool.ostraka(['sso', 'add', s3.pool.name, 'corp', '--issuer', idp.issuer, '--client-id', CLIENT]);
  const held: (() => unknown)[] = [];
  idp.fault = (response) => held.push(() => response.destroy());
  const outcomes: string[] = [];
  const strangers = Array.from({ length: STRANGERS }, () =>
    exchange(s3, idp.token()).then(
      ({ outcome }) => outcomes.push(outcome),
      () => outcomes.push('cut off'),
    ),
  );
  await until('the provider is asked', () => Promise.resolve(held.length > 0));
  for (let i = 0; i < 10; i++) await t.resolves(s3.client.send(new ListBucketsCommand({})));
  idp.fault = (response) => response.destroy();
  for (const release of held) release();
  await Promise.all(strangers);
  t.ok(idp.asked.length < STRANGERS / 10, 'they share their requests to the provider');
  t.notOk(outcomes.includes('ok'));
});
