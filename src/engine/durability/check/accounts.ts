/**
 * Checks the references between users, groups, roles, policies and access keys. No repair widens access, so a reference
 * to a missing group or policy stays: what is missing may have held a Deny.
 */
import * as rows from '../../../metadata/index/schema/account-rows.js';
import { TABLES } from '../../../metadata/index/schema/tables.js';
import { BUILT_IN_POLICY_NAMES } from '../../namespace/api/accounts.js';
import { scanTableKeys, scanTableRows, type Reading } from '../survey/rows.js';
import type { FindingCollector, IndexRepair } from './finding.js';
import { dropRow } from './repairs.js';

const COMMANDS = { group: 'ostraka group remove', policy: 'ostraka policy detach' } as const;

/**
 * Returns the names of all users, groups or policies. It includes the names of damaged rows, which have findings of
 * their own.
 */
async function namesIn(reading: Reading, table: 'user' | 'group' | 'policy'): Promise<Set<string>> {
  const names = new Set(table === 'policy' ? BUILT_IN_POLICY_NAMES : []);
  for await (const name of scanTableKeys(reading, TABLES[table], rows.parseAccountKey)) names.add(name);
  return names;
}

export async function checkAccounts(reading: Reading, findings: FindingCollector): Promise<void> {
  const known = {
    user: await namesIn(reading, 'user'),
    group: await namesIn(reading, 'group'),
    policy: await namesIn(reading, 'policy'),
  };
  const needs = (holder: string, kind: 'group' | 'policy', names: readonly string[]): void => {
    for (const name of names.filter((each) => !known[kind].has(each))) {
      const remedy = `create the ${kind} again, or use "${COMMANDS[kind]}"`;
      findings.add(
        'account-missing',
        {},
        `S3 refuses the ${holder}, because the ${kind} "${name}" does not exist; ${remedy}`,
      );
    }
  };
  for await (const { name, groups, policies } of scanTableRows(reading, 'user')) {
    needs(`user "${name}"`, 'group', groups);
    needs(`user "${name}"`, 'policy', policies);
  }
  for await (const { name, policies } of scanTableRows(reading, 'group')) {
    needs(`members of group "${name}"`, 'policy', policies);
  }
  for await (const role of scanTableRows(reading, 'role')) {
    needs(`role "${role.name}"`, 'policy', role.policies);
    for (const kind of ['user', 'group'] as const) {
      for (const name of role[TRUSTED[kind]].filter((each) => !known[kind].has(each))) {
        const message = `the role "${role.name}" trusts the ${kind} "${name}", which does not exist`;
        findings.add('trust-stray', {}, message, 'the role no longer trusts that name', untrust(role.name, kind, name));
      }
    }
  }
  for await (const { id, user } of scanTableRows(reading, 'accessKey')) {
    if (!known.user.has(user)) {
      findings.add(
        'key-stray',
        {},
        `the user of access key ${id} does not exist`,
        'the key is removed',
        dropRow(rows.accessKeyKey(id)),
      );
    }
  }
}

const TRUSTED = { user: 'trustedUsers', group: 'trustedGroups' } as const;

function untrust(roleName: string, kind: 'user' | 'group', name: string): IndexRepair {
  const key = rows.roleKey(roleName);
  const field = TRUSTED[kind];
  return async (change) => {
    const value = await change.get(key);
    const role = value && rows.decodeRole({ key, value });
    if (role?.[field].includes(name) !== true) return false;
    change.put(key, rows.encodeRole({ ...role, [field]: role[field].filter((each) => each !== name) }));
    return true;
  };
}
