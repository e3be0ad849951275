/**
 * Tests the notifications that follow changes through the object store (I11), with a kernel whose answers the test
 * controls.
 */
import t from 'tap';
import type { Buffer } from 'node:buffer';
import { systemClock } from '../../../../src/base/async/clock.js';
import { must } from '../../../../src/base/assert.js';
import { errnoNumber } from '../../../../src/base/errors.js';
import { OutdatedCaches } from '../../../../src/frontend/fuse/cache/outdated-caches.js';
import { IN_FLIGHT_MAX } from '../../../../src/frontend/fuse/cache/notifications.js';
import { OutdatedRecords } from '../../../../src/frontend/fuse/session/outdated-records.js';
import { Notify } from '../../../../src/frontend/fuse/wire/protocol.js';
import type { ObjectChangeFeed, Outdated } from '../../../../src/engine/namespace/api/object-change-feed.js';

const tick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const DIRECTORY = 5;
const put = (name: string): Outdated => ({
  names: [{ parent: DIRECTORY, name }],
  inodes: [{ ino: DIRECTORY, isDirectory: true }],
});

function describe(message: Buffer): string {
  const ino = message.readUInt32LE(16);
  if (message.readUInt32LE(4) === Notify.INVAL_INODE) {
    return `${message.readInt32LE(24) < 0 ? 'attributes' : 'pages'} ${ino}`;
  }
  return `${message.readUInt32LE(28) === 0 ? 'drop' : 'expire'} ${ino}/${message.toString('latin1', 32, message.length - 1)}`;
}

class Rig {
  readonly waiting: { readonly what: string; readonly answer: (errno: number) => void }[] = [];
  readonly logged: string[] = [];
  readonly lookups = new Set<number>();
  readonly caches: OutdatedCaches;
  readonly #feed: ObjectChangeFeed = {
    beforeCommit: undefined,
    onOutdated: undefined,
    hasBuckets: true,
    hasLookups: (ino) => this.lookups.has(ino),
  };

  constructor(readonly records = new OutdatedRecords()) {
    this.caches = new OutdatedCaches({
      changes: this.#feed,
      records,
      send: (message) => new Promise((answer) => this.waiting.push({ what: describe(message), answer })),
      kernel: () => ({ expiresNames: true }),
      clock: Object.assign(Object.create(systemClock) as typeof systemClock, { sleep: () => Promise.resolve() }),
      log: (_level, text) => this.logged.push(text),
    });
  }

  prepare(outdated: Outdated): void {
    must(this.#feed.beforeCommit, 'it has subscribed')(outdated);
  }

  commit(outdated: Outdated): { state: string } {
    this.prepare(outdated);
    const change = { state: 'waiting' };
    const done = must(this.#feed.onOutdated, 'it has subscribed')(outdated);
    void done.then(() => 'done', String).then((state) => (change.state = state));
    return change;
  }

  /** Answers the notifications in flight, and returns them. */
  async answer(errno = 0): Promise<string[]> {
    await tick();
    const taken = this.waiting.splice(0);
    for (const { answer } of taken) answer(errno);
    await tick();
    return taken.map(({ what }) => what);
  }
}

t.test('names go first, and a change waits for its inodes too', async (t) => {
  const rig = new Rig();
  const change = rig.commit({
    names: [...put('file').names, { parent: DIRECTORY, name: 'new', isNewDirectory: true }],
    inodes: [...put('').inodes, { ino: 9, isDirectory: false }],
  });
  t.ok(rig.caches.has(DIRECTORY, 'file'));
  t.same(await rig.answer(), ['drop 5/file', 'expire 5/new']);
  t.notOk(rig.caches.has(DIRECTORY, 'file'));
  t.same(await rig.answer(), ['pages 5', 'attributes 9'], 'a file is not written back');
  t.equal(change.state, 'done');
  t.same(await new Rig(rig.records).answer(), [], 'nothing is left for the next daemon');
});

t.test('a busy directory is notified once for each round, and threads stay free for requests', async (t) => {
  const rig = new Rig();
  for (let i = 0; i < 2 * IN_FLIGHT_MAX; i++) rig.commit(put(`k${i}`));
  const nothing = rig.commit({ names: [], inodes: [] });
  const sent: string[] = [];
  while (nothing.state === 'waiting') {
    const some = await rig.answer();
    t.ok(some.length > 0 && some.length < IN_FLIGHT_MAX);
    sent.push(...some);
  }
  t.same([sent.length, sent.indexOf('pages 5')], [2 * IN_FLIGHT_MAX + 1, 2 * IN_FLIGHT_MAX]);
});

t.test('a notification follows an entry that the kernel renames', async (t) => {
  const rig = new Rig();
  const change = rig.commit(put('a'));
  await tick();
  const rename = (from: string): void => {
    rig.caches.renamed([
      [DIRECTORY, from],
      [6, `${from}2`],
    ]);
  };
  rename('other');
  rename('a');
  t.same([await rig.answer(), await rig.answer()], [['drop 5/a'], ['drop 5/a', 'drop 6/a2']]);
  t.equal(change.state, 'waiting');
});

t.test('an inode that the kernel is about to learn of is notified again', async (t) => {
  const rig = new Rig();
  rig.lookups.add(DIRECTORY);
  const change = rig.commit(put('a'));
  await rig.answer(errnoNumber('ENOENT'));
  t.same([await rig.answer(errnoNumber('ENOENT')), change.state], [['pages 5'], 'waiting']);
  t.same([await rig.answer(), change.state], [['pages 5'], 'done']);
});

t.test('a failing notification fails the change, is logged, and is repeated until it succeeds', async (t) => {
  const rig = new Rig();
  const change = rig.commit(put('a'));
  for (let i = 0; i < 5; i++) t.same(await rig.answer(errnoNumber('EAGAIN')), ['drop 5/a']);
  t.match([change.state, rig.logged.length], [/the kernel could not be notified/, 1]);
  t.same([await rig.answer(), await rig.answer()], [['drop 5/a'], ['pages 5']]);
  await rig.caches.idle();
});

t.test('changes are refused while too many wait', async (t) => {
  const rig = new Rig();
  const fill = (): void => {
    for (let i = 0; i < 10_000; i++) rig.commit(put(String(i).padEnd(255, 'x')));
  };
  t.throws(fill, { code: 'EAGAIN' });
  while ((await rig.answer()).length > 0);
  t.doesNotThrow(() => rig.commit(put('a')));
});

t.test('the next daemon sends what a killed one had committed, or was about to commit', async (t) => {
  const first = new Rig();
  first.commit(put('sending'));
  await tick();
  first.commit(put('\xe4 waiting'));
  first.prepare(put('prepared'));
  // The second daemon is killed too, after a change of its own.
  new Rig(first.records).prepare(put('later'));
  const third = new Rig(first.records);
  const nothing = third.commit({ names: [], inodes: [] });
  t.same(
    (await third.answer()).sort(),
    ['later', 'prepared', 'sending', '\xe4 waiting'].map((name) => `expire 5/${name}`),
  );
  t.same([nothing.state, await third.answer(), nothing.state], ['waiting', ['pages 5'], 'done']);
  t.same(await new Rig(first.records).answer(), []);
});
