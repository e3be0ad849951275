/** The operations on the roles that S3 users can assume. */
import * as v from 'valibot';
import { about, text, integer } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { issuerName } from '../../frontend/s3/sso/issuers.js';
import { roleNamed } from '../../engine/objects/accounts/references.js';
import type { AccountEdit, AccountView, Role } from '../../engine/namespace/api/accounts.js';
import { ROLE_SESSION_SECONDS } from '../../engine/namespace/limits.js';
import { type Parsed, operation } from '../api/operation.js';
import { pageFields, pageSchema, buildPage, getName } from '../api/page.js';
import { alreadyExists, policyNames, removeNames, names, changing, reading } from './names.js';
import { roleReport, roleReportSchema } from './reports.js';

const roleFields = {
  name: text,
  policies: names,
  trustUsers: names,
  trustGroups: names,
  sessionSecondsMax: v.optional(integer(0)),
  trustPolicy: about(
    "Says who may assume the role with a provider's token. An empty text removes it.",
    v.optional(text),
  ),
};
const changeFields = { ...roleFields, untrustUsers: names, untrustGroups: names };
const RECORDED = ['name', 'policies', 'trustUsers', 'trustGroups', 'sessionSecondsMax', 'trustPolicy'] as const;

const NEW_ROLE = { policies: [], trustedUsers: [], trustedGroups: [], sessionSecondsMax: ROLE_SESSION_SECONDS.default };

function changeRole(
  edit: AccountEdit,
  before: Omit<Role, 'name' | 'id' | 'createdSeconds'>,
  change: Parsed<typeof changeFields>,
): Role {
  const { name, sessionSecondsMax = before.sessionSecondsMax } = change;
  const trusted = (
    kind: string,
    list: readonly string[],
    added: readonly string[] = [],
    removed: readonly string[] = [],
  ): string[] => {
    const absent = (other: string): string =>
      `the ${kind} "${other}" is not among those that the role "${name}" trusts`;
    return removeNames([...list, ...added], removed, absent, '"ostraka role show" lists them.');
  };
  const role = edit.putRole({
    name,
    policies: [...before.policies, ...policyNames(change.policies)],
    trustedUsers: trusted('user', before.trustedUsers, change.trustUsers, change.untrustUsers),
    trustedGroups: trusted('group', before.trustedGroups, change.trustGroups, change.untrustGroups),
    sessionSecondsMax,
  });
  if (change.trustPolicy !== undefined) edit.setTrustPolicy(name, change.trustPolicy || undefined);
  return role;
}

/** A mistyped issuer in a Deny would protect nothing. @throws OperatingError */
async function checkTrustPolicy(accounts: AccountView, document: string | undefined): Promise<void> {
  if (!document) return;
  const { parseTrustPolicy } = await import('../../frontend/s3/sso/trust.js');
  for (const { issuer } of parseTrustPolicy(document)) {
    if (!accounts.providers().some(({ settings }) => issuerName(settings.issuer) === issuer)) {
      refuse('ENOENT', `no provider has the issuer "${issuer}"`, '"ostraka sso list" shows the ARNs.');
    }
  }
}

export const roleOperations = [
  operation({
    name: 'role-create',
    summary: 'Create a role',
    ...changing,
    request: roleFields,
    answer: roleReportSchema,
    audit: { fields: RECORDED },
    async run({ store }, request) {
      await checkTrustPolicy(store.accounts, request.trustPolicy);
      return store.accounts.edit((edit) => {
        if (edit.role(request.name) !== undefined) {
          alreadyExists('role', request.name, 'Change it with "ostraka role set".');
        }
        return roleReport(edit, changeRole(edit, NEW_ROLE, request));
      });
    },
  }),
  operation({
    name: 'role-list',
    summary: 'List the roles',
    ...reading,
    request: pageFields,
    answer: pageSchema(roleReportSchema),
    // The trust policies could make a page too large.
    run: ({ store: { accounts } }, { after }) =>
      buildPage(accounts.roles(), getName, after, (role) => roleReport(accounts, role, false)),
  }),
  operation({
    name: 'role-show',
    summary: "Show a role's ARN, policies and trusted users",
    ...reading,
    request: { name: text },
    answer: roleReportSchema,
    run: ({ store: { accounts } }, { name }) => roleReport(accounts, roleNamed(accounts, name)),
  }),
  operation({
    name: 'role-set',
    summary: 'Change a role; the lists are added to those that it has',
    ...changing,
    request: changeFields,
    answer: roleReportSchema,
    audit: { fields: [...RECORDED, 'untrustUsers', 'untrustGroups'] },
    async run({ store }, request) {
      await checkTrustPolicy(store.accounts, request.trustPolicy);
      return store.accounts.edit((edit) => roleReport(edit, changeRole(edit, roleNamed(edit, request.name), request)));
    },
  }),
  operation({
    name: 'role-delete',
    summary: 'Delete a role, and end its sessions',
    ...changing,
    request: { name: text },
    answer: roleReportSchema,
    audit: { fields: ['name'] },
    run: ({ store }, { name }) =>
      store.accounts.edit((edit) => {
        const report = roleReport(edit, roleNamed(edit, name));
        edit.deleteRole(name);
        return report;
      }),
  }),
];
