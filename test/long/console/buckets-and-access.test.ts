/**
 * The pages Buckets and Access, in a browser. An S3 client checks what they did, and axe-core checks their
 * accessibility.
 */
import * as sdk from '@aws-sdk/client-s3';
import type { Page } from 'playwright-core';
import t, { type Test } from 'tap';
import { archiveOf } from '../../admin/accounts/minio-archive.js';
import { until } from '../../support/pool.js';
import { S3Pool, type Credentials } from '../../support/s3-pool.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, visit } from '../../e2e/console/rig.js';

const MARKUP = '<img src=x onerror=alert(1)>&amp;';
/** The form cannot express this rule, so the page must keep it as it is. */
const TAGGED_RULE: sdk.LifecycleRule = {
  ID: 'tagged',
  Status: 'Enabled',
  Filter: { And: { Prefix: '007', Tags: [{ Key: 'kind', Value: MARKUP }], ObjectSizeGreaterThan: 1024 } },
  Expiration: { Date: new Date('2099-01-01T00:00:00Z') },
};

const press = (page: Page, name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click();
const fill = (page: Page, label: string, text: string): Promise<void> =>
  page.getByLabel(label, { exact: true }).fill(text);
const see = (page: Page, text: string): Promise<void> => page.getByText(text).first().waitFor();

/** Presses a button of the open dialog, and waits until that dialog has closed. */
async function submit(page: Page, name: string): Promise<void> {
  const button = page.getByRole('dialog').getByRole('button', { name, exact: true });
  await button.click();
  await button.waitFor({ state: 'detached' });
}

async function inspect(t: Test, page: Page, name: string): Promise<void> {
  await checkAccessibility(t, page, name);
  await screenshots(page, name);
}

async function operatorBuckets(t: Test, page: Page, { client }: S3Pool): Promise<void> {
  const Bucket = 'photos';
  await visit(page, '#/buckets');
  await see(page, 'No buckets');
  await press(page, 'Create a bucket');
  await fill(page, 'Name', 'Not Valid');
  await press(page, 'Create');
  await page.getByRole('dialog').getByRole('alert').waitFor();
  await inspect(t, page, 'bucket-create');
  await fill(page, 'Name', Bucket);
  await page.keyboard.press('Enter');
  await press(page, 'Enable Object Lock');
  await page.getByLabel('Default retention of new versions').selectOption('governance');
  await submit(page, 'Enable Object Lock');
  await see(page, 'locked for 30 days in governance mode');
  t.match(await client.send(new sdk.GetBucketVersioningCommand({ Bucket })), { Status: 'Enabled' });
  await press(page, 'Add a rule');
  await fill(page, 'Name', 'old-logs');
  await fill(page, 'Prefix', 'logs/');
  await fill(page, 'Delete objects after (days)', '90');
  await fill(page, 'Abort unfinished uploads after (days)', '7');
  await inspect(t, page, 'bucket-rule');
  await submit(page, 'Save the rule');
  const { Rules } = await client.send(new sdk.GetBucketLifecycleConfigurationCommand({ Bucket }));
  t.match(Rules, [{ ID: 'old-logs', Filter: { Prefix: 'logs/' }, Expiration: { Days: 90 } }]);
  await press(page, 'Add a policy');
  await press(page, 'Everyone may download');
  await submit(page, 'Save the policy');
  await page.getByText('Public', { exact: true }).waitFor();
  await inspect(t, page, 'bucket');
  await press(page, 'Remove the policy');
  await submit(page, 'Remove');
  await see(page, 'The bucket has no policy');
  await visit(page, '#/buckets');
  await page.getByRole('link', { name: Bucket }).waitFor();
  await inspect(t, page, 'buckets');
}

async function createAnn(t: Test, page: Page): Promise<Credentials> {
  await visit(page, '#/access');
  await press(page, 'Create a user');
  await fill(page, 'Name', 'ann');
  await page.getByLabel('own-buckets').check();
  await inspect(t, page, 'user-create');
  await submit(page, 'Create');
  await press(page, 'Create a key');
  await submit(page, 'Create');
  await see(page, 'It cannot be shown again');
  const [accessKeyId = '', secretAccessKey = ''] = await page.getByRole('dialog').locator('code').allTextContents();
  await inspect(t, page, 'key-secret');
  await submit(page, 'I have saved the secret');
  t.notMatch(await page.content(), secretAccessKey, 'the secret is shown once');
  await see(page, accessKeyId);
  await inspect(t, page, 'user');
  return { accessKeyId, secretAccessKey };
}

async function userBuckets(t: Test, page: Page, { client }: S3Pool): Promise<void> {
  const Bucket = 'anns';
  const rules = async () => (await client.send(new sdk.GetBucketLifecycleConfigurationCommand({ Bucket }))).Rules;
  await visit(page, '#/buckets/photos');
  await see(page, 's3:GetBucketPolicy');
  await inspect(t, page, 'bucket-denied');
  await visit(page, '#/buckets');
  await press(page, 'Create a bucket');
  await fill(page, 'Name', Bucket);
  await page.getByLabel('Versioning').check();
  await submit(page, 'Create');
  await press(page, 'Suspend versioning');
  await submit(page, 'Suspend');
  await see(page, 'makes no new ones');
  await client.send(
    new sdk.PutBucketLifecycleConfigurationCommand({ Bucket, LifecycleConfiguration: { Rules: [TAGGED_RULE] } }),
  );
  await press(page, 'Add a rule');
  await fill(page, 'Name', MARKUP);
  await fill(page, 'Number of old versions to keep', '3');
  await submit(page, 'Save the rule');
  const added = {
    ID: MARKUP,
    Status: 'Enabled',
    Filter: { Prefix: '' },
    NoncurrentVersionExpiration: { NewerNoncurrentVersions: 3 },
  };
  t.strictSame(await rules(), [TAGGED_RULE, added]);
  await press(page, 'Actions for tagged');
  t.equal(
    await page.getByRole('button', { name: 'Edit', exact: true }).count(),
    0,
    'the form would lose its conditions',
  );
  await press(page, 'Delete');
  await submit(page, 'Delete');
  await see(page, 'The rule is deleted');
  t.strictSame(await rules(), [added]);
  await press(page, 'Enable Object Lock');
  await page.getByLabel('Default retention of new versions').selectOption('compliance');
  await fill(page, `Type ${Bucket} to confirm`, Bucket);
  await submit(page, 'Enable Object Lock');
  await see(page, 'locked for 30 days in compliance mode');
  await press(page, 'Delete the bucket');
  await fill(page, `Type ${Bucket} to confirm`, Bucket);
  await submit(page, 'Delete');
  await see(page, 'No buckets');
}

async function policies(t: Test, page: Page): Promise<void> {
  const test = async (verdict: string): Promise<void> => {
    await visit(page, '#/access/tester?user=ann');
    await fill(page, 'Bucket and key', 'photos/cat.jpg');
    await press(page, 'Test');
    await see(page, verdict);
  };
  await test('Denied.');
  await visit(page, '#/access/policies');
  await press(page, 'Create a policy');
  await fill(page, 'Name', 'see-photos');
  await page.getByRole('dialog').getByLabel('Bucket').selectOption('photos');
  await press(page, 'Start with reading it');
  await submit(page, 'Save the policy');
  await see(page, 'attached to no group');
  await inspect(t, page, 'policy');
  await visit(page, '#/access/groups');
  await press(page, 'Create a group');
  await fill(page, 'Name', 'family');
  await page.getByLabel('ann', { exact: true }).check();
  await submit(page, 'Create');
  await press(page, 'Attach policies');
  await page.getByRole('dialog').getByLabel('see-photos').check();
  await submit(page, 'Attach');
  await test('Allowed.');
  await page.getByRole('link', { name: 'see-photos' }).waitFor();
  await inspect(t, page, 'tester');
}

async function keysAndAudit(t: Test, page: Page, s3: S3Pool, ann: Credentials): Promise<void> {
  const client = s3.clientFor(ann);
  await t.rejects(client.send(new sdk.PutObjectCommand({ Bucket: 'photos', Key: MARKUP, Body: '' })), {
    name: 'AccessDenied',
  });
  await visit(page, '#/access/keys');
  await press(page, `Actions for ${ann.accessKeyId}`);
  await press(page, 'Rotate');
  await submit(page, 'Rotate');
  await submit(page, 'I have saved the secret');
  await t.resolves(client.send(new sdk.ListBucketsCommand()), 'the old key works in its grace period');
  await inspect(t, page, 'keys');
  await press(page, `Actions for ${ann.accessKeyId}`);
  await press(page, 'Disable');
  await submit(page, 'Disable');
  await see(page, 'The key is disabled');
  await t.rejects(client.send(new sdk.ListBucketsCommand()));
  await visit(page, '#/access/audit');
  await see(page, 'key-rotate');
  await inspect(t, page, 'audit');
  await fill(page, 'Operation', 'putobject');
  await page.getByLabel('Show', { exact: true }).selectOption('denied');
  await until('the denial is the only entry', async () => {
    await press(page, 'Search');
    await page.getByRole('table').or(page.getByText('No entries match')).waitFor();
    return (await page.getByRole('row').count()) === 2;
  });
  await see(page, `photos/${MARKUP}`);
  await visit(page, '#/access/users/ann');
  await press(page, 'Delete the user');
  await fill(page, 'Type ann to confirm', 'ann');
  await submit(page, 'Delete');
  await press(page, 'Create a user');
  await fill(page, 'Name', 'ann');
  await press(page, 'Create');
  await page.getByLabel('Reuse the name').check();
  await submit(page, 'Create');
  await see(page, 'No keys');
}

await t.test('accounts come from MinIO', needsChromium, async (t) => {
  const s3 = await S3Pool.create(t, { mounted: false });
  const page = await (await ConsoleRig.create(t, s3.pool)).operator(t);
  const choose = (buffer: Buffer): Promise<void> =>
    page.getByLabel('Archive').setInputFiles({ name: 'old.zip', mimeType: 'application/zip', buffer });
  await visit(page, '#/access/users');
  await press(page, 'Import from MinIO');
  await choose(Buffer.from('no archive'));
  await press(page, 'Preview');
  await see(page, 'not a zip archive');
  await choose(Buffer.from(archiveOf({ stsuser_mappings: { [MARKUP]: { policy: 'keep' } } }), 'base64'));
  await press(page, 'Preview');
  await see(page, MARKUP);
  await inspect(t, page, 'import');
  await press(page, 'Import');
  await submit(page, 'Done');
  await see(page, 'ann@example.com');
  await visit(page, '#/access/users/bob');
  await see(page, 'Restricted');
  await press(page, 'Create a key');
  await page.getByLabel('Enter a key from another server').check();
  await fill(page, 'Access key', 'old-key');
  await fill(page, 'Secret key', 'old-secret');
  await submit(page, 'Create');
  const client = s3.clientFor({ accessKeyId: 'old-key', secretAccessKey: 'old-secret' });
  t.same((await client.send(new sdk.ListBucketsCommand({}))).Buckets, []);
});

await t.test('buckets and access', needsChromium, async (t) => {
  const s3 = await S3Pool.create(t, { mounted: false });
  const rig = await ConsoleRig.create(t, s3.pool);
  const page = await rig.operator(t);
  await t.test('the operator sets up a bucket', (t) => operatorBuckets(t, page, s3));
  const ann = await createAnn(t, page);
  await t.test('a user manages her own bucket, and is told what is denied', async (t) =>
    userBuckets(t, await rig.user(t, ann), s3),
  );
  await t.test('a policy reaches a user through a group', (t) => policies(t, page));
  await t.test('keys are rotated and disabled, and the audit trail finds a denial', (t) =>
    keysAndAudit(t, page, s3, ann),
  );
});
