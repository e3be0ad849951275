/** Follows, cancels and inspects migrations on the console's page Buckets. */
import { CreateBucketCommand, CreateMultipartUploadCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';
import { FaultyProxy, keysIn } from '../../copies/migration/support.js';
import { TestPool } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';

t.test('the console shows the migrations', { ...needsChromium, timeout: 400_000 }, async (t) => {
  const old = await S3Pool.create(t, { mounted: false, disks: 3 });
  const pool = await TestPool.create(t);
  for (const Bucket of ['archive', 'logs', 'photos']) {
    await old.client.send(new CreateBucketCommand({ Bucket }));
    await old.client.send(new PutObjectCommand({ Bucket, Key: 'a', Body: Buffer.alloc(100_000) }));
  }
  await old.client.send(new CreateMultipartUploadCommand({ Bucket: 'logs', Key: 'unfinished' }));
  const proxy = await FaultyProxy.before(t, old.endpoint);
  proxy.fault = ({ url }) => (url === '/photos/a' ? 'hold' : undefined);
  await pool.mount();
  const page = await (await ConsoleRig.create(t, pool)).operator(t);
  await pool.ostraka(['migrate', pool.name, '--from', proxy.endpoint], {
    env: keysIn(pool, old.credentials),
    mayFail: true,
  });

  await visit(page, '#/buckets');
  const row = (pattern: RegExp) =>
    page.getByRole('table', { name: 'Migrations' }).getByRole('row').filter({ hasText: pattern });
  for (const pattern of [/archive.*1 version.*Complete/, /logs.*Items left out/, /photos.*Copying/]) {
    await row(pattern).waitFor();
  }
  await checkAccessibility(t, page, 'migrations');
  await screenshots(page, 'migrations');
  await row(/photos/)
    .getByRole('button', { name: 'Cancel' })
    .click();
  await row(/photos.*Interrupted.*cancelled/).waitFor();
  await page.getByRole('button', { name: 'Show 1 item' }).click();
  await page.getByRole('dialog').getByText('The unfinished multipart uploads').waitFor();
  await checkAccessibility(t, page, 'migration-items');
  await screenshots(page, 'migration-items');
  t.match(await pool.ostraka(['migrate', pool.name], { mayFail: true }), {
    code: 1,
    stdout: /photos +interrupted[^]*Left out: logs/,
  });
});
