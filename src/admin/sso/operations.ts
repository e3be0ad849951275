/** The operations on OpenID Connect providers. Only a test contacts one. */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { systemRandom } from '../../base/async/clock.js';
import { about, text, texts } from '../../base/data/schemas.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { issuerName } from '../../frontend/s3/sso/issuers.js';
import { providerNamed } from '../../engine/objects/accounts/references.js';
import { alreadyExists, changing, reading } from '../accounts/names.js';
import type { OperationContext } from '../api/operation-context.js';
import { operation } from '../api/operation.js';
import {
  changedSettings,
  defaultSettings,
  providerReport,
  providerReportSchema,
  settingFields,
  testReportSchema,
} from './settings.js';
import type { ProviderReport, ProviderSettingsChange } from './settings.js';

const TOKEN_SECRET_BYTES = 32;
const RECORDED = [
  'name',
  'clientId',
  'label',
  'audiences',
  'scopes',
  'nameClaim',
  'groupsClaim',
  'policyClaim',
  'groupMap',
  'allowHttp',
  'console',
  'clientAuth',
  'uid',
  'gid',
] as const;

async function add(
  { pool, store }: OperationContext,
  request: ProviderSettingsChange & { readonly issuer: string },
): Promise<ProviderReport> {
  const { name, clientSecret = '' } = request;
  const settings = changedSettings(defaultSettings(name, request.issuer), request);
  const tokenSecret = Buffer.from(systemRandom.bytes(TOKEN_SECRET_BYTES)).toString('hex');
  const sealed = {
    clientSecret: await pool.secrets.seal(clientSecret),
    tokenSecret: await pool.secrets.seal(tokenSecret),
  };
  return store.accounts.edit((edit) => {
    if (edit.provider(name) !== undefined) alreadyExists('provider', name, 'Change it with "ostraka sso set".');
    const twin = edit.providers().find((other) => issuerName(other.settings.issuer) === issuerName(settings.issuer));
    if (twin !== undefined) {
      refuse('EEXIST', `the provider "${twin.name}" has this issuer`, 'Give it further client ids with --audience.');
    }
    return providerReport(edit.putProvider({ name, settings, sealed, secrets: { clientSecret, tokenSecret } }));
  });
}

/** @param mayAffectOperators whether the caller may change a provider through which persons become operators */
async function change(
  { pool, store }: OperationContext,
  request: ProviderSettingsChange,
  mayAffectOperators: boolean,
): Promise<ProviderReport> {
  const { clientSecret } = request;
  const sealedSecret = clientSecret === undefined ? undefined : await pool.secrets.seal(clientSecret);
  return store.accounts.edit((edit) => {
    const { name, settings, sealed, secrets } = providerNamed(edit, request.name);
    if (!mayAffectOperators && settings.adminGroups.length > 0) {
      throw new OperatingError('EACCES', `the provider "${name}" has administrators`, {
        hint: 'Change it with "ostraka sso set".',
      });
    }
    return providerReport(
      edit.putProvider({
        name,
        settings: changedSettings(settings, request),
        sealed: { ...sealed, clientSecret: sealedSecret ?? sealed.clientSecret },
        secrets: secrets && { ...secrets, clientSecret: clientSecret ?? secrets.clientSecret },
      }),
    );
  });
}

export const ssoOperations = [
  operation({
    name: 'sso-add',
    summary: 'Add an OpenID Connect provider',
    ...changing,
    access: 'console-or-named',
    request: { ...settingFields, issuer: text },
    answer: providerReportSchema,
    audit: { fields: RECORDED, answer: ['issuer'] },
    run: add,
  }),
  operation({
    name: 'sso-list',
    summary: 'List the OpenID Connect providers',
    ...reading,
    request: {},
    answer: v.object({ items: v.array(providerReportSchema) }),
    run: ({ store }) => ({
      items: store.accounts
        .providers()
        .map(providerReport)
        .sort((a, b) => (a.provider < b.provider ? -1 : 1)),
    }),
  }),
  operation({
    name: 'sso-edit',
    summary: 'Change a provider that has no administrators',
    ...changing,
    access: 'console-or-named',
    request: settingFields,
    answer: providerReportSchema,
    audit: { fields: RECORDED },
    run: (context, request) => change(context, request, false),
  }),
  // With this operation, a stolen session of the console could make itself permanent.
  operation({
    name: 'sso-set',
    summary: 'Change any provider, and choose its administrators',
    ...changing,
    access: 'named',
    request: {
      ...settingFields,
      adminGroups: about("Values of the groups claim that make a person the console's operator.", v.optional(texts)),
    },
    answer: providerReportSchema,
    audit: { fields: [...RECORDED, 'adminGroups'] },
    run: (context, request) => change(context, request, true),
  }),
  operation({
    name: 'sso-test',
    summary: "Fetch a provider's configuration and keys, and say what a token would get",
    ...reading,
    request: { name: text, token: v.optional(text) },
    answer: testReportSchema,
    async run({ store: { accounts }, clock }, { name, token }) {
      const { testProvider } = await import('./provider-test.js');
      return testProvider(accounts, clock, providerNamed(accounts, name), token);
    },
  }),
  operation({
    name: 'sso-remove',
    summary: 'Remove a provider, and end its sessions and credentials',
    ...changing,
    request: { name: text },
    answer: providerReportSchema,
    audit: { fields: ['name'] },
    run: ({ store }, { name }) => store.accounts.edit((edit) => providerReport(edit.deleteProvider(name))),
  }),
];
