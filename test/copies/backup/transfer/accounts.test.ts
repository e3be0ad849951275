/** Tests that accounts travel between pools, and that an import leaves the receiver's own accounts alone. */
import t from 'tap';
import { systemRandom } from '../../../../src/base/async/clock.js';
import { newUuid } from '../../../../src/base/data/ids.js';
import type { AccountEdit, User } from '../../../../src/engine/namespace/api/accounts.js';
import { exportAccounts, importAccounts } from '../../../../src/copies/backup/transfer/accounts.js';
import { codeOf, openPool, type Test } from '../../../engine/namespace/fixture.js';

const SOURCE = newUuid(systemRandom);
const policy = (Effect: string): string =>
  JSON.stringify({ Version: '2012-10-17', Statement: { Effect, Action: '*', Resource: '*' } });
const user = (name: string, more: Partial<User> = {}): User => ({
  name,
  uid: 7,
  gid: 8,
  policies: [],
  groups: [],
  disabled: false,
  ...more,
});

function populate(edit: AccountEdit): void {
  edit.putPolicy({ name: 'rule', document: policy('Deny') });
  edit.putGroup({ name: 'staff', policies: ['rule'] });
  edit.putUser(user('ann', { policies: ['read-only'], groups: ['staff'] }));
  edit.putUser(user('bob'));
  edit.addKey({ id: 'ANN', secret: 'secret of ann', user: 'ann', expiresSeconds: 4e9 });
  edit.addKey({ id: 'BOB', secret: 'secret of bob', user: 'bob' });
  edit.putRole({ name: 'ci', policies: ['admin'], trustedUsers: ['bob'], trustedGroups: [], sessionSecondsMax: 3600 });
}

async function open(test: Test) {
  const from = await openPool(test);
  const to = await openPool(test);
  const sender = from.namespace.objects.accounts;
  const accounts = to.namespace.objects.accounts;
  await sender.edit(populate);
  const carry = (bytes = exportAccounts(sender), source = SOURCE): Promise<string[]> =>
    importAccounts({ accounts, index: to.index }, source, bytes);
  return { sender, accounts, carry };
}

void t.test('repeated imports carry additions, changes and revocations', async (test) => {
  const { sender, accounts, carry } = await open(test);
  test.same(await carry(), []);
  test.same(exportAccounts(accounts), exportAccounts(sender));
  const { revision } = accounts;
  test.same([await carry(), accounts.revision], [[], revision], 'an import without changes writes nothing');
  await sender.edit((edit) => {
    edit.putUser(user('ann', { policies: ['read-write'] }));
    edit.changeKey('ANN', { disabled: true, expiresSeconds: undefined });
    edit.deleteKey('BOB');
    edit.deleteRole('ci');
    edit.deleteGroup('staff');
    edit.deletePolicy('rule');
    for (let i = 0; i < 60; i++) edit.addKey({ id: `KEY${i}`, secret: 'another', user: 'bob' });
  });
  test.same(await carry(), []);
  test.same(exportAccounts(accounts), exportAccounts(sender));
  await sender.edit((edit) => edit.deleteUser('bob'));
  await carry();
  test.same([accounts.user('bob')?.disabled, accounts.accessKeys().map(({ id }) => id)], [true, ['ANN']]);
});

void t.test("the receiver's own accounts stay, and nothing gains access through them", async (test) => {
  const { accounts, carry } = await open(test);
  await accounts.edit((edit) => {
    edit.putPolicy({ name: 'rule', document: policy('Allow') });
    edit.putUser(user('bob'));
    edit.addKey({ id: 'ANN', secret: 'its own', user: 'bob' });
  });
  const notes = (await carry()).join('\n');
  for (const named of ['policy "rule"', 'group "staff"', 'user "ann"', 'user "bob"', 'key "ANN"', 'role "ci"']) {
    test.match(notes, named);
  }
  test.equal(accounts.policy('rule')?.document, policy('Allow'));
  test.same(accounts.user('ann'), user('ann', { disabled: true }));
  test.same(
    accounts.accessKeys().map(({ id, secret }) => [id, secret]),
    [['ANN', 'its own']],
  );
  test.same([accounts.groups(), accounts.role('ci')?.trustedUsers], [[], []]);
});

void t.test('an import keeps local edits, what local users depend on, and what another pool sent', async (test) => {
  const { sender, accounts, carry } = await open(test);
  await carry();
  await accounts.edit((edit) => [
    edit.putUser(user('bob', { disabled: true })),
    edit.putUser(user('eve', { groups: ['staff'] })),
  ]);
  await sender.edit((edit) => [edit.putPolicy({ name: 'rule', document: policy('Allow') }), edit.deleteKey('BOB')]);
  const before = exportAccounts(accounts);
  await carry(undefined, newUuid(systemRandom));
  test.same(exportAccounts(accounts), before);
  test.match((await carry()).join('\n'), /policy "rule" .* own accounts use it/);
  test.same([accounts.user('bob')?.disabled, accounts.policy('rule')?.document], [true, policy('Deny')]);
  test.equal(accounts.accessKey('BOB'), undefined, 'a revocation still arrives');
});

void t.test('invalid input changes nothing, and a reserved name becomes a note', async (test) => {
  const { sender, accounts, carry } = await open(test);
  const good = exportAccounts(sender).toString();
  for (const bad of [
    '',
    '[]',
    good.slice(0, -9),
    good.replace('"uid":7', '"uid":-1'),
    good.replace('"name":"bob"', '"name":"ann"'),
  ]) {
    test.equal(await codeOf(() => carry(Buffer.from(bad))), 'EBADMSG');
  }
  test.equal(await codeOf(() => carry(Buffer.from(good.replace('"version":1', '"version":3')))), 'ENOTSUP');
  test.equal(accounts.revision, 0);
  await accounts.edit((edit) => edit.deleteUser(edit.putUser(user('bob')).name));
  test.match((await carry()).join('\n'), /user "bob" could not be stored: .* deleted user/);
  test.same([accounts.accessKey('ANN')?.user, accounts.accessKey('BOB')], ['ann', undefined]);
});
