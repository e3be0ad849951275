/** Tests requests that meet a name which the object store has changed, before the kernel has taken the notification. */
import t, { type Test } from 'tap';
import { Buffer } from 'node:buffer';
import { must } from '../../../../src/base/assert.js';
import { errnoName } from '../../../../src/base/errors.js';
import { OutdatedCaches } from '../../../../src/frontend/fuse/cache/outdated-caches.js';
import { FuseFrontEnd } from '../../../../src/frontend/fuse/front-end.js';
import { OutdatedRecords } from '../../../../src/frontend/fuse/session/outdated-records.js';
import { Opcode } from '../../../../src/frontend/fuse/wire/protocol.js';
import { until } from '../../../engine/namespace/fixture.js';
import { BucketRig } from '../../../engine/objects/fixture.js';
import { FakeChannel } from '../fake-channel.js';
import { standingClock } from '../session.js';

const O_WRONLY_CREAT_TRUNC = 0o1101;
const O_EXCL = 0o200;
const RESENT = 0x80;
/** Offsets in a reply with a fuse_entry_out. */
const ATTRIBUTE_SECONDS_AT = 40;
const LINKS_AT = 120;

const words = (...values: number[]): Buffer => Buffer.from(Uint32Array.from(values).buffer);
const create = (flags: number): Buffer => Buffer.concat([words(flags, 0o100644, 0, 0), Buffer.from('key\0')]);
const outcomeOf = (reply: Buffer): string => (reply.readInt32LE(4) === 0 ? 'done' : errnoName(-reply.readInt32LE(4)));

async function mounted(t: Test) {
  const rig = await BucketRig.open(t);
  const { namespace } = rig.pool;
  await namespace.lookup(1, 'photos');
  let unlock = (): void => undefined;
  const unlocked = new Promise<number>((resolve) => (unlock = () => resolve(0)));
  const common = { clock: standingClock, log: () => undefined };
  const outdated = new OutdatedCaches({
    ...common,
    changes: namespace.objects.changes,
    records: new OutdatedRecords(),
    send: () => unlocked,
    kernel: () => ({ expiresNames: false, prunes: false }),
  });
  const channel = new FakeChannel();
  const validity = { entrySeconds: 60, attributeSeconds: 60 };
  const frontEnd = new FuseFrontEnd({ ...common, namespace, channel, validity, outdated, invalidate: () => undefined });
  frontEnd.ready.catch(() => undefined);
  const request = async (opcode: number, body: Buffer, resent = false): Promise<Buffer> => {
    const header = words(40 + body.length, opcode, 77, resent ? RESENT << 24 : 0, rig.bucket.directory, 0, 0, 0, 9, 0);
    frontEnd.deliver(channel.put([Buffer.concat([header, body])]));
    await until(() => channel.replies.length > 0);
    const lastReply = channel.replies.pop();
    return must(lastReply, 'it has arrived');
  };
  const changes: Promise<unknown>[] = [];
  /** Stores or deletes the key, and resolves at the commit. */
  const change = async (content: string | undefined): Promise<void> => {
    changes.push(content === undefined ? rig.store.delete(rig.bucket, 'key') : rig.put('key', content));
    while ((await rig.get('key'))?.toString() !== content) await new Promise(setImmediate);
  };
  const finish = async (): Promise<string | undefined> => {
    unlock();
    await Promise.all(changes);
    await frontEnd.drain();
    return (await rig.get('key'))?.toString();
  };
  return { request, change, finish, outdated, directory: rig.bucket.directory };
}

t.test('CREATE makes the kernel look again, and neither opens nor truncates the object', async (t) => {
  const { request, change, finish } = await mounted(t);
  await change('object');
  for (const resent of [false, true]) {
    t.equal(outcomeOf(await request(Opcode.CREATE, create(O_WRONLY_CREAT_TRUNC), resent)), 'ESTALE');
    t.equal(outcomeOf(await request(Opcode.CREATE, create(O_WRONLY_CREAT_TRUNC | O_EXCL), resent)), 'EEXIST');
  }
  t.equal(
    outcomeOf(await request(Opcode.MKDIR, Buffer.concat([words(0o755, 0), Buffer.from('key\0')]), true)),
    'EEXIST',
  );
  t.equal(await finish(), 'object');
});

t.test('the second attempt of a CREATE does not fail', async (t) => {
  const { request, change, finish } = await mounted(t);
  await change('first');
  t.equal(outcomeOf(await request(Opcode.CREATE, create(O_WRONLY_CREAT_TRUNC))), 'ESTALE');
  await change(undefined);
  await request(Opcode.LOOKUP, Buffer.from('key\0'));
  await change('second');
  const reply = await request(Opcode.CREATE, create(O_WRONLY_CREAT_TRUNC));
  t.same([outcomeOf(reply), reply.readUInt32LE(LINKS_AT)], ['done', 0], 'it opens a file that is already replaced');
  t.equal(await finish(), 'second');
});

t.test('the new name of an outdated entry is outdated too', async (t) => {
  const { request, change, finish, outdated, directory } = await mounted(t);
  for (const [resent, to] of [
    [false, 'moved'],
    [true, 'resent'],
  ] as const) {
    await change(to);
    const rename = Buffer.concat([words(directory, 0), Buffer.from(`key\0${to}\0`)]);
    t.same([outcomeOf(await request(Opcode.RENAME, rename, resent)), outdated.has(directory, to)], ['done', true]);
  }
  t.equal(await finish(), undefined);
});

t.test('attributes that could overwrite a notification are not cached', async (t) => {
  const { request } = await mounted(t);
  const made = await request(Opcode.MKDIR, Buffer.concat([words(0o755, 0), Buffer.from('key\0')]));
  const found = await request(Opcode.LOOKUP, Buffer.from('key\0'));
  t.same(
    [outcomeOf(made), made.readUInt32LE(ATTRIBUTE_SECONDS_AT), found.readUInt32LE(ATTRIBUTE_SECONDS_AT)],
    ['done', 0, 60],
  );
});
