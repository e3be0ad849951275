/** Tests that a source which is confined by a forced command cannot harm the receiver's history or its other files. */
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import type { TreeTransfer } from '../../../src/metadata/index/schema/mirror-rows.js';
import { TransferMeter } from '../../../src/copies/backup/common/meter.js';
import { parseKeep } from '../../../src/copies/backup/common/retention.js';
import { pump } from '../../../src/copies/backup/transfer/pump.js';
import { SshChannel } from '../../../src/copies/backup/ssh/channel.js';
import { replySchema } from '../../../src/copies/backup/ssh/protocol.js';
import { SshSession } from '../../../src/copies/backup/ssh/session.js';
import { dedup } from '../../engine/rewriting/dedup/fixture.js';
import { ROOT, root, type Test } from '../../engine/namespace/fixture.js';
import { DAY_MS, type Machine, pair } from './machines.js';

async function confined(t: Test, keep?: string): ReturnType<typeof pair> {
  const made = await pair(t);
  made.vault.serves = { confinedTo: ['copy'], keep: keep === undefined ? undefined : parseKeep(keep) };
  await made.nas.copy();
  return made;
}

async function inSession<T>(
  vault: Machine,
  path: readonly string[],
  act: (session: SshSession) => Promise<T>,
  pool = 'tank',
): Promise<T> {
  const session = new SshSession(
    { user: undefined, host: 'vault', port: undefined, pool, path },
    vault.connect(),
    vault.backupContext,
  );
  return session
    .hello()
    .then(() => act(session))
    .finally(() => session.close());
}

/** Sends the changes since the source's last snapshot, with a state and a request that the source has made up. */
async function forge(
  nas: Machine,
  vault: Machine,
  state: Partial<TreeTransfer['target']>,
  adopt = false,
): Promise<unknown> {
  const { snapshots, mirrors } = nas.pool.namespace;
  const since = snapshots.all().at(-1);
  const outgoing = await mirrors.outgoing({
    pool: nas.backupContext.id,
    snapshot: await snapshots.create(`s${nas.snapshots.length}`),
    since,
    path: [],
  });
  const transfer = { ...outgoing.transfer, target: { ...outgoing.transfer.target, ...state } };
  const watch = {
    clock: nas.backupContext.clock,
    gauge: new TransferMeter(nas.backupContext.clock),
    signal: new AbortController().signal,
  };
  return inSession(vault, ['copy'], async (session) =>
    pump(
      outgoing,
      await session.incoming({ transfer, adopt, force: false, keep: 'hourly=1' }, undefined),
      'sending',
      watch,
    ),
  );
}

t.test('it cannot leave its directory', async (t) => {
  const { nas, vault } = await confined(t);
  await nas.pool.namespace.symlink(ROOT, 'up', Buffer.from('..'), root);
  await vault.write('secret');
  await nas.copy();
  const nothing = async (): Promise<void> => undefined;
  for (const path of [[], ['other'], ['copy2'], ['other', 'copy']]) {
    await t.rejects(inSession(vault, path, nothing), { code: 'EPERM' });
  }
  await t.rejects(inSession(vault, ['copy'], nothing, 'other'), { code: 'EPERM' });
  for (const name of ['..', '../secret', '.', '']) {
    await t.rejects(inSession(vault, ['copy', name], nothing), { code: 'EPROTO' });
  }
  const { id } = must((await vault.backupContext.states(['copy'])).at(-1), 'a state').state;
  const open = (...path: string[]): Promise<unknown> =>
    inSession(vault, ['copy'], (session) => session.outgoing(id, path, false));
  await t.resolves(open('first'));
  await t.rejects(open('..', 'secret'), { code: 'EPROTO' });
  await t.rejects(open('up', 'secret'), { code: /ENOTDIR|ENOENT/ });
});

t.test('it cannot delete, promote or force, nor take back a promoted directory', async (t) => {
  const { nas, vault } = await confined(t);
  const before = vault.snapshots;
  for (const kind of ['delete', 'promote', 'expire']) {
    const connection = vault.connect();
    const channel = new SshChannel(connection.input, connection.output, replySchema, vault.backupContext.clock);
    await channel.send({ kind, path: ['copy'] });
    t.match(await channel.read(), { kind: 'error', code: 'EPROTO' }, kind);
    await connection.close();
  }
  await t.rejects(nas.copy({ force: true }), { code: 'EPERM' });
  await nas.copy();
  await vault.backupContext.mirrors.promote(['copy']);
  await t.rejects(forge(nas, vault, {}, true), { code: 'ENOTEMPTY', hint: /no forced command/ });
  t.same([await vault.backupContext.mirrors.all(), vault.snapshots.slice(0, -1)], [[], before]);
});

t.test('it brings accounts only if the receiver allows it, and never reads any', async (t) => {
  const { nas, vault } = await confined(t);
  const user = { name: 'mallory', uid: 0, gid: 0, policies: [], groups: [], disabled: false };
  await nas.pool.namespace.objects.accounts.edit((edit) => edit.putUser(user));
  await nas.define({ accounts: true });
  const users = (): string[] => vault.pool.namespace.objects.accounts.users().map(({ name }) => name);
  t.match(await nas.copy(), { notes: [/accounts in the copy were left out/] });
  t.same(users(), []);
  vault.serves = { ...vault.serves, accounts: true };
  await nas.copy();
  t.same(users(), ['mallory']);
  const { id } = must((await vault.backupContext.states(['copy'])).at(-1), 'a state').state;
  await t.rejects(
    inSession(vault, ['copy'], (session) => session.outgoing(id, [], true)),
    { code: 'EPERM' },
  );
});

t.test("the source's --keep expires nothing", async (t) => {
  const { nas, vault } = await confined(t);
  for (let run = 0; run < 3; run++) t.match(await forge(nas, vault, {}), { expired: 0, notes: [/ignores the --keep/] });
  t.equal(vault.snapshots.length, 4);
});

t.test('a flood of states with forged times and names displaces no earlier period', async (t) => {
  const { world, nas, vault } = await confined(t, 'daily=3');
  for (let day = 0; day < 2; day++) await world.pass(DAY_MS).then(() => nas.copy());
  const history = vault.snapshots;
  for (let day = 1; day <= 8; day++) {
    await forge(nas, vault, { name: history[day % 3] ?? '', createdSeconds: world.clock.now().seconds + day * 86_400 });
  }
  t.same([vault.snapshots.slice(0, 3), vault.snapshots.length], [history, 4]);
  await world.pass(DAY_MS);
  await forge(nas, vault, {});
  t.same(vault.snapshots.slice(0, -1), history.slice(1), "the receiver's next day displaces one");
});

t.test('shared data crosses the link once', async (t) => {
  const { nas, vault } = await pair(t);
  for (const name of ['a', 'b', 'c']) await nas.write(name, 200_000);
  await dedup(nas.pool);
  t.ok((await nas.copy()).sent_bytes < 250_000);
  t.same(await vault.tree('copy'), await nas.tree());
});

t.test('the mirror of several paths comes back one directory at a time', async (t) => {
  const { nas, vault } = await pair(t);
  for (const name of ['taxes', 'photos', 'films']) {
    const { ino } = await nas.pool.namespace.mkdir(ROOT, name, 0o755, root);
    await nas.write(name, 10, ino);
  }
  await nas.define({ included: [['photos'], ['taxes']] });
  await nas.copy();
  const films = await nas.tree('films');
  await vault.backupContext.mirrors.promote(['copy']);
  await vault.define({ path: ['copy'] }, 'ssh://nas/tank');
  await t.rejects(vault.copy({ force: true }), /would remove the rest/);

  await vault.define({ path: ['copy', 'taxes'] }, 'ssh://nas/tank/taxes');
  await vault.copy({ force: true });
  await nas.backupContext.mirrors.promote(['taxes']);
  await nas.copy({ force: true });
  t.same(await nas.tree('films'), films);
  t.same(await vault.tree('copy', 'taxes'), await nas.tree('taxes'));
});
