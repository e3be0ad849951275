/** `ostraka sso`: manages the OpenID Connect providers. */
import { ssoOperations } from '../../../admin/sso/operations.js';
import type { ControlRequest } from '../../../admin/operations.js';
import type { ProviderReport, ProviderTestReport } from '../../../admin/sso/settings.js';
import { asOperatingError } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { SSO_CALLBACK_PATH } from '../../../frontend/console/api/messages.js';
import { noun, remoteCommand } from '../../shared/command.js';
import { operationCommand } from '../../shared/operation-command.js';
import type { Output } from '../../shared/output.js';
import { refuseValue, names, parseUidOrGid, POOL, repeated, type Given } from '../../shared/parameters.js';
import { readSecretText } from '../../input/saved-file.js';
import { formatNames } from '../../shared/values.js';
import { ignoreReportedElsewhere } from '../../../base/expected-errors.js';

const PROVIDER = { ...POOL, '<PROVIDER>': 'the name that "ostraka sso list" shows' } as const;

const OPTIONS = {
  '--secret-file <FILE>': 'read the client secret from this file, or - for standard input',
  '--label <TEXT>': "the provider's name on the sign-in button",
  '--scope <SCOPE>': names('ask for this scope (default: openid, profile, email)'),
  '--audience <TEXT>': repeated('let STS accept tokens for this audience, or issued to this client, too'),
  '--name-claim <CLAIM>': 'the claim that names a person in the audit log (default: preferred_username)',
  '--groups-claim <CLAIM>': "the claim that lists a person's groups (default: groups)",
  '--policy-claim <CLAIM>': "the claim that lists a person's policies (default: policy)",
  '--map-group <VALUE=GROUP>': repeated('give GROUP to all whose groups claim has VALUE; * stands for everyone'),
  '--admin-group <VALUE>': repeated("make all whose groups claim has VALUE the console's operators"),
  '--ca-file <FILE>': "trust these CA certificates for the provider, instead of the system's",
  '--allow-http': 'allow plain HTTP to a provider on another machine',
  '--no-allow-http': 'undo --allow-http',
  '--console': 'offer the provider on the sign-in page (the default)',
  '--no-console': 'use the provider only for STS',
  '--client-auth <METHOD>': { about: 'how the client secret is sent (default: basic)', choices: ['basic', 'post'] },
  '--uid <NUMBER>': { about: 'the owner of the files that persons store', parse: parseUidOrGid },
  '--gid <NUMBER>': { about: 'the group of those files', parse: parseUidOrGid },
} as const;

/** A value may contain "=", as the name of an LDAP group does. */
function parseMapping(text: string): { value: string; group: string } {
  const [, value, group] = /^(.+)=([^=]+)$/s.exec(text) ?? [];
  return value !== undefined && group !== undefined
    ? { value, group }
    : refuseValue('--map-group', text, 'Write VALUE=GROUP.');
}

/** An empty name stands for an empty file, which removes the setting. */
async function readOption(file: string | undefined, what: string): Promise<string | undefined> {
  if (file === undefined || file === '') return file;
  return readSecretText(file, `the file with the ${what}`);
}

async function settingsOf(given: Given<typeof OPTIONS>): Promise<Omit<ControlRequest<'sso-edit'>, 'verb' | 'name'>> {
  const { label, nameClaim, groupsClaim, policyClaim, allowHttp, console, clientAuth, uid, gid } = given;
  return {
    label,
    nameClaim,
    groupsClaim,
    policyClaim,
    allowHttp,
    console,
    clientAuth,
    uid,
    gid,
    scopes: given.scope,
    audiences: given.audience,
    groupMap: given.mapGroup?.filter((text) => text !== '').map(parseMapping),
    clientSecret: await readOption(given.secretFile, 'client secret'),
    ca: await readOption(given.caFile, 'CA certificate'),
  };
}

function printProvider(output: Output, report: ProviderReport): void {
  const { provider, issuer, arn } = report;
  const claims = { name: report.name_claim, groups: report.groups_claim, policies: report.policy_claim };
  output.fields({
    provider,
    issuer,
    arn,
    client: `${report.client_id} (${report.has_secret ? 'with' : 'without'} a secret)`,
    audiences: formatNames(report.audiences),
    scopes: formatNames(report.scopes),
    claims: formatNames(
      Object.entries(claims).flatMap(([use, claim]) => (claim === '' ? [] : [`${use} from "${claim}"`])),
    ),
    mapped: formatNames(report.group_map.map(({ value, group }) => `${value}=${group}`)),
    admins: formatNames(report.admin_groups),
    console: report.console ? `"Sign in with ${report.label}"` : 'not offered',
  });
}

function printTest(output: Output, { issuer, key_count: keys, person, warnings }: ProviderTestReport): void {
  output.line(`${issuer} answers, and publishes ${plural(keys, 'key')}.`);
  if (person !== null) {
    const groups = formatNames(person.groups);
    const policies = formatNames(person.policies);
    const claims = formatNames(person.claims);
    output.fields({
      person: person.name,
      user: person.user,
      groups,
      policies,
      admin: person.administrator ? 'yes' : 'no',
      claims,
    });
  }
  output.warnings(warnings);
}

export const sso = noun('sso', 'manage single sign-on with OpenID Connect', {
  examples: ['add photos corp --issuer https://id.example --client-id ostraka'],
}).of([
  remoteCommand('add', 'add a provider', {
    takes: {
      ...POOL,
      '<PROVIDER>': 'a name of your choice',
      '--issuer <URL>': { about: "the provider's address, or that of its discovery document", required: true },
      '--client-id <ID>': { about: 'the client that you have registered there', required: true },
      ...OPTIONS,
    },
    help: `
Persons can then sign in to the console, and exchange the provider's tokens for
S3 credentials with AssumeRoleWithWebIdentity. A person gets the pool's groups
and policies that the claims name. A person who gets none is refused.

At the provider, register the console's address followed by ${SSO_CALLBACK_PATH} as the
redirect URI.`,
    examples: ['photos corp --issuer https://login.example.com \\\n    --client-id ostraka --secret-file secret'],
  }).action(async ({ output, pool, open }, given) => {
    const { provider: name, issuer, clientId, adminGroup: adminGroups } = given;
    const settings = await settingsOf(given);
    await open(async (client) => {
      const added = await client.request({ verb: 'sso-add', name, issuer, clientId, ...settings });
      const undo = async (thrown: unknown): Promise<never> => {
        const removed = await client.request({ verb: 'sso-remove', name }).catch(ignoreReportedElsewhere);
        if (removed === undefined) {
          output.warning('the provider was added without --admin-group. "ostraka sso set" can add that.');
        }
        throw thrown;
      };
      const report =
        adminGroups === undefined ? added : await client.request({ verb: 'sso-set', name, adminGroups }).catch(undo);
      output.result({ pool, ...report });
      printProvider(output, report);
      const failed = (thrown: unknown): { warnings: string[] } => {
        const { message, hint = '' } = asOperatingError(thrown);
        return { warnings: [`the provider is added, but does not work yet: ${message}. ${hint}`.trim()] };
      };
      const { warnings } = await client.request({ verb: 'sso-test', name }).catch(failed);
      output.warnings(warnings);
    });
  }),
  remoteCommand('list', 'list the providers', { takes: POOL }).action(async ({ output, send }) => {
    const { items } = await send({ verb: 'sso-list' });
    const none = 'There are no providers. Add one with "ostraka sso add".';
    output.list(items, none, ['PROVIDER', 'CLIENT', 'CONSOLE', 'ADMIN GROUPS', 'ARN'], (each) => {
      return [each.provider, each.client_id, each.console ? 'yes' : 'no', formatNames(each.admin_groups), each.arn];
    });
    for (const { provider, secrets_readable: isReadable } of items) {
      if (!isReadable) {
        output.warning(`the secrets of the provider "${provider}" cannot be read; remove it and add it again`);
      }
    }
  }),
  remoteCommand('set', 'change a provider', {
    takes: { ...PROVIDER, '--client-id <ID>': 'the client that you have registered at the provider', ...OPTIONS },
    help: `
Options that are not given keep their values. An option that may be repeated
replaces the whole list, and an empty value ('') clears a setting. Changes of
groups apply at once to those who have signed in.`,
    examples: ['photos corp --admin-group storage-admins', "photos corp --policy-claim ''"],
  }).action(async ({ output, ask, usage }, given) => {
    const settings = await settingsOf(given);
    const change = { ...settings, clientId: given.clientId, adminGroups: given.adminGroup };
    if (Object.values(change).every((value) => value === undefined)) {
      usage('give an option to change, such as --secret-file');
    }
    printProvider(output, await ask({ verb: 'sso-set', name: given.provider, ...change }));
  }),
  remoteCommand('test', 'check that a provider answers, and what a token would get', {
    takes: { ...PROVIDER, '--token-file <FILE>': 'verify the token in this file, or - for standard input' },
    help: 'Only a sign-in can test the client secret and the redirect URI.',
    examples: ['photos corp --token-file token.jwt'],
  }).action(async ({ output, ask }, { provider: name, tokenFile }) => {
    const token = await readOption(tokenFile, 'token');
    printTest(output, await ask({ verb: 'sso-test', name, token }));
  }),
  operationCommand(ssoOperations, 'sso-remove', {
    names: 'remove|delete',
    spellings: { name: '<PROVIDER>' },
    examples: ['photos corp'],
  }).prints((output, _, { name }) => output.line(`Removed the provider "${name}".`)),
]);
