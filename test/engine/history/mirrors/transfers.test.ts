/** What an incremental transfer costs, which transfers a mirror refuses, and what a full pool or a lock does to one. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import type { OperatingError } from '../../../../src/base/errors.js';
import type { Change } from '../../../../src/engine/namespace/api/tree-changes.js';
import { checkRows } from '../../namespace/check.js';
import {
  codeOf,
  collect,
  contentOf,
  countScanned,
  O_RDONLY,
  O_RDWR,
  openPool,
  pattern,
  type Pool,
  readAll,
  ROOT,
  root,
  type Test,
  writeFile,
} from '../../namespace/fixture.js';
import { MemoryStorage } from '../../namespace/memory-storage.js';
import { owner } from '../../objects/fixture.js';
import {
  assertSameTree,
  changesOf,
  dataBytesOf,
  describeTree,
  encodeStream,
  inoAt,
  outgoing,
  receiveStream,
  SOURCE,
  streamOf,
  TARGET,
} from './support.js';

const INTO = ['copy'];
const PLAIN = { noReplace: false, exchange: false };

async function overwrite({ namespace }: Pool, ino: number, offset: number, data: Buffer): Promise<void> {
  const handle = await namespace.open(ino, O_RDWR, root);
  await namespace.write(ino, handle, offset, data, root);
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
}

/** Returns two pools. The target has the snapshot "one" of the source. */
async function replicated(test: Test) {
  const source = await openPool(test);
  const target = await openPool(test);
  const { namespace } = source;
  const dir = (await namespace.mkdir(ROOT, 'dir', 0o755, root)).ino;
  const big = await writeFile(namespace, dir, 'big', pattern(600_000, 1));
  const next = async (name: string, since?: string): Promise<Buffer> => {
    await namespace.snapshots.create(name);
    return streamOf(await outgoing(source, name, since));
  };
  const first = await next('one');
  await receiveStream(target, first, INTO);
  const isEqual = async () =>
    assertSameTree(await describeTree(target.namespace, INTO), await describeTree(namespace, []));
  return { source, target, namespace, dir, big, next, first, isEqual };
}

const refusalOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'none',
    ({ code, message }: OperatingError) => `${code}: ${message}`,
  );

t.test('a sender reuses its buffers only for a caller that copies the data', async (t) => {
  const source = await openPool(t, { storage: new MemoryStorage(8 << 20), settings: { writeBackBytesMax: 32 << 20 } });
  const content = pattern((20 << 20) + 5, 1);
  await writeFile(source.namespace, ROOT, 'large', content);
  await source.namespace.snapshots.create('one');
  const sender = await outgoing(source, 'one');
  const dataOf = (changes: readonly Change[]): Buffer[] =>
    changes.flatMap((change) => (change.kind === 'data' ? [change.data] : []));
  t.ok(Buffer.concat(dataOf(await changesOf(sender))).equals(content), 'what a caller keeps stays intact');
  const copies: Buffer[] = [];
  const buffers = new Set<ArrayBufferLike>();
  for await (const changes of sender.changes(undefined, true)) {
    // The sender reads ahead meanwhile.
    await systemClock.yield();
    for (const data of dataOf(changes)) buffers.add(data.buffer);
    copies.push(Buffer.concat(dataOf(changes)));
  }
  t.ok(Buffer.concat(copies).equals(content), 'a batch stays intact until the next is asked for');
  t.ok(buffers.size <= 6, `${buffers.size} buffers carry ten reads`);
});

t.test('an incremental transfer costs what changed', async (t) => {
  const { source, target, namespace, dir, big, next, isEqual } = await replicated(t);
  const many = (await namespace.mkdir(ROOT, 'many', 0o755, root)).ino;
  for (let at = 0; at < 1000; at++) await namespace.symlink(many, `link-${at}`, Buffer.from('x'), root);
  await receiveStream(target, await next('two', 'one'), INTO);
  const { mtime } = await namespace.getattr(big);
  await overwrite(source, big, 300_000, pattern(5000, 2));
  await namespace.setattr(big, { mtime }, root);
  await namespace.rename(dir, 'big', ROOT, 'moved', PLAIN, root);
  await namespace.rename(ROOT, 'many', dir, 'many', PLAIN, root);
  await namespace.snapshots.create('three');
  const scanned = countScanned(source.working);
  const sender = await outgoing(source, 'three', 'two');
  const changes = await changesOf(sender);
  t.equal(dataBytesOf(changes), 5000, 'only the written range travels, although the time was set back');
  t.ok(changes.length < 20 && scanned.rows < 200, `${changes.length} changes from ${scanned.rows} rows`);
  const stored = target.storage.usedBytes;
  await receiveStream(target, encodeStream(sender.transfer, changes), INTO);
  t.ok(target.storage.usedBytes - stored < 20_000, 'the copy shares the rest with its snapshot');
  await isEqual();
});

t.test('a file that loses names in two directories keeps its third', async (t) => {
  const { target, namespace, big, next, isEqual } = await replicated(t);
  const others = [await namespace.mkdir(ROOT, 'x', 0o755, root), await namespace.mkdir(ROOT, 'y', 0o755, root)];
  for (const { ino } of others) await namespace.link(big, ino, 'name', root);
  await receiveStream(target, await next('two', 'one'), INTO);
  for (const { ino } of others) await namespace.unlink(ino, 'name', root);
  await receiveStream(target, await next('three', 'two'), INTO);
  await t.resolves(isEqual());
});

t.test('an open file keeps its content, and the copy refuses changes until it is promoted', async (t) => {
  const { source, target, big, next } = await replicated(t);
  const { namespace } = target;
  const ino = await inoAt(namespace, [...INTO, 'dir', 'big']);
  const handle = await namespace.open(ino, O_RDONLY, root);
  await overwrite(source, big, 0, pattern(100, 2));
  await receiveStream(target, await next('two', 'one'), INTO);
  t.same(await readAll(namespace, ino, handle, 0, 100), pattern(100, 1));
  await namespace.release(ino, handle);
  const mkdir = async () => namespace.mkdir(await inoAt(namespace, INTO), 'new', 0o755, root);
  t.equal(await codeOf(mkdir), 'EROFS');
  await namespace.mirrors.promote(INTO);
  t.equal(await codeOf(mkdir), 'none');
  t.equal(await codeOf(() => namespace.mirrors.promote(INTO)), 'EINVAL');
});

t.test(
  'a transfer that does not follow the present state is refused with its cause, and changes nothing',
  async (t) => {
    const { source, target, namespace, next, first } = await replicated(t);
    await writeFile(namespace, ROOT, 'a', Buffer.from('a'));
    const second = await next('two', 'one');
    await writeFile(namespace, ROOT, 'b', Buffer.from('b'));
    const third = await next('three', 'two');
    const foreign = await streamOf(await outgoing(source, 'three', undefined, [], TARGET));
    const commits = target.log.entries.length;
    t.match(
      await refusalOf(receiveStream(target, third, INTO)),
      /^ESTALE: the stream is out of order: it continues from "two".* is at "one"/,
    );
    t.match(await refusalOf(receiveStream(target, first, INTO)), /^EALREADY/);
    t.match(await refusalOf(receiveStream(target, foreign, INTO)), /^EXDEV: \/copy is a mirror of \/ in the pool 0101/);
    t.match(await refusalOf(receiveStream(target, second, ['other'])), /^ESTALE: the stream is incremental/);
    t.match(
      await refusalOf(receiveStream(target, first, [...INTO, 'dir', 'inner'])),
      /^EROFS: .* lies inside a mirror/,
    );
    t.match(await refusalOf(receiveStream(target, first, [], { force: true })), /^EBUSY: \/ contains a mirror/);
    t.equal(target.log.entries.length, commits);
    t.match(await refusalOf(receiveStream(source, first, ['dir'])), /^ENOTEMPTY/);
    t.match(await refusalOf(receiveStream(source, first, ['a'])), /^ENOTDIR/);
    await receiveStream(target, second, INTO);
    t.match(await refusalOf(receiveStream(target, first, INTO)), /^ESTALE: the stream is out of order: it holds "one"/);
  },
);

t.test('a truncated first stream shows nothing, and its space can be freed', async (t) => {
  const { target, first } = await replicated(t);
  const { namespace } = target;
  const { usedBytes, inodes } = namespace.metadataStore.counters;
  t.match(await refusalOf(receiveStream(target, first.subarray(0, 400), ['new'])), /^ENODATA/);
  t.notOk(await namespace.metadataStore.dirent(ROOT, 'new'), 'a transfer that brought nothing leaves no directory');
  t.match(await refusalOf(receiveStream(target, first.subarray(0, -1), ['new'])), /^ENODATA/);
  t.same(Object.keys(await describeTree(namespace, ['new'])), ['']);
  t.equal(await namespace.mirrors.abort(['new']), true);
  t.match(namespace.metadataStore.counters, { usedBytes, inodes });
  await checkRows(target.index);
});

t.test('changes go back to a directory that is unchanged, and need force otherwise', async (t) => {
  const { source, target, namespace, isEqual } = await replicated(t);
  await target.namespace.mirrors.promote(INTO);
  await overwrite(target, await inoAt(target.namespace, [...INTO, 'dir', 'big']), 7, Buffer.from('later'));
  await target.namespace.snapshots.create('back');
  const sender = await outgoing(target, 'back', 'one', INTO, TARGET);
  t.equal(dataBytesOf(await changesOf(sender)), 5);
  const receive = async (options: object) =>
    refusalOf(receiveStream(source, await streamOf(sender), [], { pool: SOURCE, ...options }));
  t.match(await receive({}), /^EROFS: \/ is an ordinary directory/);
  const stray = await writeFile(namespace, ROOT, 'stray', Buffer.from('x'));
  t.match(await receive({ adopt: true }), /^ESTALE: \/ has changed since the snapshot "one"/);
  await namespace.locker.setForKernel(stray, { immutable: true }, undefined);
  t.match(await receive({ force: true }), /^EPERM: the transfer would remove or unlock a file that is immutable/);
  await namespace.locker.setForKernel(await inoAt(namespace, ['stray']), { immutable: false }, undefined);
  t.equal(await receive({ force: true }), 'none');
  await isEqual();
  const kept = must(
    namespace.snapshots.all().findLast(({ name }) => name.startsWith('before-receive')),
    'a snapshot',
  );
  t.ok(await namespace.snapshots.tree(kept).lookup(ROOT, 'stray'), 'a snapshot keeps what was discarded');
});

t.test('a directory that becomes a mirror loses no write that was still in memory', async (t) => {
  const { source, target, namespace, big } = await replicated(t);
  await target.namespace.mirrors.promote(INTO);
  await target.namespace.mkdir(await inoAt(target.namespace, INTO), '.ostraka', 0o755, root);
  await target.namespace.snapshots.create('back');
  const stream = await streamOf(await outgoing(target, 'back', 'one', INTO, TARGET));
  const handle = await namespace.open(big, O_RDWR, root);
  await namespace.write(big, handle, 0, Buffer.from('unsaved'), root);
  t.match(await refusalOf(receiveStream(source, stream, [], { pool: SOURCE, adopt: true })), /^ESTALE: \/ has changed/);
  await namespace.write(big, handle, 0, Buffer.from('newest!'), root);
  const { notes } = await receiveStream(source, stream, [], { pool: SOURCE, force: true });
  t.match(notes, [/hides the control directory/]);
  await namespace.release(big, handle);
  await namespace.mirrors.promote([]);
  await namespace.snapshots.restore(
    must(namespace.snapshots.get('before-receive'), 'a snapshot'),
    ['dir', 'big'],
    ['kept'],
  );
  t.equal((await contentOf(namespace, await inoAt(namespace, ['kept']))).toString('latin1', 0, 7), 'newest!');
});

t.test('no stream removes or unlocks a file that is retained in compliance mode', async (t) => {
  const { source, target, namespace, dir, big, next } = await replicated(t);
  const retention = { mode: 'compliance', untilMs: Date.now() + 1e9 } as const;
  await namespace.locker.set(big, { parent: dir, name: 'big' }, { retention });
  await receiveStream(target, await next('two', 'one'), INTO);
  await writeFile(namespace, ROOT, 'a', Buffer.from('a'));
  await namespace.snapshots.create('three');
  const sender = await outgoing(source, 'three', 'two');
  const place = { kind: 'name', parent: dir, name: 'big' } as const;
  const node = must(
    (await changesOf(await outgoing(source, 'two'))).find((change) => change.kind === 'node' && change.id === big),
    'the file',
  );
  const attributes = node.kind === 'node' ? node.attributes : (t.fail('no node') as never);
  const before = await describeTree(target.namespace, INTO);
  const attempts: Change[][] = [
    [{ kind: 'unlink', id: big, place, isGone: true }],
    [{ kind: 'unlink', id: big, place, isGone: false }],
    [
      { kind: 'locate', id: big, place },
      { kind: 'node', id: big, place, attributes, base: 0, hasLinks: false },
    ],
    [
      { kind: 'locate', id: big, place },
      { kind: 'update', id: big, attributes: { ...attributes, lockedUntilMs: 1 } },
    ],
  ];
  for (const attempt of attempts) {
    const changes: Change[] = [
      ...(await changesOf(sender)),
      { kind: 'locate', id: dir, place: { kind: 'name', parent: ROOT, name: 'dir' } },
      ...attempt,
    ];
    t.match(
      await refusalOf(receiveStream(target, encodeStream(sender.transfer, changes), INTO)),
      /^EPERM: .* compliance mode/,
    );
    assertSameTree(await describeTree(target.namespace, INTO), before);
  }
  await receiveStream(target, await streamOf(sender), INTO);
  t.same(
    target.namespace.snapshots.all().map(({ name }) => name),
    ['one', 'two', 'three'],
  );
});

t.test('a full pool or quota ends a transfer, which continues once there is room', async (t) => {
  const { source, target, namespace, isEqual } = await replicated(t);
  await writeFile(namespace, ROOT, 'more', pattern(900_000, 3));
  await namespace.snapshots.create('two');
  const sender = await outgoing(source, 'two', 'one');
  const attempt = async (): Promise<[string, number]> => {
    const incoming = await target.namespace.mirrors.incoming({
      pool: TARGET,
      path: INTO,
      transfer: sender.transfer,
      from: 'any',
    });
    const changes = await changesOf(sender, incoming.position);
    const code = await codeOf(() => incoming.add(changes).then(() => incoming.finish()));
    await incoming.close();
    return [code, dataBytesOf(changes)];
  };
  const top = await inoAt(target.namespace, INTO);
  await target.namespace.setQuota(top, { bytesMax: 900_000 });
  await target.namespace.quotas.settled();
  t.same(await attempt(), ['EDQUOT', 900_000]);
  await target.namespace.clearQuota(top);
  await collect(target);
  target.storage.capacityBytes = target.storage.usedBytes + 300_000;
  const [code, left] = await attempt();
  t.ok(code === 'ENOSPC' && left < 900_000, `${code} with ${left} bytes left`);
  target.storage.capacityBytes = 2 ** 40;
  await target.namespace.space.refresh(true);
  const [last, rest] = await attempt();
  t.ok(last === 'none' && rest < left, `${last} with ${rest} bytes left`);
  await isEqual();
  await collect(target);
  t.same(
    [...target.storage.blobs.keys()].sort(),
    [...(await checkRows(target.index)).blobs].sort(),
    'no blob is stranded',
  );
});

t.test(
  'a snapshot waits for a mirror that changes, and a paused application continues in the next daemon',
  async (t) => {
    const { source, target, namespace, isEqual } = await replicated(t);
    for (let at = 0; at < 1500; at++) await namespace.symlink(ROOT, `link-${at}`, Buffer.from('x'), root);
    await namespace.snapshots.create('two');
    const sender = await outgoing(source, 'two', 'one');
    const { mirrors, snapshots, metadataStore } = target.namespace;
    const incoming = await mirrors.incoming({ pool: TARGET, path: INTO, transfer: sender.transfer, from: 'any' });
    t.equal(await codeOf(() => mirrors.promote(INTO)), 'EBUSY');
    await incoming.add(await changesOf(sender));
    const finished = codeOf(() => incoming.finish());
    while ((metadataStore.mirrors.changing?.receipt?.cursor?.record ?? 0) === 0) await systemClock.yield();
    await mirrors.pause();
    t.equal(await finished, 'ECANCELED');
    await incoming.close();
    t.equal(await codeOf(() => snapshots.delete('one')), 'EBUSY');
    t.equal(await codeOf(() => snapshots.create('mixed')), 'ECANCELED');
    mirrors.resume();
    const taken = await snapshots.create('after');
    t.equal((await snapshots.tree(taken).getattr(await inoAt(target.namespace, INTO))).size, 1501);
    await isEqual();
  },
);

t.test('a bucket whose name is taken gets another, and one that would be nested is refused', async (t) => {
  const { source, namespace, dir, next } = await replicated(t);
  const { buckets } = namespace.objects;
  await buckets.create({ name: 'photos', owner: 'main', creator: owner, directory: dir });
  const stream = await next('two');
  const { notes } = await receiveStream(source, stream, ['restored'], { promote: true });
  t.match(notes, [/"photos" is called "photos-2"/]);
  t.equal(buckets.get('photos-2')?.directory, await inoAt(namespace, ['restored', 'dir']));
  t.match(await refusalOf(receiveStream(source, stream, ['dir', 'inner'])), /^EINVAL: .*buckets cannot be nested/);
  t.notOk(await namespace.metadataStore.dirent(dir, 'inner'));
  t.same(await namespace.mirrors.all(), []);
  await checkRows(source.index);
});

t.test('a sender names a file that it cannot read, and stops when its snapshot is deleted', async (t) => {
  const { source, namespace } = await replicated(t);
  const sender = await outgoing(source, 'one');
  source.storage.failReads = 1000;
  t.ok((await changesOf(sender)).some(({ kind }) => kind === 'lost'));
  t.same(sender.missing?.files, [{ path: ['dir', 'big'], range: { start: 0, end: 600_000 } }]);
  source.storage.failReads = 0;
  const single = await changesOf(await outgoing(source, 'one', undefined, ['dir', 'big']));
  t.same([single.filter(({ kind }) => kind === 'node').length, dataBytesOf(single)], [2, 600_000]);
  await namespace.snapshots.delete('one');
  t.match(await refusalOf(changesOf(sender)), /^ESTALE/);
  t.equal(namespace.pins.size, 0);
});
