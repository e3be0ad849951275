/**
 * Tests that a restore widens nothing (I17), that a full one brings the definitions, and that an interrupted one blocks
 * nothing.
 */
import assert from 'node:assert/strict';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { refuse } from '../../../src/base/errors.js';
import { storedName } from '../../../src/base/printable.js';
import { ACCESS_ACL, encodePosixAcl } from '../../../src/engine/namespace/api/acl.js';
import { isLifecycleHeld } from '../../../src/engine/namespace/api/lifecycle.js';
import type { Bucket } from '../../../src/engine/namespace/api/object-store.js';
import { readOutboxRules } from '../../../src/engine/namespace/api/outbox.js';
import { listPrivateAncestors } from '../../../src/engine/history/mirrors/tree-settings.js';
import { collectDefinitions, openSavedState } from '../../../src/copies/backup/common/carried-definitions.js';
import { restoreBackup, type BackupRestoreOptions } from '../../../src/copies/backup/restore/restore.js';
import type { ReceiveResult } from '../../../src/copies/backup/common/results.js';
import type { LifecycleStep } from '../../../src/pool/lifecycle/lifecycle-report.js';
import { LifecycleService, type DryRun } from '../../../src/pool/lifecycle/lifecycle-service.js';
import { checkRows } from '../../engine/namespace/check.js';
import { ROOT, root, type Test } from '../../engine/namespace/fixture.js';
import { BucketRig, owner } from '../../engine/objects/fixture.js';
import { rollBack } from '../../engine/history/rollback/rig.js';
import { inoAt, restore as restoreSnapshot } from '../../engine/history/snapshots/restore-rig.js';
import { pump, TestBackup } from './repository/support.js';
import { type Machine, pair, definerOf } from './machines.js';

const RULES = JSON.stringify({
  Rules: [{ ID: 'mistake', Status: 'Enabled', Filter: {}, Expiration: { Date: '2020-01-01' } }],
});
const POLICY = JSON.stringify({
  Statement: [{ Effect: 'Allow', Principal: { AWS: 'arn:aws:iam:::user/ann' }, Action: 's3:*', Resource: '*' }],
});
const HOOK = JSON.stringify({ kind: 'webhook', url: 'http://127.0.0.1:1/hush', token: 'hush' });

function restoreTo(machine: Machine, into: string, more: Partial<BackupRestoreOptions> = {}): Promise<ReceiveResult> {
  const options = {
    into: into.split('/').filter(Boolean),
    path: [],
    accounts: false,
    exact: false,
    definer: definerOf(machine),
    ...more,
  };
  return machine.perform(undefined, (work) =>
    machine.withDestination({ address: 'ssh://vault/tank/copy' }, undefined, work, (target) =>
      restoreBackup(machine.backupContext, target, options, work),
    ),
  );
}

const mkdir = async ({ pool }: Machine, parent: number, name: string, mode = 0o755): Promise<number> =>
  (await pool.namespace.mkdir(parent, name, mode, root)).ino;
const modeAt = async ({ pool }: Machine, path: string): Promise<number> =>
  (await pool.namespace.getattr(await inoAt(pool, path))).mode & 0o777;
const docsOf = ({ pool }: Machine): Bucket => must(pool.namespace.objects.buckets.get('docs'), 'the bucket');

/** The source has a bucket with versions, locks, a quota and all kinds of rules. */
async function furnished(test: Test): ReturnType<typeof pair> {
  const made = await pair(test, { accounts: true });
  const { nas } = made;
  const { namespace } = nas.pool;
  const settings = new Map(Object.entries({ lifecycle: RULES, policy: POLICY }));
  const bucket = await namespace.objects.buckets.create({
    name: 'docs',
    owner: 'ann',
    creator: owner,
    settings,
    versioning: { state: 'enabled', objectLock: true },
  });
  const s3 = new BucketRig(nas.pool, namespace.objects, bucket);
  for (const key of ['tax', 'tax', 'gone']) {
    await s3.put(key, key, { lock: { retention: { mode: 'compliance', untilMs: 4e12 }, legalHold: true } });
  }
  await s3.store.delete(bucket, 'gone');
  await namespace.setQuota(bucket.directory, { bytesMax: 1 });
  await namespace.ownerQuotas.set('uid:7', { inodesMax: 9 });
  await namespace.classes.define({ name: 'COLD', k: 2, m: 1, compressionLevel: 3, group: '' });
  await definerOf(nas).addTarget('hook', HOOK, { buckets: [], backlogMax: 10 });
  await namespace.outbox.setRules(bucket, () => ({
    notification: [{ id: 'all', target: 'hook', prefix: '', suffix: '', events: ['s3:ObjectCreated:*'] }],
  }));
  await nas.copy();
  return made;
}

t.test('a copy is no more open than its original was or is', async (t) => {
  const { world, nas } = await pair(t);
  const { namespace } = nas.pool;
  for (const [name, mode] of Object.entries({ closed: 0o700, listed: 0o755, open: 0o755 })) {
    await nas.write('pay', 10, await mkdir(nas, await mkdir(nas, ROOT, name, mode), 'docs'));
  }
  const acl = encodePosixAcl(
    [0x01, 0x02, 0x04, 0x10, 0x20].map((tag) => ({ tag, permissions: tag === 0x02 ? 0 : 5, id: 1000 })),
  );
  await namespace.setxattr(await inoAt(nas.pool, 'listed'), ACCESS_ACL, acl, 0, root);
  await nas.copy();
  const other = await world.start('other');
  const store = await (await TestBackup.create()).open();
  const snapshot = await namespace.snapshots.create('s');
  const point = await pump(store, await namespace.mirrors.outgoing({ pool: nas.backupContext.id, snapshot, path: [] }));
  for (const [name, mode] of Object.entries({ closed: 0o700, listed: 0o700, open: 0o755 })) {
    const path = [name, 'docs', 'pay'];
    await restoreTo(other, name, { path });
    t.equal(await modeAt(other, name), mode, name);
    t.strictSame(
      await store.privateAncestors(point, path),
      await listPrivateAncestors(openSavedState(nas.backupContext), path),
      'a store finds the same directories',
    );
  }
  await restoreTo(nas, 'closed/old', { path: ['closed', 'docs'] });
  await restoreTo(nas, 'exact', { path: ['closed', 'docs'], exact: true });
  t.same([await modeAt(nas, 'closed/old'), await modeAt(nas, 'exact')], [0o755, 0o755]);
  await namespace.setattr(await inoAt(nas.pool, 'open/docs/pay'), { mode: 0o600 }, root);
  await mkdir(nas, ROOT, 'drill', 0o700);
  await restoreTo(nas, 'drill');
  t.same(
    [await modeAt(nas, 'drill'), await modeAt(nas, 'drill/open/docs/pay')],
    [0o700, 0o600],
    'no tightening is undone',
  );

  await world.start('vault');
  await nas.define({ path: ['closed', 'docs'] });
  await nas.copy();
  await restoreTo(other, 'above');
  t.equal(await modeAt(other, 'above'), 0o700, 'a directory above the backup counts too');
});

t.test('the restored directory is closed wherever it could admit a user who is kept out now', async (t) => {
  const { world, nas } = await pair(t);
  const { namespace } = nas.pool;
  const chmod = async ({ pool }: Machine, path: string, mode: number, uid = 0) =>
    pool.namespace.setattr(await inoAt(pool, path), { mode, uid }, root);
  for (const name of ['a', 'b', 'c']) await nas.write('f', 10, await mkdir(nas, await mkdir(nas, ROOT, name), 'in'));
  await chmod(nas, 'a/in', 0o755, 4321);
  await nas.copy();
  await world.pass(5000);
  const rebuilt = await world.start('rebuilt');
  await restoreTo(rebuilt, '');
  const accessOf = async (machine: Machine, into: string, path: string): Promise<unknown> => {
    await restoreTo(machine, into, { path: path.split('/') });
    return [await modeAt(machine, into), (await machine.pool.namespace.getattr(await inoAt(machine.pool, into))).uid];
  };
  const closed = [0o700, process.geteuid?.()];
  for (const machine of [nas, rebuilt]) {
    t.same(await accessOf(machine, 'r1', 'a/in'), [0o755, 4321], 'nothing has changed');
    await chmod(machine, 'a', 0o700);
    t.same(await accessOf(machine, 'r2', 'a/in'), closed, 'its owner is kept out');
    await chmod(machine, 'a', 0o700, 4321);
    t.same(await accessOf(machine, 'r3', 'a/in'), [0o700, 4321], 'its owner keeps the others out');
  }
  await namespace.rename(await inoAt(nas.pool, 'b'), 'in', await inoAt(nas.pool, 'a'), 'sealed', {
    noReplace: false,
    exchange: false,
  });
  t.same(
    [await accessOf(nas, 'r4', 'b'), await accessOf(nas, 'r5', 'b/in')],
    [closed, closed],
    'an original has moved',
  );
  await chmod(nas, 'b', 0o750);
  t.same(await accessOf(nas, 'b', 'b'), closed, 'the emptied directory was tightened');
  await namespace.unlink(await inoAt(nas.pool, 'c/in'), 'f', root);
  await namespace.objects.buckets.create({
    name: 'site',
    owner: '',
    creator: owner,
    directory: await inoAt(nas.pool, 'c'),
  });
  await t.rejects(
    accessOf(nas, 'c/in', 'c/in'),
    { message: /is in the bucket "site"/ },
    'the files were never in that bucket',
  );
});

t.test("a full restore keeps the server's block of public access, and the names of deleted users", async (t) => {
  const { world, nas } = await furnished(t);
  const smith = { name: 'smith', ...owner, policies: [], groups: [], disabled: false };
  await nas.pool.namespace.objects.accounts.edit((edit) => edit.deleteUser(edit.putUser(smith).name));
  Object.assign(nas.backupContext, { blocksPublicAccess: () => true });
  await nas.copy();
  const fresh = await world.start('fresh');
  await restoreTo(fresh, '');
  t.match(docsOf(fresh).settings.get('public-access-block'), 'RestrictPublicBuckets');
  await t.rejects(
    fresh.pool.namespace.objects.accounts.edit((edit) => edit.putUser(smith)),
    { code: 'EEXIST' },
  );
});

t.test('a drill leaves nothing once it is deleted', async (t) => {
  const { nas } = await furnished(t);
  const { namespace, index } = nas.pool;
  const state = async (): Promise<unknown> => {
    await namespace.idle();
    await checkRows(index);
    return [
      nas.snapshots,
      namespace.objects.buckets.all(),
      namespace.snapshots.savedBytes,
      namespace.metadataStore.counters.usedBytes,
    ];
  };
  const before = await state();
  await t.rejects(restoreTo(nas, 'docs/old'), { message: /is in the bucket "docs"/ });
  t.match(await restoreTo(nas, 'drill', { path: ['docs'] }), { notes: { length: 4 } });
  await namespace.unlink(await inoAt(nas.pool, 'drill'), 'tax', root);
  await namespace.rmdir(ROOT, 'drill', root);
  t.same(await state(), before);
});

for (const into of ['', 'drill']) {
  void t.test(`a restore into /${into} has the same result after a crash at any commit`, async (t) => {
    const { world, nas } = await furnished(t);
    const stateOf = async (machine: Machine): Promise<object> => {
      const { namespace, index } = machine.pool;
      const { metadataStore, objects, outbox } = namespace;
      await namespace.idle();
      await checkRows(index);
      return {
        buckets: objects.buckets
          .all()
          .map((each) => [each.owner, isLifecycleHeld(each.settings), readOutboxRules(each).notification.length]),
        quotas: [
          ...metadataStore.quotas.all().map(([, { bytesMax }]) => bytesMax),
          ...metadataStore.ownerQuotas.rows.keys(),
        ],
        defined: [
          ...metadataStore.classes
            .all()
            .slice(1)
            .map(({ name }) => name),
          ...outbox.targets().map(({ access }) => access),
        ],
        snapshots: machine.snapshots.length,
        items: Object.keys(await machine.tree()).length,
      };
    };
    const first = await world.start('fresh');
    await restoreTo(first, into, { accounts: true });
    const wanted = await stateOf(first);
    const full = {
      buckets: [['ann', true, 1]],
      quotas: [1, 'uid:7'],
      defined: ['COLD', HOOK],
      snapshots: 1,
      items: Object.keys(await nas.tree()).length,
    };
    t.same(wanted, into === '' ? full : { buckets: [], quotas: [], defined: [], snapshots: 0, items: 5 });
    const { entries } = first.pool.log;
    for (let kept = 1; kept < entries.length; kept++) {
      const next = await world.start('fresh', {
        storage: first.pool.storage.copy(),
        entries: entries.slice(0, kept),
        epoch: 2,
      });
      await next.pool.namespace.idle();
      assert.equal(next.pool.namespace.metadataStore.mirrors.size, 0, 'nothing is read-only');
      if (Object.keys(await next.tree()).length < 3) await restoreTo(next, into, { accounts: true });
      assert.deepEqual(await stateOf(next), wanted, `after ${kept} commits`);
    }
  });
}

t.test('names of users, classes and secrets that do not fit are reported', async (t) => {
  const { world, nas } = await furnished(t);
  const other = await world.start('other');
  await other.pool.namespace.objects.accounts.edit((edit) =>
    edit.putUser({ name: 'ann', ...owner, policies: [], groups: [], disabled: false }),
  );
  const { notes, not_restored: missing = [] } = await restoreTo(other, '', {
    definer: { ...definerOf(other), defineClass: async () => refuse('EINVAL', 'too few disks') },
  });
  t.strictSame(
    [docsOf(other).owner, docsOf(other).settings.has('policy'), other.pool.namespace.outbox.targets()],
    ['', false, []],
  );
  for (const note of [/its owner "ann"/, /COLD.*too few disks/, /target "hook"/, /lifecycle confirm/]) {
    t.match([...notes, ...missing].join('\n'), note);
  }
  const backup = { ...(await nas.definitions.get('b')), accounts: false };
  const sent = String(
    await collectDefinitions(nas.backupContext, backup, await nas.pool.namespace.snapshots.create('s'), new Set()),
  );
  t.same([sent.includes('hook'), sent.includes('hush')], [true, false], 'no secret travels unasked');
});

t.test('lifecycle rules that come back wait for the operator', async (t) => {
  const { nas, vault } = await furnished(t);
  t.same((await vault.backupContext.mirrors.promote(['copy'])).lifecycle, ['docs']);
  await vault.write('plain', 10, docsOf(vault).directory);
  const { clock, log } = vault.backupContext;
  const service = new LifecycleService({
    store: vault.pool.namespace.objects,
    namespace: vault.pool.namespace,
    clock,
    log,
    uploadExpiryDays: () => 0,
    record: () => undefined,
  });
  const pass = async (dryRun: DryRun, from?: LifecycleStep['next']): Promise<unknown[]> => {
    const { actions, next } = await service.step('docs', dryRun, from);
    return [...actions, ...(next === undefined ? [] : await pass(dryRun, next))];
  };
  t.match(await service.rules('docs', { document: RULES }), { held: true }, 'a change confirms nothing');
  t.same(await pass(undefined), []);
  t.match(await pass({}), [{ key: 'plain' }]);
  t.notOk((await service.confirm('docs')).held);
  t.match(await pass(undefined), [{ key: 'plain', error: null }]);

  const { snapshots, objects } = nas.pool.namespace;
  const logs = await objects.buckets.create({
    name: 'logs',
    owner: '',
    creator: owner,
    settings: new Map([['lifecycle', RULES]]),
  });
  const held = (): boolean[] => objects.buckets.all().map(({ settings }) => isLifecycleHeld(settings));
  await snapshots.create('s');
  await objects.buckets.configure(docsOf(nas), 'lifecycle', undefined);
  await rollBack(nas.pool, 's');
  t.same(held(), [true, false]);
  await objects.buckets.delete(logs);
  await restoreSnapshot(nas.pool, 'logs');
  t.same(held(), [true, true]);
});

t.test('an interrupted restore blocks nothing, and continues', async (t) => {
  const { world, nas, vault } = await pair(t);
  await nas.write('large', 3_000_000);
  await nas.copy();
  const fresh = await world.start('fresh');
  const { namespace, index } = fresh.pool;
  vault.faults = { breaksAfterSentBytes: 2_700_000 };
  await t.rejects(restoreTo(fresh, ''), { code: 'ECONNRESET', hint: /--into \/ --abort/ });
  await fresh.write('meanwhile');
  await restoreTo(fresh, 'urgent', { path: ['first'] });
  await t.rejects(restoreTo(fresh, ''), { code: 'ENOTEMPTY', hint: /another --into/ });
  await t.resolves(restoreTo(fresh, 'all', { exact: true }), 'the link is good enough for the rest');
  t.same(await fresh.tree('all'), await nas.tree());
  t.ok(await inoAt(fresh.pool, 'meanwhile'));

  const { usedBytes } = namespace.metadataStore.counters;
  for (const end of [() => namespace.rmdir(ROOT, 'drill', root), () => namespace.mirrors.abort(['drill'])]) {
    await namespace.setQuota(await mkdir(fresh, ROOT, 'drill'), { bytesMax: 1e9 });
    await t.rejects(restoreTo(fresh, 'drill'), { code: 'ECONNRESET' });
    await end();
    await namespace.idle();
    t.same([await namespace.mirrors.all(), namespace.metadataStore.counters.usedBytes], [[], usedBytes]);
    await checkRows(index);
  }
});

t.test('several paths are copied and restored over ssh, in any spelling', async (t) => {
  const { nas, vault } = await pair(t);
  const decomposed = 'Zu\u0308rich';
  for (const name of ['a', 'b', decomposed]) await nas.write('file', 10, await mkdir(nas, ROOT, storedName(name)));
  await nas.copy();
  await restoreTo(nas, 'two', { included: [['a', 'file'], ['Z\u00fcrich']] });
  t.equal(Object.keys(await nas.tree('two')).length, 5);
  t.ok(await inoAt(nas.pool, `two/${storedName(decomposed)}/file`));

  await nas.define({ included: [['a'], ['b']] });
  t.match(await nas.copy(), { is_full: true }, 'the whole tree is no base for some of it');
  await nas.write('more', 10, await inoAt(nas.pool, 'b'));
  t.match(await nas.copy(), { is_full: false });
  t.equal(Object.keys(await vault.tree('copy')).length, 6);
});
