/** Single sign-on with a real provider: the console in Chromium, and the token files of the AWS CLI and SDK. */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { Agent } from 'node:https';
import { fromIni } from '@aws-sdk/credential-provider-ini';
import { GetObjectCommand } from '@aws-sdk/client-s3';
import type { Page } from 'playwright-core';
import t, { type Test } from 'tap';
import type { ProviderReport } from '../../../src/admin/sso/settings.js';
import { REFETCH_MS_MIN } from '../../../src/frontend/s3/sso/limits.js';
import { checkAccessibility, ConsoleRig, needsChromium, screenshots, signedIn, visit } from '../../e2e/console/rig.js';
import { policyOf } from '../../frontend/s3/access/fixture.js';
import { sleep, until } from '../../support/pool.js';
import { CLIENT_ID, CLIENT_SECRET, RealProvider, SCOPES, signInAs } from '../../frontend/s3/sso/real-provider.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { lacksS3Program, s3Program } from '../../support/s3-programs.js';

const ROLE = 'arn:aws:iam::000000000000:role/job';

const press = (page: Page, name: string): Promise<void> => page.getByRole('button', { name, exact: true }).click();
const see = (page: Page, text: string): Promise<void> => page.getByText(text).first().waitFor();

interface Scene {
  readonly s3: S3Pool;
  readonly rig: ConsoleRig;
  readonly idp: RealProvider;
  /** Runs a command, with the pool after its first two words. */
  readonly ostraka: (...words: string[]) => Promise<string>;
  /** Returns the sign-in page in a browser without cookies. */
  readonly open: (t: Test, fragment?: string) => Promise<Page>;
}

async function addInConsole(t: Test, { rig, idp, ostraka }: Scene): Promise<void> {
  const page = await rig.operator(t);
  await visit(page, '#/access/sso');
  await press(page, 'Add a provider');
  const fields = {
    Name: 'corp',
    Issuer: idp.issuer,
    'Client id': CLIENT_ID,
    'Client secret': CLIENT_SECRET,
    Scopes: SCOPES,
  };
  for (const [label, text] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).fill(text);
  await checkAccessibility(t, page, 'the form');
  await screenshots(page, 'sso-add');
  await press(page, 'Add');
  await press(page, 'Test corp');
  await see(page, 'self-signed certificate');
  await press(page, 'Close');
  await press(page, 'Change corp');
  await page.getByText('More settings').click();
  await page.getByLabel('Private CA in PEM').fill(await readFile(idp.caFile, 'utf8'));
  await press(page, 'Save');
  await press(page, 'Test corp');
  await see(page, 'answers, and publishes its keys');
  await press(page, 'Close');
  await screenshots(page, 'sso-providers');
  await ostraka('sso', 'set', 'corp', '--admin-group', 'storage-admins');
  for (const verb of ['sso-set', 'sso-edit']) {
    t.equal((await call(page, '/api/control', { verb, name: 'corp', clientId: 'a' })).status, 403, verb);
  }
}

/** Sends a request as the application would. */
function call(page: Page, path: string, json: object): Promise<{ status: number; url?: string }> {
  const headers = "{ 'content-type': 'application/json', 'x-console-token': localStorage.getItem('ostraka-token') }";
  const request = `fetch('${path}', { method: 'POST', headers: ${headers}, body: ${JSON.stringify(JSON.stringify(json))} })`;
  return page.evaluate(
    `${request}.then(async (response) => ({ ...(await response.json()), status: response.status }))`,
  );
}

async function asUser(t: Test, { open }: Scene): Promise<void> {
  const page = await open(t, '#/files');
  await see(page, 'Sign in with corp');
  await checkAccessibility(t, page, 'the sign-in page');
  await screenshots(page, 'sso-sign-in');
  await signInAs(page, 'alice');
  await see(page, 'sso:corp:alice');
  t.match(page.url(), /\/#\/files$/, 'the page is the one that was asked for, and the code is gone');
  await page.getByRole('link', { name: 'photos' }).click();
  await see(page, 'a.txt');
  await screenshots(page, 'sso-user');
  t.equal((await call(page, '/api/control', { verb: 'status' })).status, 403);
  const { url = '' } = await call(page, '/api/share', { bucket: 'photos', key: 'a.txt', seconds: 60 });
  t.equal(await (await fetch(url)).text(), 'content');
  await press(page, 'Sign out');
  await press(page, 'Sign in with corp');
  await page.getByRole('link', { name: 'Cancel' }).click();
  await see(page, 'access_denied');
}

async function refusals(t: Test, { open, idp, ostraka }: Scene): Promise<void> {
  const stranger = await open(t);
  await signInAs(stranger, 'mallory');
  await see(stranger, 'no group and no policy');
  // The first browser forgets its flow, so its code stays unused.
  const first = await open(t);
  const second = await open(t);
  await first.addInitScript("localStorage.removeItem('ostraka-flow')");
  const [callback] = await Promise.all([first.waitForRequest(/\/sso\/callback\?code=/), signInAs(first, 'olga')]);
  await see(first, 'not begun in this browser');
  await press(second, 'Sign in with corp');
  await second.getByLabel('Login').waitFor();
  await second.goto(callback.url());
  await see(second, 'begun in another browser');
  const [begun] = await Promise.all([second.waitForRequest(/\/auth\?/), press(second, 'Sign in with corp')]);
  await second.getByLabel('Login').waitFor();
  const injected = new URL(callback.url());
  injected.searchParams.set('state', new URL(begun.url()).searchParams.get('state') ?? '');
  await second.goto(injected.href);
  await see(second, 'invalid_grant');
  await ostraka('sso', 'set', 'corp', '--secret-file', '');
  await signInAs(second, 'alice');
  await see(second, 'the provider has refused');
  await ostraka('sso', 'set', 'corp', '--secret-file', idp.secretFile);
  idp.isDown = true;
  await press(second, 'Sign in with corp');
  await see(second, 'cannot be reached');
  idp.isDown = false;
  await sleep(REFETCH_MS_MIN);
  t.match(await ostraka('sso', 'test', 'corp'), /publishes 1 key/);
}

async function tokenFiles(t: Test, { s3, idp, ostraka }: Scene): Promise<void> {
  await mkdir(s3.pool.scratch(), { recursive: true });
  const tokenFile = s3.pool.scratch('token');
  const trustFile = s3.pool.scratch('trust');
  const configFile = s3.pool.scratch('config');
  const { arn } = JSON.parse(await ostraka('sso', 'set', 'corp', '--label', 'corp', '--json')) as ProviderReport;
  const Condition = { StringEquals: { [`${new URL(idp.issuer).host}:sub`]: 'id-of-alice' } };
  await writeFile(
    trustFile,
    policyOf({ Effect: 'Allow', Principal: { Federated: arn }, Action: 'sts:AssumeRoleWithWebIdentity', Condition }),
  );
  await writeFile(tokenFile, `${idp.idToken}\n`);
  t.match(await ostraka('role', 'create', 'job', '--policy', 'read-only', '--trust-policy', trustFile), /id-of-alice/);
  t.match(await ostraka('sso', 'test', 'corp', '--token-file', tokenFile), /sso:corp:id-of-alice/);
  await writeFile(configFile, `[default]\nrole_arn = ${ROLE}\nweb_identity_token_file = ${tokenFile}\n`);
  const files = { configFilepath: configFile, filepath: configFile, profile: 'default' };
  // For a token file, the SDK takes the endpoint only from the environment. The agent makes sure that it cannot fall
  // back on AWS's.
  process.env.AWS_ENDPOINT_URL_STS = s3.endpoint;
  const httpsAgent = new Agent({ lookup: (name, _, done) => done(new Error(`the SDK has asked for ${name}`), '') });
  const credentials = await fromIni({
    ...files,
    parentClientConfig: { region: 'us-east-1', requestHandler: { httpsAgent } },
  })();
  await s3.pool.remount();
  await s3.findEndpoint();
  const { Body } = await s3.clientFor(credentials).send(new GetObjectCommand({ Bucket: 'photos', Key: 'a.txt' }));
  t.equal(await Body?.transformToString(), 'content', "the SDK's credentials outlast the daemon");
  await t.test('the AWS CLI', { skip: lacksS3Program('aws') }, async (t) => {
    const places = {
      AWS_ENDPOINT_URL: s3.endpoint,
      AWS_ENDPOINT_URL_STS: s3.endpoint,
      AWS_EC2_METADATA_DISABLED: 'true',
    };
    const identity = { AWS_DEFAULT_REGION: 'us-east-1', AWS_ROLE_ARN: ROLE, AWS_WEB_IDENTITY_TOKEN_FILE: tokenFile };
    const env = { PATH: process.env.PATH, HOME: s3.pool.scratch(), ...places, ...identity };
    const { stdout } = await run(s3Program('aws'), ['s3', 'cp', 's3://photos/a.txt', '-'], { env, limitMs: 300_000 });
    t.equal(stdout, 'content');
  });
}

t.test('single sign-on', needsChromium, async (t) => {
  const s3 = await S3Pool.create(t);
  const { pool } = s3;
  const rig = await ConsoleRig.create(t, pool);
  const { origin } = new URL(await rig.link());
  const idp = await RealProvider.start(t, { consoles: [origin], groupsInToken: false });
  const ostraka = async (...words: string[]): Promise<string> =>
    (await pool.ostraka(words.toSpliced(2, 0, pool.name))).stdout;
  const open: Scene['open'] = async (t, fragment = '') => {
    const page = await rig.newPage(t, { ignoreHTTPSErrors: true });
    await page.goto(`${origin}/${fragment}`);
    return page;
  };
  const scene = { s3, rig, idp, ostraka, open };
  await ostraka('group', 'create', 'staff', '--policy', 'read-only');
  await ostraka('bucket', 'create', 'photos', '--owner', 'admin');
  await writeFile(pool.at('photos', 'a.txt'), 'content');

  await t.test('the operator adds a provider in the console', (t) => addInConsole(t, scene));
  await t.test('sign-ins that must fail', (t) => refusals(t, scene));
  await t.test('an administrator signs in, and is signed out by the removal of the provider', async (t) => {
    const page = await open(t);
    await signInAs(page, 'olga');
    await signedIn(page);
    await visit(page, '#/access/sso');
    await press(page, 'Remove corp');
    await press(page, 'Remove');
    await page.getByLabel('Access key').waitFor();
    t.match(await ostraka('sso', 'add', 'corp', ...idp.arguments), /Sign in with corp/);
  });
  await t.test('a person signs in after the provider has changed its key', async (t) => {
    const page = await open(t);
    await press(page, 'Sign in with corp');
    await page.getByLabel('Login').waitFor();
    idp.rotate();
    await sleep(REFETCH_MS_MIN);
    await asUser(t, scene);
  });
  await t.test('the audit log names the persons, and nothing shows the secret', async (t) => {
    const audit = async (): Promise<string> =>
      (await pool.ostraka(['audit', pool.name, '--json', '--last', '1000'])).stdout;
    await until('the sign-in is recorded', async () => (await audit()).includes('sso:corp:alice'));
    const lines = await audit();
    t.match(lines, /sso:corp:olga[^}]*sso-remove/);
    t.match(lines, /sso:corp:mallory[^}]*ConsoleSignIn[^}]*denied/);
    t.notOk(
      [lines, await ostraka('sso', 'list', '--json'), ...(await pool.daemonLog())].some((text) =>
        text.includes(CLIENT_SECRET),
      ),
    );
  });
  await t.test("AWS's clients use a token file", (t) => tokenFiles(t, scene));
  await pool.ostraka(['check', pool.name]);
  await pool.unmount();
  const isStored = async (text: string): Promise<boolean> =>
    (await run('grep', ['-rlaF', text, ...pool.disks], { mayFail: true })).stdout !== '';
  t.same(
    [await isStored(idp.issuer), await isStored(CLIENT_SECRET)],
    [true, false],
    'the disks have the client secret only sealed',
  );
});
