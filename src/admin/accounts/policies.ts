/** Handles the requests of `ostraka policy` that store and attach policies. */
import { withoutByteOrderMark } from '../../base/values/text.js';
import { BUILT_IN_POLICIES } from '../../frontend/s3/policy/built-in.js';
import { groupNamed, noSuch, referrers, roleNamed, userNamed } from '../../namespace/accounts/references.js';
import type { AccountEdit, Accounts, AccountView } from '../../namespace/api/accounts.js';
import type { AccountRequest } from './account-protocol.js';
import type { AttachmentReport, PolicyDetails, PolicyReport } from './account-report.js';
import { pageOf, type Page } from '../../monitoring/api/server-report.js';
import { alreadyExists, policyName, policyNames, rowsToChange, tally, without } from './names.js';

export function handlePolicyRequest(accounts: Accounts, request: AccountRequest<`policy-${string}`>): unknown {
  switch (request.verb) {
    case 'policy-create':
      return createPolicy(accounts, request);
    case 'policy-list':
      return listPolicies(accounts, request.after);
    case 'policy-show':
      return policyDetails(accounts, policyName(request.name));
    case 'policy-delete':
      return accounts.edit((edit) => {
        const report = policyDetails(edit, policyName(request.name));
        edit.deletePolicy(report.policy);
        return report;
      });
    case 'policy-attach':
    case 'policy-detach':
      return accounts.edit((edit) => changeAttachments(edit, request));
  }
}

async function createPolicy(accounts: Accounts, request: AccountRequest<'policy-create'>): Promise<PolicyDetails> {
  const { replace = false } = request;
  const document = withoutByteOrderMark(request.document);
  const name = policyName(request.name);
  // It is loaded on demand, because most daemons never parse a policy.
  const { parsePolicy } = await import('../../frontend/s3/policy/document.js');
  parsePolicy(document, { kind: 'identity' });
  return accounts.edit((edit) => {
    if (!replace && edit.policy(name) !== undefined) alreadyExists('policy', name, 'Add --replace to change it wherever it is attached.');
    edit.putPolicy({ name, document });
    return policyDetails(edit, name);
  });
}

function listPolicies(view: AccountView, after: string): Page<PolicyReport> {
  const counts = tally([...view.users(), ...view.groups(), ...view.roles()].map(({ policies }) => policies));
  const names = [...BUILT_IN_POLICIES.keys(), ...view.policies().map(({ name }) => name)];
  const all = names.map((policy) => ({ policy, built_in: BUILT_IN_POLICIES.has(policy), attachment_count: counts.get(policy) ?? 0 }));
  return pageOf(all, ({ policy }) => policy, after);
}

function policyDetails(view: AccountView, policy: string): PolicyDetails {
  const document = BUILT_IN_POLICIES.get(policy) ?? view.policy(policy)?.document ?? noSuch('policy', policy);
  const users = referrers(view.users(), 'policies', policy);
  const groups = referrers(view.groups(), 'policies', policy);
  const roles = referrers(view.roles(), 'policies', policy);
  const count = users.length + groups.length + roles.length;
  return { policy, built_in: BUILT_IN_POLICIES.has(policy), attachment_count: count, users, groups, roles, document };
}

function changeAttachments(edit: AccountEdit, request: AccountRequest<'policy-attach' | 'policy-detach'>): AttachmentReport {
  const policies = policyNames(request.policies);
  const changed = <T extends { readonly name: string; readonly policies: readonly string[] }>(kind: string, holder: T): T => {
    if (request.verb === 'policy-attach') return { ...holder, policies: [...holder.policies, ...policies] };
    const absent = (policy: string): string => `the policy "${policy}" is not attached to the ${kind} "${holder.name}"`;
    return { ...holder, policies: without(holder.policies, policies, absent, `"ostraka ${kind} show" lists what is attached.`) };
  };
  const [users, groups, roles] = [rowsToChange(request.users), rowsToChange(request.groups), rowsToChange(request.roles)];
  for (const name of users) edit.putUser(changed('user', userNamed(edit, name)));
  for (const name of groups) edit.putGroup(changed('group', groupNamed(edit, name)));
  for (const name of roles) edit.putRole(changed('role', roleNamed(edit, name)));
  return { policies, users, groups, roles };
}
