/** No scope leads to a right outside it. */
import t from 'tap';
import { operations } from '../../../src/admin/operations.js';
import { IMPLIED } from '../../../src/admin/tokens/implied.js';
import { requestRefusal } from '../../../src/admin/tokens/scope.js';

function refusal(scope: string, request: object, expires_at: number | null = null) {
  const token = { name: 'a', scope: scope.split(','), read_only: false, created_at: 0, expires_at, sha256: '' };
  return requestRefusal(token, operations.parse(request), operations);
}

t.test('a request needs the scope of all that it does', async (t) => {
  t.equal(refusal('user-*', { verb: 'user-set', name: 'ann', admin: false, policies: [] }), undefined);
  t.equal(refusal('user-*,key-*', { verb: 'user-set', name: 'ann', admin: true }), undefined);
  for (const [scope, request, lacking] of [
    ['user-*', { verb: 'user-import', archive: '' }, 'key-create'],
    ['user-*', { verb: 'user-set', name: 'ann', admin: true }, 'policy-attach'],
    ['user-*', { verb: 'user-set', name: 'ann', groups: ['admins'] }, 'group-add'],
    ['version-*', { verb: 'version-delete', bucket: 'b', key: 'k', id: 'null', bypassGovernance: true }, 'lock-set'],
    ['console-login', { verb: 'console-login' }, '*'],
  ] as const) {
    t.match(refusal(scope, request), `"${lacking}"`, request.verb);
    t.equal(refusal(`*,${scope}`, request), undefined);
  }
});

t.test('a token creates no token that can do more, or lasts longer', async (t) => {
  const may = (scope: string, more = {}, expires: number | null = null) =>
    refusal('token-create,disk-*,status', { verb: 'token-create', name: 'b', scope: [scope], ...more }, expires) ===
    undefined;
  t.same(
    ['status', 'disk-*', 'disk-drain', 'token-create', '*', 'd*', 'disk-add', 'status*'].filter((scope) => may(scope)),
    ['status', 'disk-*', 'disk-drain', 'token-create'],
  );
  t.same(
    [may('status', {}, 100), may('status', { expires: 101 }, 100), may('status', { expires: 100 }, 100)],
    [false, false, true],
  );
});

t.test('the list names real fields, and every operation with a field that grants rights', async (t) => {
  const fieldsOf = new Map(operations.all.map(({ name, request }) => [name, Object.keys(request)]));
  for (const [name, implied = {}] of Object.entries(IMPLIED)) {
    for (const [other, fields] of Object.entries(implied)) {
      t.ok(
        fieldsOf.has(name) &&
          (other === '*' || fieldsOf.has(other)) &&
          fields.every((field) => fieldsOf.get(name)?.includes(field)),
        name,
      );
    }
  }
  const grants = (field: string) => /^(admin|polic|groups|trust|accounts|archive|bypass|oldPermissions)/.test(field);
  const unlisted = operations.all.filter(
    ({ name, access }) => access !== 'socket' && fieldsOf.get(name)?.some(grants) && !(name in IMPLIED),
  );
  t.same(
    unlisted.map(({ name }) => name).sort(),
    ['bucket-set', 'policy-attach', 'policy-detach', 'user-create'],
    'granting is what these are for',
  );
});
