/** Tests the requests on users, groups, roles, policies and keys against a pool in memory. */
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { OperatingError } from '../../../src/base/errors.js';
import { BUILT_IN_POLICIES } from '../../../src/frontend/s3/policy/built-in.js';
import * as rows from '../../../src/metadata/index/schema/account-rows.js';
import { BUILT_IN_POLICY_NAMES } from '../../../src/engine/namespace/api/accounts.js';
import { ACCOUNT_LIMITS } from '../../../src/engine/namespace/limits.js';
import { openPool, type PoolSettings } from '../../engine/namespace/fixture.js';
import type { ControlRequest } from '../../../src/admin/operations.js';
import { askHost } from '../ask.js';
import type { NewKeyReport, RotationReport, UserReport } from '../../../src/admin/accounts/reports.js';
import type { ListPage } from '../../../src/admin/api/page.js';

const document = JSON.stringify({
  Version: '2012-10-17',
  Statement: { Effect: 'Deny', Action: 's3:DeleteObject', Resource: '*' },
});
const creator = { uid: 1, gid: 1 };
const numbered = (prefix: string, count: number): string[] => Array.from({ length: count }, (_, i) => `${prefix}${i}`);

async function open(t: Test, settings: PoolSettings = {}) {
  const pool = await openPool(t, settings);
  const { objects } = pool.namespace;
  const ask = async <T>(request: ControlRequest): Promise<T> => (await askHost({ store: objects }, request)) as T;
  /** Expects a refusal that changes nothing. */
  const refuses = async (request: ControlRequest, code: string, message: RegExp): Promise<void> => {
    const before = [objects.accounts.revision, pool.log.entries.length];
    const error = await ask(request).catch((thrown: unknown) => thrown);
    t.match(
      error instanceof OperatingError && [error.code, error.message],
      [code, message],
      `${request.verb}: ${message.source}`,
    );
    t.same([objects.accounts.revision, pool.log.entries.length], before);
  };
  return { pool, ask, refuses, accounts: objects.accounts, buckets: objects.buckets };
}

/**
 * The user "ann" has a key, is in the group "staff" and is trusted by the role "ci". All three have the policy "keep".
 */
async function populated(t: Test): ReturnType<typeof open> {
  const rig = await open(t);
  await rig.ask({ verb: 'policy-create', name: 'keep', document });
  await rig.ask({ verb: 'group-create', name: 'staff', policies: ['keep'] });
  await rig.ask({ verb: 'key-create', user: 'ann', policies: ['keep'], groups: ['staff'] });
  await rig.ask({ verb: 'role-create', name: 'ci', policies: ['keep'], trustUsers: ['ann'], trustGroups: ['staff'] });
  return rig;
}

t.test('the store and the front end agree on the built-in policies', async (t) => {
  t.same([...BUILT_IN_POLICIES.keys()].sort(), BUILT_IN_POLICY_NAMES);
});

t.test('a new user gets own-buckets only if nothing else is named', async (t) => {
  const { ask, refuses, accounts } = await open(t);
  await refuses({ verb: 'user-create', name: 'a', policies: ['typo'] }, 'ENOENT', /no policy "typo"/);
  await ask({ verb: 'group-create', name: 'staff' });
  await ask({ verb: 'user-create', name: 'a' });
  await ask({ verb: 'user-create', name: 'b', groups: ['staff'] });
  await ask({ verb: 'key-create', user: 'c', policies: ['readonly', 'Write_Only', 'read-only'] });
  await ask({ verb: 'key-create', user: 'd', admin: true });
  const policies = (): unknown => ['a', 'b', 'c', 'd'].map((name) => accounts.user(name)?.policies);
  t.same(policies(), [['own-buckets'], [], ['read-only', 'write-only'], ['admin']]);
  await ask({ verb: 'policy-detach', policies: ['own-buckets'], users: ['a'] });
  for (const user of ['a', 'b', 'c', 'd']) await ask({ verb: 'key-create', user, admin: false });
  t.same(policies(), [[], [], ['read-only', 'write-only'], ['own-buckets']], 'a further key restores no policy');
  await refuses({ verb: 'user-create', name: 'a' }, 'EEXIST', /user "a" exists/);
  await refuses({ verb: 'user-set', name: 'e', uid: 1 }, 'ENOENT', /no user "e"/);
  for (const name of ['', 'a/b', 'ä', 'a\n', 'x'.repeat(65)]) {
    await refuses({ verb: 'user-create', name }, 'EINVAL', /user name has/);
  }
});

t.test('a policy is validated, and a built-in one stays as it is', async (t) => {
  const { ask, refuses, accounts } = await populated(t);
  await refuses({ verb: 'policy-create', name: 'p', document: document.replace('Effect', 'Efect') }, 'EINVAL', /Efect/);
  await refuses({ verb: 'policy-create', name: 'keep', document }, 'EEXIST', /exists/);
  await refuses({ verb: 'policy-create', name: 'a,b', document }, 'EINVAL', /policy name has/);
  await refuses(
    { verb: 'policy-create', name: 'readwrite', document, replace: true },
    'EINVAL',
    /"read-write" is built in/,
  );
  await refuses({ verb: 'policy-delete', name: 'admin' }, 'EINVAL', /is built in/);
  const stored = await ask({ verb: 'policy-create', name: 'keep', document: `${document}\n`, replace: true });
  t.match(stored, { attachment_count: 3, users: ['ann'], groups: ['staff'], roles: ['ci'] });
  t.equal(accounts.policy('keep')?.document, `${document}\n`);
});

t.test('what is in use cannot be deleted, and a revocation that would have no effect fails', async (t) => {
  const { ask, refuses, accounts } = await populated(t);
  await refuses({ verb: 'policy-delete', name: 'keep' }, 'EBUSY', /attached to user "ann"; group "staff"; role "ci"/);
  await refuses({ verb: 'group-delete', name: 'staff' }, 'EBUSY', /in use by user "ann"; role "ci"/);
  await refuses(
    { verb: 'policy-detach', policies: ['keep'], users: ['ann'], roles: ['other'] },
    'ENOENT',
    /no role "other"/,
  );
  await refuses(
    { verb: 'policy-detach', policies: ['admin'], users: ['ann'] },
    'ENOENT',
    /not attached to the user "ann"/,
  );
  await refuses({ verb: 'group-remove', name: 'stuff', users: ['ann'] }, 'ENOENT', /not in the group "stuff"/);
  await refuses({ verb: 'role-set', name: 'ci', untrustUsers: ['anne'] }, 'ENOENT', /"anne" is not among/);
  await ask({ verb: 'policy-detach', policies: ['keep'], users: ['ann'], groups: ['staff'], roles: ['ci'] });
  await ask({ verb: 'group-remove', name: 'staff', users: ['ann'] });
  await ask({ verb: 'role-set', name: 'ci', untrustGroups: ['staff'] });
  await ask({ verb: 'policy-delete', name: 'keep' });
  await ask({ verb: 'group-delete', name: 'staff' });
  t.same([accounts.groups(), accounts.policies()], [[], []]);
});

t.test('deleting a user removes its keys and its trust, and reserves its name', async (t) => {
  const { pool, ask, refuses, accounts, buckets } = await populated(t);
  const bucket = await buckets.create({ name: 'photos', owner: 'ann', creator });
  await refuses({ verb: 'user-delete', name: 'ann' }, 'EBUSY', /owns the bucket "photos"/);
  const ownerless = await buckets.setOwner(bucket, '');
  const entries = pool.log.entries.length;
  await ask({ verb: 'user-delete', name: 'ann' });
  t.same(
    [accounts.users(), accounts.accessKeys(), accounts.role('ci')?.trustedUsers, pool.log.entries.length],
    [[], [], [], entries + 1],
  );
  await t.rejects(buckets.create({ name: 'late', owner: 'ann', creator }), { code: 'EACCES' });
  await t.rejects(buckets.setOwner(ownerless, 'ann'), { code: 'EACCES' });
  const next = await open(t, { entries: pool.log.entries, epoch: 2 });
  await next.refuses({ verb: 'key-create', user: 'ann' }, 'EEXIST', /name of a deleted user/);
  t.match(await next.ask({ verb: 'user-create', name: 'ann', reuseName: true }), {
    keys: { length: 0 },
    roles: { length: 0 },
  });
  t.equal((await next.buckets.setOwner(ownerless, 'ann')).owner, 'ann');
});

t.test('a role keeps its id until it is deleted', async (t) => {
  const { ask, refuses, accounts } = await populated(t);
  const { id, sessionSecondsMax } = must(accounts.role('ci'), 'it was created');
  t.match(await ask({ verb: 'role-set', name: 'ci', sessionSecondsMax: 43_200 }), {
    arn: 'arn:aws:iam::000000000000:role/ci',
  });
  t.same([sessionSecondsMax, accounts.role('ci')?.id], [3600, id]);
  for (const seconds of [899, 43_201]) {
    await refuses({ verb: 'role-set', name: 'ci', sessionSecondsMax: seconds }, 'EINVAL', /12 hours/);
  }
  await ask({ verb: 'role-delete', name: 'ci' });
  await ask({ verb: 'role-create', name: 'ci' });
  t.not(accounts.role('ci')?.id, id);
});

t.test('rotation never prolongs the old key, and no report has a token secret', async (t) => {
  const { ask, accounts } = await open(t);
  const first = await ask<NewKeyReport>({ verb: 'key-create', user: 'ann' });
  const rotate = (graceSeconds: number): Promise<RotationReport> =>
    ask({ verb: 'key-rotate', id: first.access_key, graceSeconds });
  const second = await rotate(600);
  t.match(second, {
    user: 'ann',
    state: 'active',
    expires_at: null,
    old_key: { state: 'active', expires_at: second.created_at + 600 },
  });
  t.equal((await rotate(6000)).old_key.expires_at, second.old_key.expires_at);
  t.equal((await rotate(0)).old_key.state, 'expired');
  t.match(await ask({ verb: 'key-set', id: second.access_key, disabled: true }), { state: 'disabled' });
  await ask({ verb: 'user-set', name: 'ann', disabled: true });
  t.match(await ask({ verb: 'key-set', id: second.access_key, disabled: false }), { state: 'user-disabled' });
  const lists = JSON.stringify([
    await ask({ verb: 'key-list', after: '' }),
    await ask({ verb: 'user-show', name: 'ann' }),
  ]);
  const keys = accounts.accessKeys();
  t.equal(new Set(keys.map(({ tokenSecret }) => tokenSecret)).size, 4);
  t.notOk(
    keys.some(
      ({ secret, tokenSecret }) =>
        lists.includes(secret) || JSON.stringify([lists, first, second]).includes(tokenSecret),
    ),
  );
});

t.test('concurrent requests keep every change, and leave no dangling reference', async (t) => {
  const { ask, accounts } = await populated(t);
  await ask({ verb: 'policy-create', name: 'brief', document });
  const results = await Promise.allSettled([
    ask({ verb: 'policy-attach', policies: ['read-only'], users: ['ann'] }),
    ask({ verb: 'user-set', name: 'ann', disabled: true }),
    ask({ verb: 'key-create', user: 'ann', uid: 7 }),
    ask({ verb: 'group-remove', name: 'staff', users: ['ann'] }),
    ask({ verb: 'policy-delete', name: 'brief' }),
    ask({ verb: 'policy-attach', policies: ['brief'], users: ['ann'] }),
  ]);
  t.same(results.map(({ status }) => status).lastIndexOf('fulfilled'), 4);
  t.has(accounts.user('ann'), { uid: 7, disabled: true });
  t.same([accounts.user('ann')?.policies, accounts.user('ann')?.groups], [['keep', 'read-only'], []]);
});

t.test('the limits are enforced, and long lists come in pages', async (t) => {
  const { ask, refuses, accounts } = await populated(t);
  const users = numbered('u', 101);
  const names = numbered('n', 10);
  await accounts.edit((edit) => {
    for (const name of users) edit.putUser({ name, ...creator, policies: [], groups: [], disabled: false });
    for (const name of names) edit.putGroup({ name, policies: [edit.putPolicy({ name, document }).name] });
    for (const id of numbered('KEY', ACCOUNT_LIMITS.keysOfUser)) edit.addKey({ id, secret: 's', user: 'u0' });
    for (const name of numbered('r', ACCOUNT_LIMITS.rolesOfUser)) {
      edit.putRole({ name, policies: [], trustedUsers: ['u0'], trustedGroups: [], sessionSecondsMax: 900 });
    }
  });
  await refuses({ verb: 'policy-attach', policies: names, roles: ['ci'] }, 'ENOSPC', /at most 10 policies/);
  await refuses({ verb: 'user-set', name: 'ann', groups: names }, 'ENOSPC', /at most 10 groups/);
  await refuses({ verb: 'group-add', name: 'staff', users }, 'E2BIG', /at most 100/);
  await refuses({ verb: 'role-set', name: 'ci', trustUsers: users }, 'ENOSPC', /at most 50 trusted/);
  await refuses({ verb: 'role-set', name: 'ci', trustUsers: ['u0'] }, 'ENOSPC', /at most 50 roles/);
  await refuses({ verb: 'key-rotate', id: 'KEY0', graceSeconds: 60 }, 'ENOSPC', /at most 100 access keys/);
  await ask({ verb: 'key-rotate', id: 'KEY0', graceSeconds: 0 });
  t.notOk(accounts.accessKey('KEY0'), 'an expired key makes room');
  const large = ' '.repeat(ACCOUNT_LIMITS.policyBytes);
  await t.rejects(
    accounts.edit((edit) => numbered('p', 103).map((name) => edit.putPolicy({ name, document: large }))),
    /bytes of policies/,
  );
  const first = await ask<ListPage<UserReport>>({ verb: 'user-list', after: '' });
  const second = await ask<ListPage<UserReport>>({ verb: 'user-list', after: first.next ?? '' });
  t.same([[...first.items, ...second.items].map(({ user }) => user), second.next], [['ann', ...users].sort(), null]);
});

t.test('damaged rows widen no access, and the commands repair them', async (t) => {
  const { pool, ask } = await populated(t);
  const { access_key: id } = await ask<NewKeyReport>({ verb: 'key-create', user: 'ben', admin: true });
  const lost = await ask<NewKeyReport>({ verb: 'key-create', user: 'lost' });
  await pool.index.transact((tx) => {
    for (const key of [rows.policyKey('keep'), rows.groupKey('staff'), rows.userKey('ben')]) {
      tx.put(key, Buffer.from([9]));
    }
    tx.put(rows.deletedUserKey('gone'), Buffer.from([9]));
    tx.delete(rows.userKey('lost'));
  });
  const next = await open(t, { entries: pool.log.entries, epoch: 2 });
  const missing = async (): Promise<unknown> => {
    const user = await next.ask<UserReport>({ verb: 'user-show', name: 'ann' });
    return [...user.missing_groups, ...user.missing_policies];
  };
  t.match(await next.ask({ verb: 'user-show', name: 'ben' }), {
    disabled: true,
    keys: [{ access_key: id, admin: false }],
  });
  await next.refuses({ verb: 'user-create', name: 'gone' }, 'EEXIST', /deleted user/);
  await next.ask({ verb: 'user-create', name: 'lost' });
  t.notOk(next.accounts.accessKey(lost.access_key), "a new user does not revive a lost user's key");
  await next.ask({ verb: 'user-set', name: 'ann', uid: 5 });
  t.same(await missing(), ['staff', 'keep']);
  await next.ask({ verb: 'group-remove', name: 'staff', users: ['ann'] });
  await next.ask({ verb: 'policy-detach', policies: ['keep'], users: ['ann'] });
  t.same(await missing(), []);
  await next.ask({ verb: 'policy-create', name: 'keep', document });
  t.match(await next.ask({ verb: 'role-show', name: 'ci' }), { policies: ['keep'], missing_policies: { length: 0 } });
});
