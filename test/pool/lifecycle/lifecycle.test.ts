/** Applies lifecycle rules to an in-memory pool, with a clock that the test moves. */
import t, { type Test } from 'tap';
import { DAY_MS } from '../../../src/base/limits.js';
import { must } from '../../../src/base/assert.js';
import { systemClock, type Clock } from '../../../src/base/async/clock.js';
import { OperatingError } from '../../../src/base/errors.js';
import { buildRule, type RuleArguments } from '../../../src/cli/commands/s3/lifecycle-options.js';
import { STEP_ITEMS } from '../../../src/frontend/s3/lifecycle/pass.js';
import type { LifecycleAction } from '../../../src/pool/lifecycle/lifecycle-report.js';
import { DOUBT_MS } from '../../../src/engine/namespace/transactions/clock-watch.js';
import { LifecycleService, RETRY_MS } from '../../../src/pool/lifecycle/lifecycle-service.js';
import { LIFECYCLE_SETTING } from '../../../src/engine/namespace/api/lifecycle.js';
import type { Bucket, ObjectStore } from '../../../src/engine/namespace/api/object-store.js';
import { ARCHIVE } from '../../engine/rewriting/classes/fixture.js';
import { O_WRONLY, root, writeFile } from '../../engine/namespace/fixture.js';
import { BucketRig, owner } from '../../engine/objects/fixture.js';
import { askHost } from '../../admin/ask.js';

/** Noon of day 0. A period of N days therefore ends when day N + 1 begins. */
const START_MS = Date.UTC(2040, 0, 1, 12);

class Rig {
  nowMs = START_MS;
  uploadExpiryDays = 0;
  readonly recorded: LifecycleAction[] = [];
  /** The time of day is this far ahead of the time that has passed. */
  leapMs = 0;
  readonly clock: Clock = {
    ...systemClock,
    now: () => ({ seconds: Math.floor((this.nowMs + this.leapMs) / 1000), nanoseconds: this.#tick++ }),
    monotonicMs: () => systemClock.monotonicMs() + this.nowMs - START_MS,
  };
  objects!: BucketRig;
  service!: LifecycleService;
  #tick = 0;

  static async open(t: Test, versioning?: Parameters<ObjectStore['buckets']['setVersioning']>[1]): Promise<Rig> {
    const rig = new Rig();
    const { clock } = rig;
    rig.objects = await BucketRig.open(t, { clock });
    const { store, bucket, pool } = rig.objects;
    if (versioning !== undefined) await store.buckets.setVersioning(bucket, versioning);
    const record = (action: LifecycleAction): void => void rig.recorded.push(action);
    const uploadExpiryDays = (): number => rig.uploadExpiryDays;
    rig.service = new LifecycleService({
      store,
      namespace: pool.namespace,
      clock,
      log: () => undefined,
      record,
      uploadExpiryDays,
    });
    return rig;
  }

  get store(): ObjectStore {
    return this.objects.store;
  }

  get bucket(): Bucket {
    return must(this.store.buckets.get('photos'), 'it exists');
  }

  async rule(options: RuleArguments, id = 'rule'): Promise<void> {
    await askHost(
      { lifecycle: this.service },
      {
        verb: 'lifecycle-set',
        bucket: 'photos',
        document: JSON.stringify({ Rules: [buildRule(id, options)] }),
        merge: true,
      },
    );
  }

  /** Moves the clock to the start of a day, and returns what the scheduler then does. */
  async day(number: number, offsetMs = 0): Promise<string[]> {
    this.nowMs = START_MS + (number - 0.5) * DAY_MS + offsetMs;
    await this.service.round();
    return this.recorded.splice(0).map(({ action, key, error }) => `${error === null ? action : 'failed'} ${key}`);
  }

  /** Returns the sizes of a key's versions from the newest to the oldest, with x for a delete marker. */
  async history(key: string): Promise<string> {
    return (await this.store.versions.of(this.bucket, key, 1000))
      .map((each) => (each.isMarker ? 'x' : each.size))
      .join(' ');
  }

  async versions(key: string, ...sizes: number[]): Promise<void> {
    for (const size of sizes) await this.objects.put(key, 'v'.repeat(size));
  }
}

const tagged = (tags: string): { metadata: Map<string, string> } => ({ metadata: new Map([['tags', tags]]) });

t.test('expiry by prefix, tag, size and date, at the first midnight after the period', async (t) => {
  const rig = await Rig.open(t);
  for (const key of ['logs/a', 'logs/b/c', 'logs//odd', 'logsbook', 'dated', 'off']) await rig.objects.put(key);
  for (const [key, tags] of Object.entries({ both: 'a=1&b=2&c=3', one: 'a=1', wrong: 'a=1&b=3' })) {
    await rig.objects.put(key, '', tagged(tags));
  }
  for (const size of [100, 101, 109, 110]) await rig.versions(`size/${size}`, size);
  await rig.rule({ prefix: 'logs/', expire: '3d' }, 'prefix');
  await rig.rule({ prefix: 'logs/b', expire: '9d' }, 'overlapping');
  await rig.rule({ prefix: 'off', expire: '1', disabled: true }, 'disabled');
  await rig.rule({ prefix: 'dated', expire: '2040-01-07' }, 'date');
  await rig.rule({ prefix: 'size/', largerThan: '100', smallerThan: '110', expire: '1w' }, 'size');
  t.strictSame(await rig.day(4, -1000), []);
  t.strictSame(await rig.day(4), ['expire logs//odd', 'expire logs/a', 'expire logs/b/c']);
  await rig.rule({ tag: ['a=1', 'b=2'], expire: '1d' }, 'tags');
  t.strictSame(await rig.day(4), ['expire both'], 'a new rule applies on the same day');
  t.strictSame([await rig.day(5), await rig.day(6), await rig.day(7)], [[], ['expire dated'], []]);
  t.strictSame(await rig.day(8), ['expire size/101', 'expire size/109']);
  t.strictSame(await rig.objects.list(), ['logsbook', 'off', 'one', 'size/100', 'size/110', 'wrong']);
  t.match(await askHost({ lifecycle: rig.service }, { verb: 'lifecycle-show', bucket: 'photos' }), {
    last_pass: { expired: 2, examined: 8 },
  });
});

t.test('the age starts again under another key, also below a directory that moves', async (t) => {
  const rig = await Rig.open(t);
  const { namespace } = rig.objects.pool;
  for (const key of ['file', 'linked', 'folder/inner/file', 'trash/old']) await rig.objects.put(key);
  await rig.day(10);
  const trash = await rig.objects.existing('trash');
  const plain = { noReplace: false, exchange: false };
  for (const name of ['file', 'folder']) await namespace.rename(rig.bucket.directory, name, trash, name, plain, root);
  await namespace.link(await rig.objects.existing('linked'), trash, 'linked', root);
  await rig.rule({ prefix: 'trash/', expire: '7d' });
  t.strictSame([await rig.day(10), await rig.day(16)], [['expire trash/old'], []]);
  await rig.objects.put('trash/folder/inner/new');
  t.strictSame(await rig.day(18), ['expire trash/file', 'expire trash/folder/inner/file', 'expire trash/linked']);
});

t.test('a file ages from its arrival, whatever time it was given', async (t) => {
  const rig = await Rig.open(t, { state: 'enabled' });
  const { namespace } = rig.objects.pool;
  await rig.versions('restored', 1, 2);
  await rig.versions('snapshot', 1);
  const snapshot = await namespace.snapshots.create('old');
  await rig.store.delete(rig.bucket, 'snapshot');
  await rig.day(100, 1000);
  const ino = await writeFile(namespace, rig.bucket.directory, 'copied', Buffer.from('data'));
  await namespace.setattr(ino, { mtime: { seconds: 1e9, nanoseconds: 0 } }, root);
  await rig.store.versions.restore(
    rig.bucket,
    'restored',
    must((await rig.store.versions.of(rig.bucket, 'restored', 2))[1], 'older').version,
  );
  await namespace.snapshots.restore(snapshot, ['photos', 'snapshot'], ['photos', 'snapshot']);
  await rig.rule({ expire: '30d' });
  t.strictSame(await rig.day(130), []);
  t.strictSame(await rig.day(131), ['expire copied', 'expire restored', 'expire snapshot']);
});

t.test('an old file stays while the mount is writing it', async (t) => {
  const rig = await Rig.open(t);
  const { namespace } = rig.objects.pool;
  const ino = await writeFile(namespace, rig.bucket.directory, 'dump', Buffer.from('old'));
  await rig.rule({ expire: '7d' });
  await rig.day(7, 1000);
  const handle = await namespace.open(ino, O_WRONLY, root);
  t.strictSame(await rig.day(8), [], 'it is open');
  await namespace.write(ino, handle, 0, Buffer.from('newer'), root);
  t.strictSame(await rig.day(9), [], 'the write is not committed');
  await namespace.flush(ino, handle);
  await namespace.release(ino, handle);
  t.strictSame([await rig.day(10), await rig.history('dump')], [[], '5']);
  t.strictSame(await rig.day(17), ['expire dump']);
});

t.test('options that would delete more than they say are refused', async (t) => {
  t.throws(() => buildRule('cold', { transitionNoncurrent: ['30d:ARCHIVE'], keepNoncurrent: '3' }), /would remove/);
  t.throws(() => buildRule('unset', { prefix: '', expire: '30d' }), /not a valid value for --prefix/);
});

t.test('noncurrent versions age from their replacement, and markers go last', async (t) => {
  const rig = await Rig.open(t, { state: 'enabled' });
  await rig.versions('a', 1, 2);
  await rig.versions('b', 1);
  await rig.rule({ expireNoncurrent: '5d', expireMarkers: true });
  await rig.day(3, 1000);
  await rig.store.delete(rig.bucket, 'a');
  await writeFile(rig.objects.pool.namespace, rig.bucket.directory, 'c', Buffer.from('mount'));
  t.strictSame([await rig.day(5), await rig.day(6), await rig.history('a')], [[], ['remove a'], 'x 2']);
  t.strictSame([await rig.day(8), await rig.day(9), await rig.history('a')], [[], ['remove a', 'remove-marker a'], '']);
  t.strictSame(await rig.day(999), [], 'current versions stay');
  await rig.rule({ expire: '1d' }, 'current');
  t.strictSame([await rig.day(1000, 1000), await rig.history('b')], [['expire b', 'expire c'], 'x 1']);
  t.strictSame([await rig.day(1005), await rig.history('b')], [[], 'x 1']);
});

t.test('the newest noncurrent versions are kept, wherever a step ends', async (t) => {
  for (const newer of [STEP_ITEMS - 2, STEP_ITEMS - 1, STEP_ITEMS]) {
    const rig = await Rig.open(t, { state: 'enabled' });
    await rig.versions('a', 1, 1, 1);
    await rig.store.buckets.setVersioning(rig.bucket, { state: 'suspended' });
    await rig.versions('a', 2);
    await rig.store.buckets.setVersioning(rig.bucket, { state: 'enabled' });
    await rig.versions('a', ...Array<number>(newer).fill(3));
    await rig.versions('b', 1, 2, 3);
    await rig.rule({ keepNoncurrent: String(newer - 1) });
    t.strictSame(await rig.day(2), Array(4).fill('remove a'));
    t.strictSame([await rig.history('a'), await rig.history('b')], [Array(newer).fill(3).join(' '), '3 2 1']);
  }
});

t.test('nothing locked is removed or hidden', async (t) => {
  const rig = await Rig.open(t, { state: 'enabled', objectLock: true });
  const retention = { mode: 'governance', untilMs: START_MS + 20 * DAY_MS } as const;
  await rig.objects.put('retained', '1', { lock: { retention, legalHold: false } });
  await rig.versions('retained', 2);
  await rig.objects.put('held', '1', { lock: { retention: undefined, legalHold: true } });
  await rig.store.buckets.setVersioning(rig.bucket, {
    defaultRetention: { mode: 'compliance', count: 40, unit: 'days' },
  });
  await writeFile(rig.objects.pool.namespace, rig.bucket.directory, 'by-default', Buffer.from('mount'));
  await rig.rule({ expireNoncurrent: '1d' });
  await rig.rule({ prefix: 'held', expire: '1d' }, 'held');
  await rig.rule({ prefix: 'by', expire: '1d' }, 'by');
  t.strictSame([await rig.day(20), await rig.day(21)], [[], ['remove retained']]);
  t.strictSame([await rig.day(40), await rig.day(41)], [[], ['expire by-default']]);
  t.strictSame(
    [await rig.day(9000), await rig.history('held')],
    [['remove by-default', 'remove-marker by-default'], '1'],
  );
});

t.test('a version that changes while it is judged stays', async (t) => {
  const rig = await Rig.open(t, { state: 'enabled' });
  const { store, bucket } = rig;
  await rig.versions('promoted', 1, 2);
  await rig.versions('replaced', 1);
  await rig.objects.put('untagged', '1', tagged('a=1'));
  await rig.versions('hidden', 1);
  await store.delete(bucket, 'hidden');
  await rig.versions('hidden', 2);
  await rig.rule({ prefix: 'promoted', expireNoncurrent: '1d' }, 'promoted');
  await rig.rule({ prefix: 'hidden', expireNoncurrent: '1d', keepNoncurrent: '1' }, 'kept');
  await rig.rule({ prefix: 'replaced', expire: '1d' }, 'replaced');
  await rig.rule({ tag: ['a=1'], expire: '1d' }, 'tag');
  const remove = store.delete.bind(store);
  const dropNewest = async (key: string): Promise<unknown> =>
    remove(bucket, key, { version: (await store.head(bucket, key))?.version });
  const races: Record<string, () => Promise<unknown>> = {
    promoted: () => dropNewest('promoted'),
    replaced: () => rig.versions('replaced', 1),
    untagged: () => store.updateMetadata(bucket, 'untagged', new Map([['tags', undefined]])),
  };
  const raced: string[] = [];
  store.delete = async (...call) => {
    raced.push(call[1]);
    await races[call[1]]?.();
    return remove(...call);
  };
  t.strictSame([await rig.day(5), raced.sort()], [[], Object.keys(races)]);
  t.strictSame(await rig.objects.list(), ['hidden', 'promoted', 'replaced', 'untagged']);

  races.hidden = () => dropNewest('hidden');
  const marker = must((await store.versions.of(bucket, 'hidden', 2))[1], 'the marker');
  t.match(await store.delete(bucket, 'hidden', { version: marker.version, onlyIdleMarker: true }), { existed: false });
  t.equal(await rig.history('hidden'), 'x 1', 'a marker that hides a version stays');
});

t.test('uploads are aborted, and a dry run changes nothing', async (t) => {
  const rig = await Rig.open(t);
  const { store, bucket, service } = rig;
  const upload = { initiator: 'main', metadata: new Map(), checksumAlgorithm: '', checksumType: '' };
  for (const key of ['other', ...Array<string>(STEP_ITEMS + 1).fill('up/a')]) {
    await store.uploads.create(bucket, { ...upload, key });
  }
  await rig.objects.put('up/file');
  const position = rig.objects.pool.index.headPosition;
  const document = JSON.stringify({ Rules: [buildRule('new', { expire: '1d' })] });
  const dryRun = { document, atMs: START_MS + 2 * DAY_MS };
  t.match((await askHost({ lifecycle: service }, { verb: 'lifecycle-run', bucket: 'photos', dryRun })).actions, [
    { action: 'expire', key: 'up/file', rule: 'new' },
  ]);
  t.strictSame([rig.objects.pool.index.headPosition, rig.recorded], [position, []]);
  await rig.rule({ prefix: 'up/', abortUploads: '2d' });
  t.strictSame([await rig.day(2), await rig.day(3)], [[], Array(STEP_ITEMS + 1).fill('abort up/a')]);
  t.match((await store.uploads.list(bucket, { prefix: '', delimiter: '', after: '', limit: 9 })).uploads, [
    { key: 'other' },
  ]);
});

t.test("the pool's setting expires idle uploads that no rule covers", async (t) => {
  const rig = await Rig.open(t);
  const { objects, service } = rig;
  const part = Buffer.from('part');
  await objects.putPart(await objects.createUpload('idle'), 1, part);
  const busy = await objects.createUpload('busy');
  const slow = await objects.createUpload('slow');
  t.strictSame(await rig.day(100, 1000), [], 'it is off');
  await objects.putPart(busy, 1, part);
  rig.uploadExpiryDays = 7;
  t.strictSame(await askHost({ lifecycle: service }, { verb: 'lifecycle-list' }), []);
  t.strictSame(await askHost({ lifecycle: service }, { verb: 'lifecycle-list', withUploads: true }), ['photos']);
  await objects.putPart(slow, 1, part, async () => {
    const { actions } = await askHost({ lifecycle: service }, { verb: 'lifecycle-run', bucket: 'photos', dryRun: {} });
    t.match(actions, { length: 1, 0: { action: 'abort', key: 'idle', size: 4, rule: 'upload-expiry' } });
    t.strictSame(await rig.day(100, 1000), ['abort idle'], 'an upload whose part is arriving stays');
  });
  await objects.createUpload('ruled');
  await rig.rule({ prefix: 'ruled', abortUploads: '30d' });
  t.strictSame([await rig.day(107), await rig.day(108)], [[], ['abort busy', 'abort slow']]);
  t.strictSame([await rig.day(130), await rig.day(131)], [[], ['abort ruled']]);
});

t.test('a part that arrives after its upload was judged keeps it', async (t) => {
  const rig = await Rig.open(t);
  const { objects, store } = rig;
  const upload = await objects.createUpload('key');
  rig.uploadExpiryDays = 1;
  const abort = store.uploads.abort.bind(store.uploads);
  store.uploads.abort = (...call) => objects.putPart(upload, 1, Buffer.from('part')).then(() => abort(...call));
  t.strictSame(await rig.day(5), []);
  t.match(await store.uploads.usage(upload), { parts: 1 });
});

t.test('rules that a client deletes during a step delete nothing more', async (t) => {
  const rig = await Rig.open(t);
  const { store, objects } = rig;
  await objects.put('key');
  await rig.rule({ expire: '1d' });
  const remove = store.delete.bind(store);
  store.delete = (...call) =>
    store.buckets.configure(rig.bucket, LIFECYCLE_SETTING, undefined).then(() => remove(...call));
  t.strictSame([await rig.day(5), await objects.list()], [[], ['key']]);
});

t.test('the newest noncurrent versions stay, although a client deletes others during the pass', async (t) => {
  const rig = await Rig.open(t, { state: 'enabled' });
  const { store } = rig;
  await rig.versions('key', 1, 2, 3, 4, 5);
  await rig.rule({ keepNoncurrent: '2' });
  const { version } = must((await store.versions.of(rig.bucket, 'key', 2))[1], 'the newest noncurrent one');
  const remove = store.delete.bind(store);
  store.delete = (...call) => remove(rig.bucket, 'key', { version }).then(() => remove(...call));
  t.strictSame([await rig.day(5), await rig.history('key')], [['remove key'], '5 3 2']);
});

t.test('a file with a version id from an earlier bucket expires', async (t) => {
  const rig = await Rig.open(t, { state: 'enabled' });
  const { directory } = rig.bucket;
  await rig.versions('key', 1);
  await rig.store.buckets.delete(rig.bucket, true);
  await rig.store.buckets.create({ name: 'photos', owner: 'main', creator: owner, directory });
  await rig.rule({ expire: '1d' });
  t.strictSame(await rig.day(5), ['expire key']);
});

t.test('an object whose tags cannot be read fails alone', async (t) => {
  const rig = await Rig.open(t);
  const { store } = rig;
  for (const key of ['a', 'b']) await rig.objects.put(key, '', tagged('a=1'));
  await rig.rule({ tag: ['a=1'], expire: '1d' });
  const head = store.head.bind(store);
  store.head = (...call) =>
    call[1] === 'a' ? Promise.reject(new OperatingError('EIO', 'a row is damaged')) : head(...call);
  t.strictSame(await rig.day(5), ['failed a', 'expire b']);
});

t.test('a clock that leaps ahead expires nothing for a day', async (t) => {
  const rig = await Rig.open(t);
  await rig.objects.put('key');
  await rig.rule({ expire: '90d' });
  rig.leapMs = 3650 * DAY_MS;
  t.strictSame(await rig.day(1), []);
  t.match(rig.service.task.status().reason, 'leapt 3650 days');
  rig.leapMs = 0;
  t.strictSame([await rig.day(2), rig.service.task.failure], [[], undefined], 'it was corrected in time');
  rig.leapMs = 100 * DAY_MS;
  t.strictSame(
    [await rig.day(3), await rig.day(3, DOUBT_MS / 2), await rig.day(3, DOUBT_MS)],
    [[], [], ['expire key']],
  );
  t.equal(rig.service.task.failure, undefined);
});

t.test('a failure is reported and retried, and does not stop the pass', async (t) => {
  const rig = await Rig.open(t);
  for (const key of ['a', 'b']) await rig.objects.put(key);
  await rig.rule({ expire: '1d' });
  const remove = rig.store.delete.bind(rig.store);
  rig.store.delete = (...call) =>
    call[1] === 'a' ? Promise.reject(new OperatingError('EIO', 'a disk failed')) : remove(...call);
  t.strictSame([await rig.day(2), rig.service.task.failure?.message], [['failed a', 'expire b'], 'a disk failed']);
  rig.store.delete = remove;
  t.strictSame(
    [await rig.day(2, RETRY_MS - 1000), await rig.day(2, RETRY_MS), rig.service.task.failure],
    [[], ['expire a'], undefined],
  );
});

t.test('transitions follow the latest rule that is due, and keep the age', async (t) => {
  const rig = await Rig.open(t, { state: 'enabled' });
  const { store, bucket } = rig;
  for (const name of ['COOL', 'COLD']) await rig.objects.pool.namespace.classes.define({ ...ARCHIVE, name });
  await rig.versions('a', 1, 2);
  const classes = async (): Promise<string[]> =>
    (await store.versions.of(bucket, 'a', 9)).map((each) =>
      each.isMarker ? 'x' : store.classes.nameOf(each.storageClass),
    );
  await rig.rule({ transition: ['10d:cold', '2d:cool'], transitionNoncurrent: ['4d:COLD'], expire: '20d' });
  t.strictSame([await rig.day(2), await rig.day(3), await classes()], [[], ['transition a'], ['COOL', 'STANDARD']]);
  t.strictSame([await rig.day(4), await rig.day(5), await classes()], [[], ['transition a'], ['COOL', 'COLD']]);
  t.strictSame([await rig.day(11), await rig.day(20), await classes()], [['transition a'], [], ['COLD', 'COLD']]);
  t.strictSame(await rig.day(21), ['expire a']);
});
