/**
 * Tests the unanswered requests that the kernel resends after a takeover. Each request must take effect once and must
 * not be refused as a repeat, whether or not the previous daemon had executed it.
 */
import t from 'tap';
import { Buffer } from 'node:buffer';
import { FuseFrontEnd } from '../../../../src/frontend/fuse/front-end.js';
import { MOUNT_STATE_BYTES, MountState, WRITTEN_BYTES } from '../../../../src/frontend/fuse/session/mount-state.js';
import { deriveKernelFeatures } from '../../../../src/frontend/fuse/wire/kernel-features.js';
import type { Negotiated } from '../../../../src/frontend/fuse/wire/negotiate.js';
import { Opcode, WriteFlag } from '../../../../src/frontend/fuse/wire/protocol.js';
import { FakeChannel, settled } from '../fake-channel.js';
import {
  contentOf,
  O_RDWR,
  openPool,
  ROOT,
  root,
  writeFile,
  type Pool,
  type Test,
} from '../../../engine/namespace/fixture.js';
import { MemoryNamespace } from '../../memory-namespace.js';
import { standingClock } from '../session.js';

const O_RDWR_CREAT_EXCL = 0o302;
const O_RDWR_TMPFILE = 0o20200002;
const RENAME_EXCHANGE = 2;
const RESENT = 0x80;

const words = (...values: number[]): Buffer => Buffer.from(Uint32Array.from(values).buffer);
const wide = (...values: number[]): Buffer => Buffer.from(BigUint64Array.from(values.map(BigInt)).buffer);
const names = (...text: string[]): Buffer => Buffer.from(text.map((name) => `${name}\0`).join(''), 'latin1');

function message(opcode: number, ino: number, body: readonly Buffer[], resent: boolean): Buffer {
  const header = Buffer.alloc(40);
  header.writeUInt32LE(opcode, 4);
  header.writeUInt32LE(77, 8);
  if (resent) header.writeUInt8(RESENT, 15);
  header.writeUInt32LE(ino, 16);
  const whole = Buffer.concat([header, ...body]);
  whole.writeUInt32LE(whole.length, 0);
  return whole;
}

const negotiated: Negotiated = {
  major: 7,
  minor: 45,
  kernelMinor: 45,
  names: ['SETXATTR_EXT'],
  left: ['HAS_RESEND'],
  kernel: deriveKernelFeatures(45, ['SETXATTR_EXT'], ['HAS_RESEND']),
};

/** One daemon after the other, over what outlives them. */
class Mounts {
  readonly namespace = new MemoryNamespace(standingClock);
  /** Folders whose listings the kernel was told to drop. */
  dropped: number[] = [];
  readonly #memory = new ArrayBuffer(MOUNT_STATE_BYTES);

  constructor() {
    new MountState(this.#memory).begin(negotiated);
  }

  async serve(request: Buffer): Promise<Buffer> {
    const channel = new FakeChannel();
    const frontEnd = new FuseFrontEnd({
      namespace: this.namespace,
      channel,
      validity: { entrySeconds: 60, attributeSeconds: 60 },
      clock: standingClock,
      log: () => undefined,
      invalidate: () => undefined,
      dropPages: async (ino) => void this.dropped.push(ino),
      state: new MountState(this.#memory, false),
    });
    frontEnd.deliver(channel.put([request]));
    channel.memory.fill(0xee);
    await settled();
    const [reply = Buffer.alloc(16)] = channel.replies;
    return reply;
  }

  /** Names at the root with their inodes, and what is open. */
  async seen(): Promise<string[]> {
    const entries: string[] = [];
    await this.namespace.readdir(1, 0, false, ({ name, ino }) => {
      entries.push(`${name} ${ino}`);
      return true;
    });
    for (const name of ['user.given', 'user.set']) {
      const xattr = await this.namespace.getxattr(1, name).catch(() => undefined);
      if (xattr !== undefined) entries.push(name);
    }
    return [...entries.sort(), `open ${this.namespace.openHandles}`, `inodes ${this.namespace.inodes}`];
  }
}

/** Before each: inode 2 `file`, 3 `folder`, 4 `other`. */
const requests: Readonly<Record<string, readonly [opcode: number, ino: number, ...body: Buffer[]]>> = {
  MKDIR: [Opcode.MKDIR, 1, words(0o755, 0), names('new')],
  MKNOD: [Opcode.MKNOD, 1, words(0o100644, 0, 0, 0), names('new')],
  SYMLINK: [Opcode.SYMLINK, 1, names('new', 'target')],
  LINK: [Opcode.LINK, 1, wide(2), names('new')],
  UNLINK: [Opcode.UNLINK, 1, names('file')],
  RMDIR: [Opcode.RMDIR, 1, names('folder')],
  RENAME: [Opcode.RENAME, 1, wide(1), names('file', 'other')],
  RENAME2: [Opcode.RENAME2, 1, wide(1), words(RENAME_EXCHANGE, 0), names('file', 'other')],
  OPEN: [Opcode.OPEN, 2, words(2, 0)],
  CREATE: [Opcode.CREATE, 1, words(O_RDWR_CREAT_EXCL, 0o100644, 0, 0), names('new')],
  TMPFILE: [Opcode.TMPFILE, 1, words(O_RDWR_TMPFILE, 0o100644, 0, 0), names('')],
  SETXATTR: [Opcode.SETXATTR, 1, words(5, 1, 0, 0), names('user.given'), Buffer.from('value')],
  REMOVEXATTR: [Opcode.REMOVEXATTR, 1, names('user.set')],
};

async function before(): Promise<Mounts> {
  const mounts = new Mounts();
  const { namespace } = mounts;
  await namespace.mknod(1, 'file', 0o100644, 0, root);
  await namespace.mkdir(1, 'folder', 0o755, root);
  await namespace.mknod(1, 'other', 0o100644, 0, root);
  await namespace.setxattr(1, 'user.set', Buffer.from('x'), 0);
  return mounts;
}

for (const [name, [opcode, ino, ...body]] of Object.entries(requests)) {
  t.test(name, async (t) => {
    const once = await before();
    const answer = await once.serve(message(opcode, ino, body, false));
    const wanted = await once.seen();
    t.notSame(wanted, await (await before()).seen(), 'it changes something');
    for (const done of [true, false]) {
      const mounts = await before();
      if (done) await mounts.serve(message(opcode, ino, body, false));
      const again = await mounts.serve(message(opcode, ino, body, true));
      t.equal(again.readUInt8(15), RESENT, 'the kernel finds its request');
      again.writeUInt8(0, 15);
      t.same(again, answer, done ? 'it was done, and is answered as it would have been' : 'it was not done, and is');
      t.same(await mounts.seen(), wanted, 'once');
    }
  });
}

t.test('a folder that was moved: the kernel is told again that its parent is another one', async (t) => {
  const moves: readonly (readonly [opcode: number, flags: Buffer, dropped: readonly number[]])[] = [
    [Opcode.RENAME, Buffer.alloc(0), [3]],
    [Opcode.RENAME2, words(RENAME_EXCHANGE, 0), [3, 6]],
  ];
  for (const [opcode, flags, dropped] of moves) {
    const mounts = await before();
    await mounts.namespace.mkdir(1, 'above', 0o755, root);
    if (opcode === Opcode.RENAME2) await mounts.namespace.mkdir(5, 'folder', 0o755, root);
    for (const resent of [false, true]) {
      mounts.dropped = [];
      await mounts.serve(message(opcode, 1, [wide(5), flags, names('folder', 'folder')], resent));
      t.same(mounts.dropped, dropped);
    }
    t.equal((await mounts.namespace.lookup(5, 'folder'))?.ino, 3, 'once');
  }
});

const refused: Readonly<Record<string, readonly [errno: number, opcode: number, ino: number, ...body: Buffer[]]>> = {
  'a file is no folder': [20, Opcode.RMDIR, 1, names('file')],
  'an attribute that was never there': [61, Opcode.REMOVEXATTR, 1, names('user.given')],
  'an attribute that was there before': [
    17,
    Opcode.SETXATTR,
    1,
    words(1, 1, 0, 0),
    names('user.set'),
    Buffer.from('x'),
  ],
};
for (const [what, [errno, opcode, ino, ...body]] of Object.entries(refused)) {
  t.test(`refused again: ${what}`, async (t) => {
    for (const done of [true, false]) {
      const mounts = await before();
      if (done) await mounts.serve(message(opcode, ino, body, false));
      t.equal((await mounts.serve(message(opcode, ino, body, true))).readInt32LE(4), -errno);
      t.same(await mounts.seen(), await (await before()).seen());
    }
  });
}

/** Daemons of a real pool, and the kernel's side: it has a file open and its pages cached. */
class Lives {
  readonly #test: Test;
  #memory = new ArrayBuffer(MOUNT_STATE_BYTES);
  #written = new ArrayBuffer(WRITTEN_BYTES);
  readonly #cached: Buffer;
  #channel = new FakeChannel();
  #frontEnd: FuseFrontEnd | undefined;
  readonly invalidated: number[] = [];
  state = new MountState(this.#memory, true, this.#written);

  /** @param cached the file, as programs see it */
  constructor(test: Test, cached: string) {
    this.#test = test;
    this.#cached = Buffer.from(cached);
    this.state.begin(negotiated);
  }

  #serve({ namespace }: Pool, refuses = false): void {
    this.#channel = new FakeChannel();
    this.#frontEnd = new FuseFrontEnd({
      namespace,
      channel: this.#channel,
      validity: { entrySeconds: 60, attributeSeconds: 60 },
      clock: standingClock,
      log: () => undefined,
      invalidate: (ino) => this.invalidated.push(ino),
      state: this.state,
      ...(refuses && {
        loseWrite: (ino) => {
          namespace.takeover.loseWrite(ino);
        },
      }),
    });
  }

  async first(): Promise<Pool> {
    const pool = await openPool(this.#test, { unsaved: this.state.unsaved, written: this.state.written });
    this.#serve(pool);
    return pool;
  }

  /** This daemon ends now, whatever it does, and another one takes over. @param refuses what it is sent again */
  async next({ storage, log, namespace }: Pool, refuses = false): Promise<Pool> {
    this.#memory = this.#memory.slice(0);
    this.#written = this.#written.slice(0);
    this.state = new MountState(this.#memory, false, this.#written);
    const { unsaved, written } = this.state;
    const inherited = { ...this.state.inherited(), ghosts: namespace.ghosts() };
    const pool = await openPool(this.#test, {
      storage: storage.copy(),
      entries: [...log.entries],
      epoch: 2,
      unsaved,
      written,
      inherited,
    });
    const cached = this.#cached;
    await pool.namespace.takeover.restore(async function* (_ino, start, end) {
      yield cached.subarray(start, end);
    });
    this.#serve(pool, refuses);
    return pool;
  }

  /** The answers that have come by now. */
  async send(...requests: readonly Buffer[]): Promise<Buffer[]> {
    const before = this.#channel.replies.length;
    this.#frontEnd?.deliver(this.#channel.put(requests));
    await settled();
    return this.#channel.replies.slice(before);
  }
}

const open = (ino: number, resent = false): Buffer => message(Opcode.OPEN, ino, [words(O_RDWR, 0)], resent);
const write = (ino: number, handle: number, offset: number, data: string, resent = false): Buffer =>
  message(
    Opcode.WRITE,
    ino,
    [wide(handle, offset), words(data.length, WriteFlag.CACHE), wide(0, 0), Buffer.from(data)],
    resent,
  );
const release = (ino: number, handle: number, resent = false): Buffer =>
  message(Opcode.RELEASE, ino, [wide(handle, 0, 0)], resent);

t.test('what was written through mmap after the close, by a daemon that dies while it saves that', async (t) => {
  const old = 'a'.repeat(5000);
  const cached = 'b'.repeat(5000);
  const lives = new Lives(t, cached);
  const pool = await lives.first();
  const ino = await writeFile(pool.namespace, ROOT, 'file', Buffer.from(old));
  const [opened] = await lives.send(open(ino));
  const handle = Number(opened?.readBigUInt64LE(16));
  await lives.send(write(ino, handle, 0, cached));
  pool.storage.hold();
  t.same(await lives.send(release(ino, handle)), [], 'it waits for the disks');
  const after = await lives.next(pool);
  pool.storage.letGo();
  t.equal((await lives.send(release(ino, handle, true))).length, 1);
  t.equal((await contentOf(after.namespace, ino)).toString(), cached);
  t.equal(lives.state.size, 0);
});

t.test('a write that is refused takes along what else was written, and nothing stays open', async (t) => {
  const old = 'a'.repeat(8192);
  const lives = new Lives(t, 'b'.repeat(8192));
  const pool = await lives.first();
  const ino = await writeFile(pool.namespace, ROOT, 'file', Buffer.from(old));
  const [opened] = await lives.send(open(ino));
  const handle = Number(opened?.readBigUInt64LE(16));
  await lives.send(write(ino, handle, 0, 'b'.repeat(4096)));
  const after = await lives.next(pool, true);
  const [refused] = await lives.send(write(ino, handle, 4096, 'b'.repeat(4096), true));
  t.equal(refused?.readInt32LE(4), -5);
  t.same(lives.invalidated, [ino], 'the kernel has pages that are not saved');
  await lives.send(release(ino, handle, true));
  t.equal((await contentOf(after.namespace, ino)).toString(), old);
  t.equal(lives.state.size, 0);
});

t.test('a file is closed whose opening is refused, though it was done', async (t) => {
  const lives = new Lives(t, '');
  const pool = await lives.first();
  const ino = await writeFile(pool.namespace, ROOT, 'file', Buffer.from('a'));
  await lives.send(open(ino));
  const after = await lives.next(pool, true);
  const [refused] = await lives.send(open(ino, true));
  t.equal(refused?.readInt32LE(4), -5);
  t.equal(lives.state.size, 0);
  t.equal(after.namespace.status().openHandles, 0);
});
