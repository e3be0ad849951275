/** Tests the rules for left-overs, drift, refusals and the record, one by one, on a simulated pool. */
import t from 'tap';
import type { ApplyMode, ApplyFinding } from '../../../src/admin/apply/entries.js';
import { must } from '../../../src/base/assert.js';
import { refuse } from '../../../src/base/errors.js';
import { DAY_SECONDS } from '../../../src/base/limits.js';
import { encodeSetting, managedEntriesKey } from '../../../src/metadata/index/schema/pool-rows.js';
import { MANAGED_ROWS } from '../../../src/pool/managed-entries.js';
import { writeFile } from '../../engine/namespace/fixture.js';
import { contentsOf } from './file-text.js';
import { describePool } from './pool-picture.js';
import { SimulatedServer } from './simulated-server.js';

const START = { atStart: true };
const PRUNE = { prune: true };
const PUBLIC =
  "{ Statement: { Effect: Allow, Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::data/*' } }";
const DENY = "{ Statement: { Effect: Deny, Action: 's3:*', Resource: '*' } }";
const SHOP = 'users: { shop: { policies: [read-write], keys: { shop-key: { secret-env: S0 } } } }';

const line = ({ outcome, subject, action }: ApplyFinding): string => `${outcome} ${subject}: ${action}`;

async function scene() {
  const server = await SimulatedServer.create();
  const run = async (text: string, mode?: Partial<ApplyMode>) => server.apply(await contentsOf(text), mode);
  const apply = async (text: string, mode?: Partial<ApplyMode>) => (await run(text, mode)).findings.map(line);
  return { server, run, apply };
}

await t.test('left-overs are named with what they still do, and stay until they are pruned', async (t) => {
  const { server, run, apply } = await scene();
  await apply(`${SHOP}\nbuckets: { data: { policy: ${PUBLIC}, lifecycle: { week: { prefix: logs/, expire: 7d } } } }`);
  const before = await describePool(server);
  const { findings } = await run('buckets: { data: {} }');
  t.same(
    findings.map(({ outcome, reason }) => `${outcome}: ${reason}`),
    [
      'left-over: The policy still gives anyone access.',
      'left-over: The rule still deletes objects after 7 days, with the prefix "logs/".',
      'left-over: It still signs in as the user "shop", who has the policy "read-write".',
      'left-over: It still has the policy "read-write", and these keys work: "shop-key".',
      'left-over: It still has the access of the policy "read-write".',
    ],
  );
  t.same(await describePool(server), before);
  t.match(await apply('buckets: { data: {} }', PRUNE), { length: 4, 3: 'changed user "shop": delete' });
  t.same(await apply('buckets: { data: {} }'), []);
  t.match(await apply(SHOP), ['changed user "shop": create', 'warning user "shop"', 'changed key "shop-key"']);
});

await t.test('a schedule comes back with all its counts, and a rule says what it deletes', async (t) => {
  const { server, run, apply } = await scene();
  const file = 'buckets: { data: {} }\nsnapshots: { hourly: 2, monthly: 1 }';
  await apply(file, START);
  const { pool, store, scheduler } = server.host;
  const { directory } = must(store.buckets.get('data'), 'the bucket');
  for (const name of ['a', 'b', 'c']) {
    await server.within(writeFile(pool.namespace, directory, name, Buffer.from(name)));
    server.world.time.shiftSeconds += DAY_SECONDS / 12;
    await server.within(pool.namespace.metadataStore.clockWatch.trust());
    scheduler.task.run();
    await server.within(scheduler.task.settled());
  }
  const { length } = pool.namespace.snapshots.all();
  await server.within(scheduler.change({ hourly: 0, monthly: 0 }));
  t.notMatch((await apply(file, START)).join(), 'changed');
  t.same(await apply(file), ['changed snapshots: keep 2 hourly, 1 monthly']);
  await server.within(scheduler.task.settled());
  t.equal(pool.namespace.snapshots.all().length, length);

  for (const dryRun of [true, false]) {
    const { findings } = await run('buckets: { data: { lifecycle: { old: { expire: 2020-01-01 } } } }', { dryRun });
    t.match(findings.map(({ reason }) => reason).join(), 'the rules expire 3 objects');
  }
});

await t.test("a start does not give the file's secret to another user's key", async (t) => {
  const { server, apply } = await scene();
  const { accounts } = server.host.store;
  await apply('name: other\nusers: { boss: {} }');
  await server.within(accounts.edit((edit) => edit.addKey({ id: 'shop-key', secret: 'dummy-of-boss', user: 'boss' })));
  const before = await describePool(server);
  t.match((await apply(SHOP, START)).join(), 'failed key "shop-key"');
  t.same(await describePool(server), before);
});

await t.test("a bucket's directory follows its owner's uid, but not in a dry run", async (t) => {
  const { server, apply } = await scene();
  const { pool, store } = server.host;
  const file = (uid: number): string => `users: { shop: { uid: ${uid} } }\nbuckets: { data: { owner: shop } }`;
  await apply(file(1005));
  const { directory } = must(store.buckets.get('data'), 'the bucket');
  for (const [dryRun, uid] of [[true, 1005] as const, [false, 1006] as const]) {
    await apply(file(1006), { dryRun });
    t.match(await server.within(Promise.resolve(pool.namespace.getattr(directory))), { uid });
  }
});

await t.test('pruning deletes no data, and leaves the protections of a bucket that stays', async (t) => {
  const { server, apply } = await scene();
  const bucket = `{ owner: shop, versioning: true, policy: ${PUBLIC}, lifecycle: { all: { expire: 1d } } }`;
  await apply(`${SHOP}\nbuckets: { data: ${bucket}, empty: {} }\nsnapshots: { hourly: 5, monthly: 1 }`);
  const { pool, store, scheduler } = server.host;
  const { directory } = must(store.buckets.get('data'), 'the bucket');
  for (const name of ['a', 'b', 'c']) {
    await server.within(writeFile(pool.namespace, directory, name, Buffer.from(name)));
    server.world.time.shiftSeconds += DAY_SECONDS / 12;
    await server.within(pool.namespace.metadataStore.clockWatch.trust());
    scheduler.task.run();
    await server.within(scheduler.task.settled());
  }

  const snapshots = pool.namespace.snapshots.all().length;
  t.same((await apply('snapshots: { monthly: 1 }', PRUNE)).sort(), [
    'changed bucket "data": remove the lifecycle rule "all"',
    'changed bucket "data": remove the owner',
    'changed bucket "data": remove the policy',
    'changed bucket "empty": delete',
    'changed key "shop-key": delete',
    'changed user "shop": delete',
    'kept bucket "data": delete',
    'kept snapshots: keep 0 hourly, and delete 3 snapshots for good',
  ]);
  t.match(await server.request({ verb: 'bucket-show', name: 'data' }), { versioning: 'enabled', public: 'no' });
  await apply('snapshots: { hourly: 5, monthly: 1 }');
  t.same(await apply('snapshots: {}', PRUNE), ['changed snapshots: take none']);
  t.ok(snapshots > 2 && pool.namespace.snapshots.all().length === snapshots);
});

await t.test('an entry belongs to one file, until that has dropped it', async (t) => {
  const { server, apply } = await scene();
  await apply(`name: first\n${SHOP}\nbuckets: { data: {} }`);
  const before = await describePool(server);
  const second = `name: second\n${SHOP}\nbuckets: { more: {} }`;
  const refused = ['user "shop"', 'key "shop-key"'].map((subject) => `failed ${subject}: apply this entry`);
  t.same(await apply(second, PRUNE), refused);
  t.same(await apply(SHOP), refused, 'also for a file without a name');
  t.same(await describePool(server), before);

  await apply('name: first\nbuckets: { data: {} }');
  t.same(await apply(second, PRUNE), ['changed bucket "more": create']);
  t.same(await apply('name: first\nbuckets: { data: {} }', PRUNE), []);
});

await t.test('a second file can add to a user, which then outlasts the first', async (t) => {
  const { apply } = await scene();
  await apply('name: first\nusers: { ann: { policies: [read-only] } }');
  const second = 'name: second\nusers: { ann: { keys: { ann-key: { secret-env: S1 } } } }';
  t.same(await apply(second, PRUNE), ['changed key "ann-key": create for the user "ann"']);
  t.match(await apply('name: first\nusers: {}', PRUNE), ['kept user "ann": delete', 'changed user "ann": detach']);
  t.same(await apply(second, PRUNE), []);
});

await t.test('pruning gives nobody access by way of a bucket or a user that stays', async (t) => {
  const { server, apply } = await scene();
  await apply(`${SHOP}\nbuckets: { data: { policy: ${PUBLIC.replace('Allow', 'Deny')} } }`);
  const { directory } = must(server.host.store.buckets.get('data'), 'the bucket');
  await server.within(writeFile(server.host.pool.namespace, directory, 'a', Buffer.from('a')));
  await server.request({ verb: 'bucket-create', name: 'scratch', owner: 'shop' });
  await server.request({ verb: 'user-set', name: 'shop', disabled: true });
  await apply('users: {}', PRUNE);
  await apply(SHOP, PRUNE);
  t.match(await server.request({ verb: 'bucket-show', name: 'data' }), { policy: 'Deny' });
  t.match(await server.request({ verb: 'user-show', name: 'shop' }), { disabled: true });
});

await t.test('a start does not enable a user who was disabled by hand, has left the file and returns', async (t) => {
  const { server, apply } = await scene();
  const mode = { ...START, ...PRUNE };
  const text = 'users: { shop: { disabled: false } }';
  await server.request({ verb: 'bucket-create', name: 'data' });
  await apply(text, mode);
  await server.request({ verb: 'bucket-create', name: 'scratch', owner: 'shop' });
  await server.request({ verb: 'user-set', name: 'shop', disabled: true });
  await apply('users: {}', mode);
  await apply(text, mode);
  t.match(await server.request({ verb: 'user-show', name: 'shop' }), { disabled: true });
});

await t.test('a file that is cut short or empty makes no start grant or delete anything', async (t) => {
  const { server, apply } = await scene();
  const mode = { ...START, ...PRUNE };
  const whole = `${SHOP}\nbuckets: { data: { private: true, lifecycle: { old: { expire: 1d, prefix: tmp/ } } } }`;
  await apply(whole, mode);
  await server.request({ verb: 'user-set', name: 'shop', disabled: true });
  t.same(await apply('buckets: { data: { lifecycle: { old: { expire: 1d } } } }', mode), [
    'failed bucket "data": set the lifecycle rule "old"',
  ]);
  t.same(await apply('buckets: { data: {} }', mode), [
    'left-over bucket "data": switch Block Public Access off',
    'changed bucket "data": remove the lifecycle rule "old"',
    'changed key "shop-key": delete',
    'changed user "shop": delete',
  ]);
  t.equal((await apply(whole, mode)).at(-1), 'skipped key "shop-key": create for the user "shop"');

  const open = `buckets: { data: { private: false, policy: ${PUBLIC} } }`;
  await apply(open, START);
  await apply('buckets: { data: { policy: none } }');
  await apply('', START);
  t.match(await apply(open, START), ['skipped bucket "data": set a public policy']);
});

await t.test('compliance mode comes only with the period of the file', async (t) => {
  const { server, apply } = await scene();
  const file = (more: string): string => `buckets: { data: { object-lock: true, ${more} } }`;
  const setByHand = (mode: 'governance' | 'compliance') =>
    server.request({
      verb: 'bucket-set',
      name: 'data',
      versioning: { defaultRetention: { count: mode === 'governance' ? 9000 : 7, unit: 'days', mode } },
    });
  await apply(file('retention: 7d, compliance: false'), START);
  await setByHand('compliance');
  t.match(await apply(file('retention: 20y, compliance: false'), START), ['failed bucket "data": retain for 20']);

  await apply(file('retention: 7d, compliance: false'));
  await setByHand('governance');
  t.match(await apply(file('retention: 7d, compliance: true'), START), ['failed bucket "data": retain for 9000']);
  t.match(await apply(file('retention: 7d, compliance: true')), {
    1: 'changed bucket "data": retain for 7 days, in c',
  });
});

await t.test('a secret that only the file has replaced can return', async (t) => {
  const { apply } = await scene();
  for (const mode of [START, {}]) {
    await apply(SHOP, mode);
    await apply(SHOP.replace('S0', 'S1'), mode);
    t.same(await apply(SHOP, mode), ['changed key "shop-key": replace the secret']);
  }
});

for (const [what, request] of Object.entries({
  deleted: { verb: 'key-delete', id: 'shop-key' },
  replaced: { verb: 'key-secret', id: 'shop-key', secretKey: 'dummy-by-hand' },
  disabled: { verb: 'key-set', id: 'shop-key', disabled: true },
  'deleted with its user': { verb: 'user-delete', name: 'shop' },
} as const)) {
  await t.test(`a secret that a command has ${what} never works again`, async (t) => {
    const { server, apply } = await scene();
    const works = (secret: string): boolean =>
      server.host.store.accounts.accessKeys().some((key) => key.secret === `dummy-secret-${secret}` && !key.disabled);
    await apply(SHOP, PRUNE);
    await server.request(request);
    for (const text of [SHOP, 'users: {}', SHOP, SHOP.replace('shop-key', 'other-name')]) {
      await apply(text, PRUNE);
      await apply(text, { ...START, ...PRUNE });
      t.notOk(works('S0'), text);
    }
    await apply(SHOP.replace('S0', 'S1'), START);
    t.ok(works('S1'), 'a new secret does');
  });
}

await t.test('a start corrects drift, unless that undoes a restriction', async (t) => {
  const { server, apply } = await scene();
  const text = `${SHOP}\nbuckets: { data: { private: false, quota: { bytes: 9M } } }`;
  await apply(text, START);
  await server.request({ verb: 'policy-attach', policies: ['admin'], users: ['shop'] });
  await server.request({ verb: 'bucket-set', name: 'data', private: true });
  await server.request({ verb: 'quota-set', bucket: 'data', bytes: 1000 });
  t.match(await apply(text, START), {
    length: 3,
    0: 'changed user "shop": detach the policy "admin"',
    1: 'skipped bucket "data": switch Block Public Access off',
    2: 'skipped bucket "data": limit',
  });
  t.match(await apply(text), { length: 2, 0: 'changed', 1: 'changed' });
});

await t.test('a start with an unchanged file closes what another file has opened, and opens nothing', async (t) => {
  const { apply } = await scene();
  const text = `${SHOP}\nbuckets: { data: { policy: none } }`;
  await apply(text, START);
  await apply(`buckets: { data: { policy: ${PUBLIC} } }`, PRUNE);
  t.same(await apply(text, START), [
    'skipped user "shop": create with policy "read-write"',
    'changed bucket "data": remove the policy',
    'skipped key "shop-key": create for the user "shop"',
  ]);
});

await t.test('a kill at any request leaves a record with which a rollback and a revocation hold', async (t) => {
  const closed = 'buckets: { data: { private: true, policy: none } }';
  const open = `${SHOP}\nbuckets: { data: { private: false, policy: ${PUBLIC} } }`;
  for (let request = 1; request <= 4; request++) {
    for (const delayMs of [0, 200]) {
      const { server, apply } = await scene();
      await apply(closed, START);
      await server.apply(await contentsOf(open), START, { request, delayMs, cutsPower: delayMs === 0 });
      const hasKey = server.host.store.accounts.accessKey('shop-key') !== undefined;
      if (hasKey) await server.request({ verb: 'key-delete', id: 'shop-key' });
      await apply(closed, START);
      t.match(await server.request({ verb: 'bucket-show', name: 'data' }), { public: 'no', policy: null });
      await apply(open, START);
      t.equal(server.host.store.accounts.accessKey('shop-key') === undefined, hasKey, `request ${request}`);
    }
  }
});

await t.test('a file with an entry that the pool would refuse changes nothing', async (t) => {
  const { server, run } = await scene();
  await run(`${SHOP}\nbuckets: { data: {} }`);
  const before = await describePool(server);
  const text = "users: { new: {} }\nbuckets: { data: { lifecycle: { cold: { transition: '9d:NOWHERE' } } } }";
  const { findings, stopsServer } = await run(text, { ...START, ...PRUNE });
  t.same([findings.map(line), stopsServer], [['failed bucket "data": set the lifecycle rule "cold"'], false]);
  t.same(await describePool(server), before);
  t.match(server.host.pool.managed.problem, { message: 'bucket "data"' });
  t.ok((await (await scene()).run(text, START)).stopsServer, 'an empty server does not start');
});

await t.test('after a failure, a run grants nothing more', async (t) => {
  const { server, run } = await scene();
  await run(`${SHOP}\nbuckets: { data: {} }`, START);
  server.onRequest = ({ verb }) => void (verb === 'policy-attach' && refuse('EIO', 'injected'));
  const text = `policies: { barred: ${DENY} }
users: { shop: { policies: [barred], keys: { new-key: { secret-env: S1 }, shop-key: { disabled: true } } } }
buckets: { data: {} }`;
  t.same((await run(text, START)).findings.map(line), [
    'changed policy "barred": create',
    'failed user "shop": attach the policy "barred"',
    'changed user "shop": detach the policy "read-write"',
    'failed key "new-key": create for the user "shop"',
    'changed key "shop-key": disable',
  ]);
  server.onRequest = () => undefined;
  t.match(await run(text, START), { findings: { length: 2 } }, 'the next start completes it');
});

await t.test('a key follows a renamed user in one step, and stays as revoked as it was', async (t) => {
  const { server, apply } = await scene();
  const file = (user: string): string =>
    `users: { ${user}: { keys: { paused: { secret-env: S0 }, deleted: { secret-env: S1 } } } }`;
  await apply(file('old'), START);
  await server.request({ verb: 'key-set', id: 'paused', disabled: true });
  await server.request({ verb: 'key-delete', id: 'deleted' });
  t.same(await apply(file('new'), { ...START, ...PRUNE }), [
    'changed user "new": create',
    'changed key "paused": give it to the user "new"',
    'skipped key "deleted": create for the user "new"',
    'changed user "old": delete',
    'warning key "paused": ',
  ]);
  t.match(server.host.store.accounts.accessKeys(), { length: 1, 0: { user: 'new', disabled: true } });

  await server.request({ verb: 'key-create', user: 'other', accessKey: 'foreign', secretKey: 'dummy-foreign' });
  const claim = await apply('users: { new: { keys: { paused: { disabled: true }, foreign: { secret-env: S2 } } } }');
  t.same(claim, ['failed key "foreign": give it to the user "new"']);
  await apply('users: {}', PRUNE);
  t.match(server.host.store.accounts.accessKeys(), { length: 1, 0: { user: 'other', secret: 'dummy-foreign' } });
});

await t.test('a leaver who cannot be deleted is disabled, and a bucket that stays loses any policy', async (t) => {
  const { server, apply } = await scene();
  const policy = PUBLIC.replace(
    /Statement: (.*) }$/,
    "Statement: [$1, { Effect: Deny, Principal: '*', Action: 's3:DeleteBucket', Resource: 'arn:aws:s3:::data' }] }",
  );
  await apply(`${SHOP}\nbuckets: { data: { policy: ${policy} } }`);
  await server.request({ verb: 'bucket-create', name: 'scratch', owner: 'shop' });
  const { directory } = must(server.host.store.buckets.get('data'), 'the bucket');
  await server.within(writeFile(server.host.pool.namespace, directory, 'a', Buffer.from('a')));
  t.same(await apply('users: {}', PRUNE), [
    'changed key "shop-key": delete',
    'kept bucket "data": delete',
    'changed bucket "data": remove the policy',
    'warning bucket "data": remove the policy',
    'failed user "shop": delete',
    'changed user "shop": disable',
    'changed user "shop": detach the policy "read-write"',
  ]);
  t.match(await apply(SHOP, PRUNE), { 1: 'changed user "shop": enable' });
});

await t.test('a start closes what a reverted version of its file has opened', async (t) => {
  const { apply } = await scene();
  const mode = { ...START, ...PRUNE };
  const file = (days: number, more = ''): string =>
    `buckets: { data: { lifecycle: { old: { expire: ${days}d }${more} } } }`;
  await apply(file(3650), mode);
  await apply(
    `${file(1, ', purge: { expire: 1d }').replace('lifecycle', `policy: ${PUBLIC}, lifecycle`)}\nusers: { ann: {} }`,
    PRUNE,
  );
  t.same(await apply(file(3650), mode), [
    'changed bucket "data": remove the policy',
    'changed bucket "data": remove the lifecycle rule "purge"',
    'changed bucket "data": set the lifecycle rule "old"',
    'changed user "ann": delete',
  ]);
});

await t.test("a rule that somebody adds is named, and a user's last group is not replaced by a policy", async (t) => {
  const { server, apply } = await scene();
  const file = (groups: string): string =>
    `groups: { staff: {} }\nusers: { ann: { groups: [${groups}] } }\nbuckets: { data: { lifecycle: {} } }`;
  await apply(file('staff'));
  const document = JSON.stringify({ Rules: [{ ID: 'all', Status: 'Enabled', Filter: {}, Expiration: { Days: 1 } }] });
  await server.request({ verb: 'lifecycle-set', bucket: 'data', document });
  for (const mode of [{}, { ...START, ...PRUNE }]) {
    t.same(await apply(file('staff'), mode), ['left-over bucket "data": remove the lifecycle rule "all"']);
  }
  t.same(await apply(file(''), PRUNE), [
    'changed user "ann": leave the group "staff"',
    'changed bucket "data": remove the lifecycle rule "all"',
  ]);
});

await t.test("a mirror learns the sender's revocations, and prunes none of its accounts", async (t) => {
  const sender = await scene();
  await sender.apply(SHOP, START);
  await sender.server.request({ verb: 'key-delete', id: 'shop-key' });
  const { server, apply } = await scene();
  await server.importAccounts(sender.server, false);
  t.same(await apply('users: {}', { ...START, ...PRUNE }), []);
  t.same(await apply(SHOP, START), ['skipped key "shop-key": create for the user "shop"']);

  const busy = await scene();
  await busy.apply('users: { own: {} }');
  await busy.server.importAccounts(sender.server, true);
  t.same(await busy.apply('users: { own: {} }', PRUNE), [], 'nor does a pool with a file of its own after a restore');

  const other = await scene();
  await other.apply('name: other\nusers: { own: {} }');
  await other.server.importAccounts(sender.server, true);
  t.match(
    await other.apply('users: {}', PRUNE),
    ['changed user "shop": delete'],
    'a file of another name is no obstacle',
  );

  const successor = await scene();
  await sender.apply('users: { shop: {}, stayer: {} }');
  await successor.apply('users: { stayer: {}, joiner: {} }');
  await successor.server.importAccounts(sender.server, true);
  const pruned = await successor.apply('users: { stayer: {}, joiner: {} }', PRUNE);
  t.same(pruned, ['changed user "shop": delete'], 'a later version of the same file does');
});

await t.test('without its record, a start revokes but grants nothing', async (t) => {
  const { server, apply } = await scene();
  await apply(`${SHOP}\nbuckets: { data: {} }`, START);
  await server.request({ verb: 'key-delete', id: 'shop-key' });
  const damage = server.host.pool.index.transact((tx) => {
    for (let row = 0; row < MANAGED_ROWS; row++) tx.put(managedEntriesKey(row), encodeSetting('damaged'));
  });
  await server.within(Promise.resolve(damage));
  const text = `${SHOP}\nbuckets: { data: { private: true } }`;
  const skipped = 'skipped key "shop-key": create for the user "shop"';
  t.same(await apply(text, START), ['warning pool: ', 'changed bucket "data": switch Block Public Access on', skipped]);
  t.match(await apply(text, START), ['warning pool: ', skipped]);
});
