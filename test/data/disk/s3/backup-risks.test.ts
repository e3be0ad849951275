/** Which settings of a bucket endanger a backup. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import t from 'tap';
import { systemClock } from '../../../../src/base/async/clock.js';
import { readXmlTree } from '../../../../src/base/values/xml-reader.js';
import { AnswerElement } from '../../../../src/data/disk/s3/answers.js';
import { type BucketSettings, listBackupRisks } from '../../../../src/data/disk/s3/backup-risks.js';
import { connectS3 } from '../../../../src/data/disk/s3/connect.js';
import { parseLifecycleRules } from '../../../../src/data/disk/s3/lifecycle-rules.js';

process.env.AWS_EC2_METADATA_DISABLED = 'true';

const NONE: BucketSettings = {
  isVersioned: false,
  rules: undefined,
  lock: undefined,
  tiering: undefined,
  deletesAfterRetention: undefined,
  sample: undefined,
};
const EXPIRY = '<Expiration><Days>30</Days></Expiration>';

async function rulesOf(content: string): Promise<Pick<BucketSettings, 'rules'>> {
  const xml = Buffer.from(`<LifecycleConfiguration>${content}</LifecycleConfiguration>`);
  const root = await readXmlTree<AnswerElement>(xml, (...parts) => new AnswerElement(...parts), systemClock);
  return { rules: parseLifecycleRules(root) };
}

const amazon = (parts: string, filter = '', status = 'Enabled'): string =>
  `<Rule><Status>${status}</Status><Filter>${filter}</Filter>${parts}</Rule>`;
const google = (action: string, condition: string): string =>
  `<Rule><Action>${action}</Action><Condition>${condition}</Condition></Rule>`;
const transition = (to: string): string => `<Transition><StorageClass>${to}</StorageClass></Transition>`;
const certainties = (settings: Partial<BucketSettings>): boolean[] =>
  listBackupRisks({ ...NONE, ...settings }, 'nas/').map(({ isCertain }) => isCertain);

t.test('a rule that removes objects is certain, and one that is not understood warns', async (t) => {
  const age = '<Age>30</Age>';
  const cases: [string, ...certain: boolean[]][] = [
    [''],
    [amazon(EXPIRY), true],
    [amazon('<Expiration><Date>2040-01-01T00:00:00Z</Date></Expiration>'), true],
    [amazon(EXPIRY, '<Prefix>nas/packs/0</Prefix>'), true],
    [amazon(EXPIRY, '<Prefix/><Tag><Key/><Value/></Tag>'), true],
    [amazon(EXPIRY, '<Prefix>nas/tmp/</Prefix>')],
    [amazon(EXPIRY, '<Prefix/><And><Prefix>other/</Prefix></And>')],
    [amazon(`${EXPIRY}<Prefix>other/</Prefix>`)],
    [amazon(EXPIRY, '<Tag><Key>a</Key><Value>b</Value></Tag>')],
    [amazon(EXPIRY, '<ObjectSizeGreaterThan>1000000000</ObjectSizeGreaterThan>')],
    [amazon(EXPIRY, '', 'Disabled')],
    [amazon(EXPIRY, '', 'enabled'), true],
    [`<Rule>${EXPIRY}</Rule>`, true],
    [amazon('<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>')],
    [amazon('<AbortIncompleteMultipartUpload/>')],
    [amazon('<NoncurrentVersionExpiration/>')],
    [amazon(transition('DEEP_ARCHIVE')), true],
    [amazon(transition('GLACIER_IR'))],
    [amazon(transition('TAPE')), false],
    [amazon('<Shred/>'), false],
    [amazon('<Shred/>', '<Prefix>other/</Prefix>')],
    [amazon('<Expiration><Hours>1</Hours></Expiration>'), false],
    [amazon('<Expiration><Days>soon</Days></Expiration>'), false],
    ['<Rule/>', false],
    ['<Policy/>', false],
    [google('<Delete/>', age), true],
    [google('<Delete/>', '<IsLive>true</IsLive><NumberOfNewerVersions>0</NumberOfNewerVersions>'), true],
    [google('<Delete/>', '<MatchesPrefix><Prefix>a/</Prefix><Prefix>nas/</Prefix></MatchesPrefix>'), true],
    [google('<Delete/>', '<MatchesPrefix><Prefix>other/</Prefix></MatchesPrefix>')],
    [google('<Delete/>', `${age}<IsLive>false</IsLive>`)],
    [google('<Delete/>', '<NumberOfNewerVersions>2</NumberOfNewerVersions>')],
    [google('<Delete/>', '<DaysSinceCustomTime>1</DaysSinceCustomTime>')],
    [google('<Delete/>', '<MatchesStorageClass>NEARLINE</MatchesStorageClass>'), false],
    [google('<SetStorageClass>ARCHIVE</SetStorageClass>', age)],
    [google('<Shred/>', age), false],
    [google('', age), false],
  ];
  for (const [xml, ...certain] of cases) t.same(certainties(await rulesOf(xml)), certain, xml);
});

t.test('dangers are certain, and hidden settings are unknown', async (t) => {
  const noncurrent = await rulesOf(amazon('<NoncurrentVersionExpiration/>'));
  const notLive = await rulesOf(google('<Delete/>', '<IsLive>false</IsLive>'));
  const lock = { hasLock: true, retention: { mode: 'COMPLIANCE', seconds: 1 } } as const;
  const expiring = { 'x-amz-expiration': 'expiry-date="…", rule-id="month"' };
  const cases: [Partial<BucketSettings>, ...certain: boolean[]][] = [
    [{}],
    [{ ...noncurrent, isVersioned: true }, false],
    [{ ...notLive, isVersioned: true }, false],
    [{ ...noncurrent, isVersioned: true, lock }],
    [{ tiering: [{ id: 'cold', prefixes: [''] }] }, true],
    [{ rules: 'unknown', tiering: 'unknown', lock: 'unknown' }, false, false, false],
    [{ rules: 'unknown', sample: expiring }, true],
    [{ sample: expiring }, true],
    [{ lock: 'unknown', sample: { 'x-amz-object-lock-mode': 'COMPLIANCE' } }, true],
    [{ lock, isVersioned: 'unknown' }, true],
    [{ lock: { hasLock: true } }, false],
    [{ deletesAfterRetention: 'unknown' }, false],
  ];
  for (const [settings, ...certain] of cases) t.same(certainties(settings), certain, JSON.stringify(settings));
});

t.test("a store's refusals and listings", async (t) => {
  let status = 403;
  let code = 'AccessDenied';
  const entry = (key: string, more: string): string =>
    `<Contents><Key>${key}</Key><LastModified>1970-01-01T00:00:05Z</LastModified><StorageClass>GLACIER</StorageClass>${more}</Contents>`;
  const server = createServer(({ url = '', headers }, response) => {
    const restored = '<RestoreStatus><RestoreExpiryDate>2100-01-01T00:00:00Z</RestoreExpiryDate></RestoreStatus>';
    const entries = entry('a', '') + entry('b', 'x-amz-optional-object-attributes' in headers ? restored : '');
    if (url.includes('list-type')) {
      response.end(`<ListBucketResult><IsTruncated>false</IsTruncated>${entries}</ListBucketResult>`);
    } else {
      response.writeHead(status).end(`<Error><Code>${code}</Code></Error>`);
    }
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = `s3://bucket?endpoint=http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const client = await connectS3(address, undefined, { accessKeyId: 'dummy', secretAccessKey: 'dummy' });
  t.teardown(() => [client, server].forEach((each) => void each.close()));
  t.match(
    await client.risks?.(),
    [/lifecycle/, /Object Lock/].map((message) => ({ isCertain: false, message })),
  );
  status = 501;
  code = 'NotImplemented';
  t.same(await client.risks?.(), []);
  t.match((await client.list({ prefix: '' })).objects, [{ modifiedMs: 5000, isArchived: true }, { isArchived: false }]);
});
