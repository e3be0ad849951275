/**
 * Tests that two hosts agree on a file once a change is synced or closed, also through descriptors and mappings that
 * were open before. OSTRAKA_SEED sets the first seed of the random test.
 */
import { randomInt } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { seededRandom } from '../../../src/base/async/clock.js';
import { KERNEL_VALIDITY_MS } from '../../../src/cluster/files/mount/kernel-caches.js';
import { CAPABILITY } from '../../../src/engine/namespace/api/acl.js';
import { aclForReader } from '../../posix/cases/acls.js';
import * as c from '../../posix/constants.js';
import { FileModel } from '../../posix/file-model.js';
import { ALICE, BOB, outcome, type Answer } from '../../posix/process.js';
import { SHARED_FILE_BYTES_MAX, SharedFile } from '../../posix/shared-file.js';
import { decodeStat, type User } from '../../posix/user.js';
import type { MountedHost, TwoHosts } from './two-hosts.js';

const STATX_MODE = 2;
const SEVERAL_TICKS_MS = 50;
/** The value that `setcap cap_net_raw=ep` stores. */
const RAW_SOCKETS = Buffer.from('0100000200200000000000000000000000000000', 'hex');
const TURNS = 60;
const TURN_STEPS_MAX = 12;
const APPENDS = 150;
const REWRITES = 20;
const RECORDS = 40;
/** A record of this length crosses pages. */
const RECORD_BYTES = 5000;

/** A process on a host. */
interface Side {
  readonly host: MountedHost;
  readonly user: User;
}

async function succeed(call: Promise<Answer>): Promise<Answer> {
  const answer = await call;
  if (answer.error !== undefined) throw new Error(`${answer.call}: got ${answer.error}`);
  return answer;
}

async function open({ host, user }: Side, name: string, flags: number): Promise<number> {
  return (await succeed(user.open(host.at(name), flags | c.O_CREAT, 0o644))).value;
}

async function map({ user }: Side, fd: number): Promise<number> {
  return (await succeed(user.mmap(fd, c.PAGE, c.PROT_READ | c.PROT_WRITE, c.MAP_SHARED))).value;
}

async function text(call: Promise<Answer>): Promise<string> {
  return Buffer.concat((await succeed(call)).out).toString('latin1');
}

async function testRewrite(t: Test, writer: Side, reader: Side, name: string): Promise<void> {
  const rewrite = async (content: string): Promise<void> => {
    const fd = await open(writer, name, c.O_WRONLY);
    await succeed(writer.user.pwrite(fd, content, 0));
    await succeed(writer.user.close(fd));
    const moment = [1_000_000, 0] as const;
    await succeed(writer.user.utimens(writer.host.at(name), [moment, moment]));
  };
  await rewrite('one');
  const fd = await open(reader, name, c.O_RDWR);
  const mapping = await map(reader, fd);
  t.equal(await text(reader.user.peek(mapping, 3)), 'one');
  await rewrite('two');
  t.equal(await text(reader.user.peek(mapping, 3)), 'two', 'through a mapping');
  await rewrite('six');
  t.equal(await text(reader.user.pread(fd, 9, 0)), 'six', 'through a descriptor');
  await succeed(reader.user.munmap(mapping, c.PAGE));
  await succeed(reader.user.close(fd));
  await rewrite('ten');
  t.equal(await text(reader.user.pread(await open(reader, name, c.O_RDONLY), 9, 0)), 'ten', 'after a new open');
}

/** The kernel ignores the size in a reply that the notification of a further append has overtaken. */
async function testGrowth(t: Test, writer: Side, reader: Side, name: string): Promise<void> {
  const appender = await open(writer, name, c.O_WRONLY | c.O_APPEND);
  const fd = await open(reader, name, c.O_RDONLY);
  let synced = 0;
  const append = async (): Promise<void> => {
    for (; synced < APPENDS; synced++) {
      await succeed(writer.user.write(appender, 'x'));
      await succeed(writer.user.fsync(appender));
    }
  };
  const shortReads: string[] = [];
  const read = async (): Promise<void> => {
    while (synced < APPENDS) {
      const least = synced;
      const { length } = await text(reader.user.pread(fd, APPENDS, 0));
      if (length < least) shortReads.push(`${length} of ${least} bytes`);
    }
  };
  await Promise.all([append(), read()]);
  t.same(shortReads, []);
  t.equal(await text(reader.user.pread(fd, 2 * APPENDS, 0)), 'x'.repeat(APPENDS));
}

/** The kernel pads a short read with zeros if it ignores the new size. */
async function testTruncation(t: Test, writer: Side, { host }: Side, name: string): Promise<void> {
  const fd = await open(writer, name, c.O_WRONLY);
  let rewrites = 0;
  const rewrite = async (): Promise<void> => {
    for (; rewrites < REWRITES; rewrites++) {
      await succeed(writer.user.ftruncate(fd, 0));
      await succeed(writer.user.pwrite(fd, 'x'.repeat(rewrites % 2 === 0 ? 8 * RECORD_BYTES : 10), 0));
      await succeed(writer.user.fsync(fd));
    }
  };
  let padded = 0;
  const read = async (): Promise<void> => {
    const user = await host.startUser();
    const reader = await open({ host, user }, name, c.O_RDONLY);
    while (rewrites < REWRITES) {
      const answer = await user.pread(reader, 8 * RECORD_BYTES, 0);
      if (answer.error === 'EINTR') continue;
      const content = await text(Promise.resolve(answer));
      if (content.includes('\0')) padded++;
    }
  };
  await Promise.all([rewrite(), read()]);
  t.equal(padded, 0);
}

/** A mapping and sendfile(2) never ask for the size. */
async function testMappedGrowth(t: Test, writer: Side, reader: Side, name: string): Promise<void> {
  const fd = await open(writer, name, c.O_WRONLY);
  const mapping = await map(reader, await open(reader, name, c.O_RDWR));
  await succeed(writer.user.write(fd, 'grown'));
  await succeed(writer.user.close(fd));
  t.equal(await text(reader.user.peek(mapping, 5)), 'grown');
}

async function testRemovedDirectory(t: Test, remover: Side, { host, user }: Side, name: string): Promise<void> {
  await succeed(user.mkdir(host.at(name)));
  const { value: fd } = await succeed(user.open(host.at(name), c.O_RDONLY));
  await succeed(remover.user.rmdir(remover.host.at(name)));
  const { out } = await succeed(user.statx('', c.AT_EMPTY_PATH, fd));
  t.equal(decodeStat(Buffer.concat(out)).links, 0);
  t.equal(outcome(await user.call('unlinkat', `i${fd}`, 'sfile', 'i0')), 'ENOENT');
  t.equal(outcome(await user.call('mkdirat', `i${fd}`, 'snew', 'i0')), 'ENOENT');
  t.equal(outcome(await user.call('getdents64', `i${fd}`, 'r4096', 'i4096')), 'ENOENT');
}

async function testAclOfOpenFile(t: Test, owner: Side, reader: Side, name: string): Promise<void> {
  const fd = await open(reader, name, c.O_RDONLY);
  for (const who of [ALICE, BOB]) {
    const [attribute, value] = aclForReader(who);
    await succeed(owner.user.setxattr(owner.host.at(name), attribute, value));
    const found = await text(reader.user.call('fgetxattr', `i${fd}`, `s${attribute}`, 'r256', 'i256'));
    t.equal(found, value.toString('latin1'));
  }
}

/** A write keeps its page locked, so it must not wait for a notification, as a sync does. */
async function testSyncedWrites(t: Test, sides: readonly [Side, Side]): Promise<void> {
  const write = async (side: Side, offset: number): Promise<string> => {
    const reader = await open(side, 'synced', c.O_RDONLY);
    const fd = await open(side, 'synced', c.O_WRONLY | c.O_DSYNC);
    for (let count = 1; count <= APPENDS; count++) {
      await succeed(side.user.pread(reader, 1, 0));
      await succeed(side.user.pwrite(fd, String(count), offset));
    }
    return text(side.user.pread(reader, 3, offset));
  };
  t.same(await Promise.all([write(sides[0], 0), write(sides[1], 3)]), [`${APPENDS}`, `${APPENDS}`]);
}

/** The kernel writes a mapping's whole page back, up to the file's size at that time. */
async function testAppendToMapped(t: Test, side: Side, other: Side, name: string): Promise<void> {
  const { user } = side;
  const fd = await open(side, name, c.O_RDWR);
  const appender = await open(side, name, c.O_WRONLY | c.O_APPEND);
  await succeed(user.write(fd, 'head'));
  const mapping = await map(side, fd);
  await succeed(user.poke(mapping, 'H'));
  await succeed(user.write(appender, 'tail'));
  t.equal(await text(user.peek(mapping, 8)), 'Headtail');
  await succeed(user.fsync(fd));
  t.equal(await text(other.user.pread(await open(other, name, c.O_RDONLY), 9, 0)), 'Headtail');
}

/** The kernel keeps an inode's ACL when it finds the inode under a new name. */
async function testAcl(t: Test, owner: Side, { host }: Side, name: string): Promise<void> {
  const alice = await host.startUser(ALICE);
  const path = owner.host.at(name);
  await succeed(owner.user.mknod(path, c.S_IFREG | 0o600));
  await succeed(owner.user.setxattr(path, ...aclForReader(ALICE)));
  t.equal(outcome(await alice.access(host.at(name), c.R_OK)), 'ok');
  await sleep(2 * KERNEL_VALIDITY_MS);
  await succeed(owner.user.setxattr(path, ...aclForReader(BOB)));
  await succeed(owner.user.rename(path, `${path} moved`));
  t.equal(outcome(await alice.access(host.at(`${name} moved`), c.R_OK)), 'EACCES');
}

/** fexecve(3) uses the mode that the kernel has cached, as statx does if it is asked for nothing else. */
async function testSetId(t: Test, { host, user }: Side, _other: Side, name: string): Promise<void> {
  const alice = { host, user: await host.startUser(ALICE) };
  await succeed(user.close(await open({ host, user }, name, c.O_WRONLY)));
  await succeed(user.chmod(host.at(name), 0o4777));
  const fd = await open(alice, name, c.O_WRONLY | c.O_APPEND);
  await succeed(alice.user.write(fd, 'more'));
  const { out } = await succeed(
    alice.user.call('statx', `i${fd}`, 's', `i${c.AT_EMPTY_PATH}`, `i${STATX_MODE}`, 'o256'),
  );
  t.equal(decodeStat(Buffer.concat(out)).mode, c.S_IFREG | 0o777);
}

async function testCapabilities(t: Test, side: Side, other: Side, name: string): Promise<void> {
  const { host, user } = side;
  const fd = await open(side, name, c.O_WRONLY | c.O_APPEND);
  await succeed(user.setxattr(host.at(name), CAPABILITY, RAW_SOCKETS));
  await succeed(user.write(fd, 'more'));
  await succeed(user.close(fd));
  for (const each of [side, other]) {
    t.equal(outcome(await each.user.getxattr(each.host.at(name), CAPABILITY)), 'ENODATA');
  }
}

async function testTimes(t: Test, side: Side): Promise<void> {
  const { user } = side;
  const fd = await open(side, 'dated', c.O_WRONLY);
  const times = async (): Promise<bigint[]> => {
    const { out } = await succeed(user.statx('', c.AT_EMPTY_PATH, fd));
    const { mtime, ctime } = decodeStat(Buffer.concat(out));
    return [mtime, ctime];
  };
  await succeed(user.write(fd, 'data'));
  const unsaved = await times();
  await sleep(SEVERAL_TICKS_MS);
  await succeed(user.fsync(fd));
  t.same(await times(), unsaved);
}

async function testAppends(t: Test, sides: readonly Side[]): Promise<void> {
  const record = (side: number, number: number): string => `${side} ${number}`.padEnd(RECORD_BYTES - 1, `${side}`);
  const recordsOf = (side: number): string[] => Array.from({ length: RECORDS }, (_, number) => record(side, number));
  const append = async (side: Side, index: number): Promise<void> => {
    const fd = await open(side, 'log', c.O_WRONLY | c.O_APPEND);
    for (const [number, line] of recordsOf(index).entries()) {
      await succeed(side.user.write(fd, `${line}\n`));
      if (number % 3 === 0) await succeed(side.user.fsync(fd));
    }
    await succeed(side.user.close(fd));
  };
  await Promise.all(sides.map(append));
  const bytes = sides.length * RECORDS * RECORD_BYTES;
  for (const side of sides) {
    const content = await text(side.user.pread(await open(side, 'log', c.O_RDONLY), bytes + 1, 0));
    t.equal(content.length, bytes);
    for (const index of sides.keys()) {
      const own = content.split('\n').filter((line) => line.startsWith(`${index} `));
      t.ok(own.join() === recordsOf(index).join(), `the records of host ${index} are whole and in order`);
    }
  }
}

type Lock = (user: User, fd: number, how: 'try' | 'wait' | 'free') => Promise<Answer>;

function byteLock(set: number, wait: number): Lock {
  return (user, fd, how) =>
    user.lock(fd, how === 'wait' ? wait : set, { type: how === 'free' ? c.F_UNLCK : c.F_WRLCK });
}

const FLOCK_OPERATIONS = { try: c.LOCK_EX | c.LOCK_NB, wait: c.LOCK_EX, free: c.LOCK_UN };
const LOCKS: Readonly<Record<string, Lock>> = {
  flock: (user, fd, how) => user.flock(fd, FLOCK_OPERATIONS[how]),
  fcntl: byteLock(c.F_SETLK, c.F_SETLKW),
  OFD: byteLock(c.F_OFD_SETLK, c.F_OFD_SETLKW),
};

async function testLock(t: Test, holder: Side, waiter: Side, name: string, lock: Lock): Promise<void> {
  const held = await open(holder, name, c.O_RDWR);
  const wanted = await open(waiter, name, c.O_RDWR);
  await succeed(lock(holder.user, held, 'try'));
  t.equal(outcome(await lock(waiter.user, wanted, 'try')), 'EAGAIN');
  const granted = succeed(lock(waiter.user, wanted, 'wait'));
  await succeed(holder.user.pwrite(held, 'under the lock', 0));
  await succeed(lock(holder.user, held, 'free'));
  await granted;
  t.equal(await text(waiter.user.pread(wanted, 99, 0)), 'under the lock', 'an unlock publishes the writes');
  t.equal(outcome(await lock(holder.user, held, 'try')), 'EAGAIN');
  await succeed(waiter.user.close(wanted));
  t.equal(outcome(await lock(holder.user, held, 'wait')), 'ok', 'a close frees the lock');
}

/** Returns the content with which the file was synced. */
async function takeTurns(hosts: TwoHosts, original: Buffer, seed: number): Promise<Buffer> {
  const random = seededRandom(seed);
  const model = new FileModel();
  const join = async (host: MountedHost, index: number): Promise<SharedFile> => {
    const agents = [await host.startAgent(), await host.startAgent()];
    const target = {
      agent() {
        const agent = agents.pop();
        return must(agent, 'two agents suffice');
      },
      original: { path: host.at('original'), content: original },
    };
    return new SharedFile(target, host.at(`file${seed}`), seededRandom(2 * seed + index), model);
  };
  const files = await Promise.all([join(hosts[0], 0), join(hosts[1], 1)]);
  try {
    for (const file of files) await file.begin();
    for (let turn = 0; turn < TURNS; turn++) {
      const [active, idle] = turn % 2 === 0 ? files : [files[1], files[0]];
      await active.takeTurn(1 + random.below(TURN_STEPS_MAX), idle);
    }
    return model.latest;
  } finally {
    await Promise.all(files.map((file) => file.end()));
  }
}

/** @param files the number of files that are changed at random */
export async function testCoherence(t: Test, hosts: TwoHosts, files: number): Promise<void> {
  const first = { host: hosts[0], user: await hosts[0].startUser() };
  const second = { host: hosts[1], user: await hosts[1].startUser() };
  for (const [from, one, other] of [
    ['first', first, second],
    ['second', second, first],
  ] as const) {
    const test = (name: string, body: typeof testRewrite): Promise<unknown> =>
      t.test(`${name}, from the ${from} host`, (t) => body(t, one, other, `${name} ${from}`));
    await test('a change that keeps the size and mtime', testRewrite);
    await test('reads of a growing file', testGrowth);
    await test('reads of a file that is truncated', testTruncation);
    await test('a mapping of a growing file', testMappedGrowth);
    await test('the ACL of an open file', testAclOfOpenFile);
    await test('a directory that is removed while it is open', testRemovedDirectory);
    await test('an append to a mapped page', testAppendToMapped);
    await test('a new ACL under a new name', testAcl);
    await test('an append clears a set-id bit', testSetId);
    await test('an append removes capabilities', testCapabilities);
    for (const [kind, lock] of Object.entries(LOCKS)) await test(`${kind} locks`, (...args) => testLock(...args, lock));
  }
  // A guest's clock falls behind, so the leader would not accept its times.
  await t.test('a write keeps its time when it is saved', (t) => testTimes(t, first));
  await t.test('both hosts write one page with O_DSYNC', (t) => testSyncedWrites(t, [first, second]));
  await t.test('both hosts append at once', (t) => testAppends(t, [first, second]));

  // No byte is zero, so that a hole cannot pass for data.
  const random = seededRandom(1);
  const original = Buffer.from(Array.from({ length: SHARED_FILE_BYTES_MAX }, () => 1 + random.below(255)));
  await writeFile(first.host.at('original'), original);
  const firstSeed = Number(process.env.OSTRAKA_SEED ?? randomInt(1_000_000));
  for (let seed = firstSeed; seed < firstSeed + files; seed++) {
    await t.test(`the hosts take turns, with OSTRAKA_SEED=${seed}`, async (t) => {
      const path = first.host.at(`file${seed}`);
      await writeFile(path, '');
      const synced = await takeTurns(hosts, original, seed);
      t.ok(synced.equals(await readFile(path)));
    });
  }
}
