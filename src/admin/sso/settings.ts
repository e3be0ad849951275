/** The settings of a provider, as requests give them and as answers report them. */
import * as v from 'valibot';
import { about, count, flag, integer, text, texts, type Infer } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { printable } from '../../base/printable.js';
import { extractCertificates, DISCOVERY_PATH, isPermitted, providerArn } from '../../frontend/s3/sso/issuers.js';
import type { Provider } from '../../engine/namespace/api/accounts.js';
import { defaultOwner } from '../accounts/users.js';
import type { Parsed } from '../api/operation.js';
import { OWNER_ID_MAX } from '../limits.js';

type Settings = Provider['settings'];

/** Real secrets have fewer than 100 characters. */
const SECRET_CHARS_MAX = 1024;

const optionalText = v.optional(text);
const groupMap = v.array(v.object({ value: text, group: text }));

export const settingFields = {
  name: text,
  clientId: optionalText,
  clientSecret: about(
    'The client secret. Empty for a public client.',
    v.optional(v.pipe(text, v.maxLength(SECRET_CHARS_MAX))),
  ),
  label: about("The provider's name on the sign-in button.", optionalText),
  audiences: about('STS accepts tokens for these besides the client id.', v.optional(texts)),
  scopes: v.optional(texts),
  nameClaim: optionalText,
  groupsClaim: about('An empty name means that no claim gives groups.', optionalText),
  policyClaim: about('An empty name means that no claim gives policies.', optionalText),
  groupMap: about(
    'Gives a group to all whose groups claim has a value. The value * stands for everyone.',
    v.optional(groupMap),
  ),
  ca: about("The certificates, in PEM, that replace the system's CAs for this provider.", optionalText),
  allowHttp: v.optional(flag),
  console: about('Whether the console offers the provider.', v.optional(flag)),
  clientAuth: v.optional(v.picklist(['basic', 'post'])),
  uid: v.optional(integer(0, OWNER_ID_MAX)),
  gid: v.optional(integer(0, OWNER_ID_MAX)),
};

export type ProviderSettingsChange = Parsed<typeof settingFields> & {
  readonly adminGroups?: readonly string[] | undefined;
};

export const providerReportSchema = v.object({
  provider: text,
  issuer: text,
  arn: about('The Federated principal of trust policies.', text),
  client_id: text,
  has_secret: flag,
  secrets_readable: about('If not, the provider must be removed and added again.', flag),
  label: text,
  audiences: texts,
  scopes: texts,
  name_claim: text,
  groups_claim: text,
  policy_claim: text,
  group_map: groupMap,
  admin_groups: about("The values of the groups claim that make a person the console's operator.", texts),
  has_ca: flag,
  allow_http: flag,
  console: flag,
  client_auth: v.picklist(['basic', 'post']),
  uid: count,
  gid: count,
});
export type ProviderReport = Infer<typeof providerReportSchema>;

export const testReportSchema = v.object({
  provider: text,
  issuer: text,
  key_count: count,
  warnings: texts,
  /** What the token that was given would get. */
  person: v.nullable(
    v.object({ name: text, user: text, groups: texts, policies: texts, administrator: flag, claims: texts }),
  ),
});
export type ProviderTestReport = Infer<typeof testReportSchema>;

export function providerReport(provider: Provider): ProviderReport {
  const { name, settings, secrets } = provider;
  const { issuer, label, audiences, scopes, console, uid, gid } = settings;
  return {
    provider: name,
    issuer,
    arn: providerArn(provider),
    client_id: settings.clientId,
    has_secret: secrets?.clientSecret !== '',
    secrets_readable: secrets !== undefined,
    label,
    audiences,
    scopes,
    name_claim: settings.nameClaim,
    groups_claim: settings.groupsClaim,
    policy_claim: settings.policyClaim,
    group_map: settings.groupMap,
    admin_groups: settings.adminGroups,
    has_ca: settings.ca !== '',
    allow_http: settings.allowHttp,
    console,
    client_auth: settings.clientAuth,
    uid,
    gid,
  };
}

/**
 * Validates and normalises the address of an issuer. It accepts the address of the discovery document too. The message
 * does not repeat the address, which may hold a password.
 */
function parseIssuer(address: string): string {
  const issuer = address.trim().replace(DISCOVERY_PATH, '').replace(/\/$/, '');
  if (!/^https?:\/\/[^/@]+(\/|$)/.test(issuer) || /[^!-~]|[?#\\]/.test(issuer) || !URL.canParse(issuer)) {
    refuse(
      'EINVAL',
      'the issuer is not a valid address',
      'Give one such as https://login.example.com/realms/staff, without a query.',
    );
  }
  return issuer;
}

export function defaultSettings(name: string, issuer: string): Settings {
  return {
    issuer: parseIssuer(issuer),
    clientId: '',
    label: name,
    console: true,
    nameClaim: 'preferred_username',
    groupsClaim: 'groups',
    policyClaim: 'policy',
    audiences: [],
    scopes: ['openid', 'profile', 'email'],
    groupMap: [],
    adminGroups: [],
    ca: '',
    allowHttp: false,
    clientAuth: 'basic',
    ...defaultOwner(),
  };
}

const distinct = (list: readonly string[]): string[] =>
  [...new Set(list.map((each) => each.trim()))].filter((each) => each !== '');

/** Returns the settings after a change. A field that the change lacks keeps its value. @throws OperatingError EINVAL */
export function changedSettings(before: Settings, change: ProviderSettingsChange): Settings {
  const textOf = (field: 'clientId' | 'label' | 'nameClaim' | 'groupsClaim' | 'policyClaim'): string => {
    const value = (change[field] ?? before[field]).trim();
    return printable(value) === value ? value : refuse('EINVAL', `${field} contains a control character`);
  };
  const { allowHttp = before.allowHttp, console = before.console, clientAuth = before.clientAuth } = change;
  const settings: Settings = {
    issuer: before.issuer,
    clientId: textOf('clientId') || refuse('EINVAL', 'the provider needs a client id'),
    label: textOf('label') || change.name,
    audiences: distinct(change.audiences ?? before.audiences),
    scopes: distinct(['openid', ...(change.scopes ?? before.scopes).flatMap((scope) => scope.split(/\s+/))]),
    nameClaim: textOf('nameClaim'),
    groupsClaim: textOf('groupsClaim'),
    policyClaim: textOf('policyClaim'),
    groupMap: change.groupMap ?? before.groupMap,
    adminGroups: distinct(change.adminGroups ?? before.adminGroups),
    ca: change.ca === undefined ? before.ca : extractCertificates(change.ca),
    allowHttp,
    console,
    clientAuth,
    uid: change.uid ?? before.uid,
    gid: change.gid ?? before.gid,
  };
  if (!isPermitted(new URL(settings.issuer), settings)) {
    refuse(
      'EINVAL',
      'the issuer does not use https',
      'Anyone on the path could then sign in. If that network is safe, add --allow-http.',
    );
  }
  return settings;
}
