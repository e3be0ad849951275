/** Defines the cases of check.test.ts for users, groups, roles and policies. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import type { IndexStore, Row, Transaction } from '../../../../src/metadata/index/api/index-store.js';
import * as rows from '../../../../src/metadata/index/schema/account-rows.js';
import { decodeTrustPolicy, providerKey, trustPolicyKey } from '../../../../src/metadata/index/schema/sso-rows.js';
import type { Case } from './check-pool.js';

const user = { name: 'main', uid: 1, gid: 2, policies: ['admin', 'deny'], groups: ['staff'], disabled: false };
const group = { name: 'staff', policies: ['read-only', 'other'] };
const trust = { trustedUsers: ['main'], trustedGroups: ['staff'] };
const role = { name: 'reader', id: 'ID', policies: ['third'], ...trust, sessionSecondsMax: 900, createdSeconds: 1 };
const key = {
  id: 'KEY',
  secret: 's',
  user: 'main',
  createdSeconds: 1,
  disabled: false,
  expiresSeconds: undefined,
  tokenSecret: 't',
};

/** Writes consistent accounts, and then removes one row or replaces its value. */
function without(lost: Buffer, value?: Buffer): (tx: Transaction) => Promise<void> {
  return async (tx) => {
    tx.put(rows.userKey(user.name), rows.encodeUser(user));
    tx.put(rows.groupKey(group.name), rows.encodeGroup(group));
    tx.put(rows.roleKey(role.name), rows.encodeRole(role));
    tx.put(rows.accessKeyKey(key.id), rows.encodeAccessKey(key));
    for (const name of ['deny', 'other', 'third']) {
      tx.put(rows.policyKey(name), rows.encodePolicy({ name, document: '{}' }));
    }
    if (value === undefined) tx.delete(lost);
    else tx.put(lost, value);
  };
}

const damaged = (lost: Buffer): Case['break'] => without(lost, Buffer.from([9]));
const rowAt = async (index: IndexStore, at: Buffer): Promise<Row> => ({
  key: at,
  value: must(await index.get(at), 'the row exists'),
});
const userIn = async (index: IndexStore): Promise<rows.UserRow> =>
  rows.decodeUser(await rowAt(index, rows.userKey('main')));
const roleIn = async (index: IndexStore): Promise<rows.RoleRow> =>
  rows.decodeRole(await rowAt(index, rows.roleKey('reader')));

export const accountCases: readonly Case[] = [
  ...Object.entries({ user: 'deny', group: 'other', role: 'third' }).map(([kind, policy]): Case => ({
    code: 'account-missing',
    name: `a missing policy stays attached to a ${kind}`,
    break: without(rows.policyKey(policy)),
    stays: true,
  })),
  {
    code: 'account-missing',
    name: 'a missing group keeps its members, and loses the trust of roles',
    break: without(rows.groupKey('staff')),
    also: ['trust-stray'],
    stays: true,
    then: async (index) => {
      t.same([await userIn(index), await roleIn(index)], [user, { ...role, trustedGroups: [] }]);
    },
  },
  {
    code: 'trust-stray',
    name: 'a missing user loses its key and the trust of roles',
    break: without(rows.userKey('main')),
    also: ['key-stray'],
    then: async (index) => {
      t.same(
        [await index.get(rows.accessKeyKey('KEY')), await roleIn(index)],
        [undefined, { ...role, trustedUsers: [] }],
      );
    },
  },
  {
    code: 'row-damaged',
    name: 'a damaged user is disabled',
    break: damaged(rows.userKey('main')),
    then: async (index) => {
      t.same(await userIn(index), { name: 'main', uid: 65_534, gid: 65_534, policies: [], groups: [], disabled: true });
    },
  },
  {
    code: 'row-damaged',
    name: 'the name of a deleted user stays reserved',
    break: damaged(rows.deletedUserKey('gone')),
    then: async (index) => {
      t.same(rows.decodeDeletedUser(await rowAt(index, rows.deletedUserKey('gone'))), { name: 'gone' });
    },
  },
  { code: 'row-damaged', name: 'a damaged role', break: damaged(rows.roleKey('reader')) },
  { code: 'row-damaged', name: 'a damaged provider', break: damaged(providerKey('corp')) },
  {
    code: 'row-damaged',
    name: 'a damaged trust policy keeps refusing everyone',
    break: damaged(trustPolicyKey('reader')),
    then: async (index) => {
      t.same(decodeTrustPolicy(await rowAt(index, trustPolicyKey('reader'))), {
        name: 'reader',
        roleId: '',
        document: '',
      });
    },
  },
  { code: 'row-damaged', name: 'a damaged group that has no members', break: damaged(rows.groupKey('unused')) },
  { code: 'row-damaged', name: 'a damaged policy that is not attached', break: damaged(rows.policyKey('unused')) },
];
