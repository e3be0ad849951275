/** Signs in at a provider that has the documented habits of Google and Entra ID. */
import t from 'tap';
import { changedSettings, defaultSettings, type ProviderSettingsChange } from '../../../../src/admin/sso/settings.js';
import { systemClock as clock, systemRandom as random } from '../../../../src/base/async/clock.js';
import { beginCodeFlow, finishCodeFlow } from '../../../../src/frontend/s3/sso/code-flow.js';
import { FakeProvider } from './fake-provider.js';

const clientId = '12-ab.apps.example';
const redirectUri = 'http://127.0.0.1/sso/callback';
const idp = await FakeProvider.start(t);
idp.metadata = Object.fromEntries(
  ['authorization', 'token', 'userinfo'].map((name) => [`${name}_endpoint`, `${idp.issuer}/${name}`]),
);
Object.assign(idp.metadata, { id_token_signing_alg_values_supported: ['ES256'] });

async function signIn(claims: object, change: Partial<ProviderSettingsChange> = {}) {
  const secrets = { clientSecret: change.clientSecret ?? 'top-se_cr~et', tokenSecret: 'token' };
  const settings = changedSettings(defaultSettings('corp', idp.issuer), { name: 'corp', clientId, ...change });
  const provider = { name: 'corp', settings, secrets, sealed: secrets };
  idp.fault = undefined;
  const { url, flow } = await beginCodeFlow(provider, { clock, random }, { redirectUri, again: false });
  const { state, nonce } = Object.fromEntries(new URL(url).searchParams);
  idp.fault = (response) => {
    const { url: path, headers } = response.req;
    const json = { 'content-type': 'application/json' };
    const tokens = {
      token_type: 'Bearer',
      access_token: 'a',
      id_token: idp.token({ aud: clientId, nonce, ...claims }),
    };
    if (path === '/realm/userinfo') {
      response.writeHead(401, { 'www-authenticate': 'Bearer error="invalid_token"' }).end();
    } else if (headers.authorization === `Basic ${btoa(`${clientId}:top-se_cr~et`)}`) {
      response.writeHead(200, json).end(JSON.stringify(tokens));
    } else {
      response.writeHead(401, json).end('{"error": "invalid_client"}');
    }
  };
  return finishCodeFlow(provider, clock, { redirectUri, flow, query: `?state=${state}&code=c` });
}

t.test('a provider need not decode the credentials of the client', async (t) => {
  t.same((await signIn({})).get('groups'), ['staff']);
  await t.rejects(signIn({}, { clientSecret: 'wrong' }), { code: 'EACCES', hint: /--client-auth/ });
});

t.test('a refusal at userinfo matters only if the rights could depend on it', async (t) => {
  const claims = { groups: undefined, roles: ['read-write'] };
  t.same((await signIn(claims, { groupsClaim: '', policyClaim: 'roles' })).get('roles'), ['read-write']);
  await t.rejects(signIn(claims, { policyClaim: 'roles' }), {
    message: /lacks the claim "groups"/,
    hint: /--groups-claim/,
  });
  await t.rejects(signIn(claims, { groupsClaim: '' }), { message: /lacks the claim "policy"/ });
});

t.test('a token without all its groups signs nobody in', async (t) => {
  await t.rejects(signIn({ groups: undefined, _claim_names: { groups: 'src1' } }), /leaves out values/);
});
