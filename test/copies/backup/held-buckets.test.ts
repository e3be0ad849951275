/** Tests that a mirror or a restore gives nothing to the public or to namesakes until the operator says so (I24). */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';
import { bucketEvidence } from '../../../src/admin/doctor/bucket-access.js';
import type { OperationContext } from '../../../src/admin/api/operation-context.js';
import { restoreBackup } from '../../../src/copies/backup/restore/restore.js';
import { askHost } from '../../admin/ask.js';
import { ROOT, root, type Test } from '../../engine/namespace/fixture.js';
import { owner } from '../../engine/objects/fixture.js';
import { openPolicy } from '../../frontend/s3/permissions/rig.js';
import { definerOf, pair, type Machine } from './machines.js';

const contextOf = ({ pool, backupContext }: Machine) =>
  ({ pool: backupContext.pool, store: pool.namespace.objects, clock: systemClock }) as unknown as OperationContext;

async function addUser({ pool }: Machine, name: string): Promise<void> {
  const user = { name, ...owner, policies: ['own-buckets'], groups: [], disabled: false };
  await pool.namespace.objects.accounts.edit((edit) => edit.putUser(user));
}

/** Returns the owner's, the guest's and the public's answers to a read. */
async function readers(machine: Machine): Promise<string[]> {
  const { accounts } = machine.pool.namespace.objects;
  const found: string[] = [];
  for (const [user, bucket] of [
    ['ann', 'docs'],
    ['guest', 'docs'],
    [undefined, 'site'],
  ] as const) {
    if (user !== undefined && accounts.user(user) === undefined) await addUser(machine, user);
    const request = {
      verb: 'policy-test',
      action: 'GetObject',
      resource: `${bucket}/key`,
      user,
      tls: false,
      context: [],
    } as const;
    if ((await askHost(contextOf(machine), request)).allowed) found.push(user ?? 'public');
  }
  return found;
}

async function release(machine: Machine): Promise<void> {
  const { buckets } = machine.pool.namespace.objects;
  for (const bucket of buckets.all()) await buckets.configure(bucket, 'access-hold', 'released');
}

async function furnished(test: Test, accounts: boolean): ReturnType<typeof pair> {
  const made = await pair(test, { accounts });
  const { nas } = made;
  for (const name of ['ann', 'guest']) await addUser(nas, name);
  for (const [name, principal] of Object.entries({ docs: { AWS: 'guest' }, site: '*' })) {
    const settings = new Map([['policy', openPolicy(name, principal)]]);
    await nas.pool.namespace.objects.buckets.create({ name, owner: 'ann', creator: owner, settings });
  }
  return made;
}

t.test('a mirror is held until its release, which later transfers keep and no copy of it has', async (t) => {
  const { nas, vault } = await furnished(t, false);
  await nas.copy();
  t.same(await readers(vault), []);
  t.same((await bucketEvidence(contextOf(vault))).heldBuckets, [], 'that is no fault in a mirror');
  await release(vault);
  const { buckets } = nas.pool.namespace.objects;
  await buckets.configure(must(buckets.get('site'), 'it exists'), 'tags', 'a=1');
  await nas.copy();
  t.same(await readers(vault), ['ann', 'guest', 'public']);
});

t.test('a sender cannot release its bucket, and a promotion does not', async (t) => {
  const { nas, vault } = await furnished(t, false);
  const { buckets } = nas.pool.namespace.objects;
  await buckets.create({ name: 'bare', owner: '', creator: owner });
  await release(nas);
  await nas.copy();
  t.same((await vault.backupContext.mirrors.promote(['copy'])).access, ['docs', 'site']);
  t.same([await readers(vault), (await bucketEvidence(contextOf(vault))).heldBuckets], [[], ['docs', 'site']]);
});

t.test('the users who come with a mirror can use it, but not a namesake', async (t) => {
  const { nas, vault } = await furnished(t, true);
  await addUser(vault, 'guest');
  await vault.pool.namespace.objects.accounts.edit((edit) =>
    edit.putUser({ ...must(edit.user('guest'), 'guest'), uid: 7 }),
  );
  await nas.copy();
  t.same(await readers(vault), ['ann']);
});

for (const [name, options, wanted] of [
  ['without accounts', { accounts: false, exact: false }, []],
  ['with accounts', { accounts: true, exact: false }, ['ann', 'guest']],
  ['that is exact', { accounts: false, exact: true }, ['ann', 'guest', 'public']],
] as const) {
  t.test(`a restore ${name}`, async (t) => {
    const { world, nas } = await furnished(t, options.accounts);
    await nas.copy();
    const other = await world.start('other');
    const restore = { into: [], path: [], definer: definerOf(other), ...options };
    const { notes } = await other.perform(undefined, (work) =>
      other.withDestination({ address: 'ssh://vault/tank/copy' }, undefined, work, (target) =>
        restoreBackup(other.backupContext, target, restore, work),
      ),
    );
    t.same(await readers(other), wanted);
    t.equal(notes.join().includes('bucket set POOL site --release'), !options.exact);
  });
}

t.test('an earlier point gives nothing to a user whom only its policy names', async (t) => {
  const { world, nas } = await furnished(t, true);
  await nas.copy();
  const { buckets } = nas.pool.namespace.objects;
  await buckets.configure(must(buckets.get('docs'), 'it exists'), 'policy', undefined);
  await nas.copy();
  const other = await world.start('other');
  await other.perform(undefined, (work) =>
    other.withDestination({ address: 'ssh://vault/tank/copy' }, undefined, work, async (target) => {
      const point = (await target.points())[0]?.point;
      const restore = { into: [], path: [], definer: definerOf(other), accounts: true, exact: false, point };
      return restoreBackup(other.backupContext, target, restore, work);
    }),
  );
  t.same(await readers(other), ['ann']);
});

t.test('the mirror of a directory in a private one is private', async (t) => {
  const { nas, vault } = await pair(t, { path: ['home', 'docs'] });
  const home = await nas.pool.namespace.mkdir(ROOT, 'home', 0o700, root);
  const docs = await nas.pool.namespace.mkdir(home.ino, 'docs', 0o755, root);
  for (const name of ['whole', 'incremental']) {
    await nas.pool.namespace.mkdir(docs.ino, name, 0o755, root);
    await nas.copy();
    t.match(await vault.pool.namespace.lookup(ROOT, 'copy'), { mode: 0o40700 }, name);
  }
});
