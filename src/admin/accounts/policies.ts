/** The operations that store identity policies and attach them. */
import * as v from 'valibot';
import { texts, text, about, flag } from '../../base/data/schemas.js';
import { withoutByteOrderMark } from '../../base/values/text.js';
import { BUILT_IN_POLICIES } from '../../frontend/s3/policy/built-in.js';
import { groupNamed, noSuch, referrers, roleNamed, userNamed } from '../../engine/objects/accounts/references.js';
import type { AccountEdit, Accounts, AccountView } from '../../engine/namespace/api/accounts.js';
import { type Parsed, operation } from '../api/operation.js';
import { type ListPage, buildPage, pageFields, pageSchema, getName } from '../api/page.js';
import {
  alreadyExists,
  policyName,
  policyNames,
  rowsToChange,
  tally,
  removeNames,
  names,
  changing,
  reading,
} from './names.js';
import {
  type PolicyDetails,
  type PolicyReport,
  type AttachmentReport,
  attachmentReportSchema,
  policyDetailsSchema,
  policyReportSchema,
} from './reports.js';

const attachmentFields = { policies: texts, users: names, groups: names, roles: names };

const HAS_DIALECT = /"Dialect"\s*:/;

async function createPolicy(
  accounts: Accounts,
  name: string,
  given: string,
  replace = false,
  minio = false,
): Promise<PolicyDetails> {
  // The parser is loaded on demand, because most daemons never parse a policy.
  const { parsePolicy } = await import('../../frontend/s3/policy/document.js');
  let document = given;
  if (minio) {
    const { asMinioPolicy } = await import('../../frontend/s3/policy/minio.js');
    document = asMinioPolicy(given);
  }
  const parsed = parsePolicy(document, { kind: 'identity' });
  return accounts.edit((edit) => {
    const warnings = [...parsed.warnings];
    if (HAS_DIALECT.test(edit.policy(name)?.document ?? '') && !HAS_DIALECT.test(document)) {
      warnings.push("the earlier policy had MinIO's meaning, and this one has that of AWS. --minio keeps the former.");
    }
    if (!replace && edit.policy(name) !== undefined) {
      alreadyExists('policy', name, 'Add --replace to change it wherever it is attached.');
    }
    edit.putPolicy({ name, document });
    const details = policyDetails(edit, name);
    return warnings.length > 0 ? { ...details, warnings } : details;
  });
}

function listPolicies(view: AccountView, after: string): ListPage<PolicyReport> {
  const counts = tally([...view.users(), ...view.groups(), ...view.roles()].map(({ policies }) => policies));
  const report = (policy: string): PolicyReport => ({
    policy,
    built_in: BUILT_IN_POLICIES.has(policy),
    attachment_count: counts.get(policy) ?? 0,
  });
  return buildPage([...BUILT_IN_POLICIES.keys(), ...view.policies().map(getName)], String, after, report);
}

function policyDetails(view: AccountView, policy: string): PolicyDetails {
  const document = BUILT_IN_POLICIES.get(policy) ?? view.policy(policy)?.document ?? noSuch('policy', policy);
  const users = referrers(view.users(), 'policies', policy);
  const groups = referrers(view.groups(), 'policies', policy);
  const roles = referrers(view.roles(), 'policies', policy);
  const count = users.length + groups.length + roles.length;
  return { policy, built_in: BUILT_IN_POLICIES.has(policy), attachment_count: count, users, groups, roles, document };
}

function changeAttachments(
  edit: AccountEdit,
  request: Parsed<typeof attachmentFields>,
  attaches: boolean,
): AttachmentReport {
  const policies = policyNames(request.policies);
  const changed = <T extends { readonly name: string; readonly policies: readonly string[] }>(
    kind: string,
    holder: T,
  ): T => {
    if (attaches) return { ...holder, policies: [...holder.policies, ...policies] };
    const absent = (policy: string): string => `the policy "${policy}" is not attached to the ${kind} "${holder.name}"`;
    return {
      ...holder,
      policies: removeNames(holder.policies, policies, absent, `"ostraka ${kind} show" lists what is attached.`),
    };
  };
  const users = rowsToChange(request.users);
  const groups = rowsToChange(request.groups);
  const roles = rowsToChange(request.roles);
  for (const name of users) edit.putUser(changed('user', userNamed(edit, name)));
  for (const name of groups) edit.putGroup(changed('group', groupNamed(edit, name)));
  for (const name of roles) edit.putRole(changed('role', roleNamed(edit, name)));
  return { policies, users, groups, roles };
}

const attachment = {
  ...changing,
  request: attachmentFields,
  answer: attachmentReportSchema,
  audit: { fields: ['policies', 'users', 'groups', 'roles'] },
} as const;

export const policyOperations = [
  operation({
    name: 'policy-create',
    summary: 'Store an identity policy',
    ...changing,
    request: {
      name: text,
      document: about('The JSON text, in the language of AWS IAM.', text),
      replace: v.optional(flag),
      minio: about('The document has the meaning that MinIO gives it.', v.optional(flag)),
    },
    answer: policyDetailsSchema,
    // A document that is refused may be another file, given by mistake.
    audit: { fields: ['name', 'replace'], answer: ['document'] },
    run: ({ store }, { name, document, replace, minio }) =>
      createPolicy(store.accounts, policyName(name), withoutByteOrderMark(document), replace, minio),
  }),
  operation({
    name: 'policy-list',
    summary: 'List the built-in and the stored policies',
    ...reading,
    request: pageFields,
    answer: pageSchema(policyReportSchema),
    run: ({ store }, { after }) => listPolicies(store.accounts, after),
  }),
  operation({
    name: 'policy-show',
    summary: "Show a policy's document, and what it is attached to",
    ...reading,
    request: { name: text },
    answer: policyDetailsSchema,
    run: ({ store }, { name }) => policyDetails(store.accounts, policyName(name)),
  }),
  operation({
    name: 'policy-attach',
    summary: 'Attach policies to users, groups or roles',
    ...attachment,
    run: ({ store }, request) => store.accounts.edit((edit) => changeAttachments(edit, request, true)),
  }),
  operation({
    name: 'policy-detach',
    summary: 'Detach policies from users, groups or roles',
    ...attachment,
    run: ({ store }, request) => store.accounts.edit((edit) => changeAttachments(edit, request, false)),
  }),
  operation({
    name: 'policy-delete',
    summary: 'Delete a stored policy that is not attached',
    ...changing,
    request: { name: text },
    answer: policyDetailsSchema,
    audit: { fields: ['name'] },
    run: ({ store }, { name }) =>
      store.accounts.edit((edit) => {
        const report = policyDetails(edit, policyName(name));
        edit.deletePolicy(report.policy);
        return report;
      }),
  }),
];
