/** The runs of a checkpoint: their merges, the chains that they form, and their application to a replica. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { seededRandom, systemClock } from '../../../src/base/async/clock.js';
import { newUuid } from '../../../src/base/data/ids.js';
import { OperatingError } from '../../../src/base/errors.js';
import { packageRoot } from '../../../src/base/package-root.js';
import { listCheckpointRuns, readCheckpointManifest, runName } from '../../../src/cluster/log/checkpoint-objects.js';
import { isCheckpointComplete, withRun } from '../../../src/cluster/log/checkpoint-record.js';
import { writeCheckpointRun } from '../../../src/cluster/log/checkpoint-writer.js';
import {
  logPoint,
  type PartitionLogState,
  type CheckpointRun,
  type StoredLogPoint,
} from '../../../src/cluster/log/layout.js';
import { continuesReplica, restoreReplica } from '../../../src/cluster/log/restore.js';
import { findRunChains, dueMerges } from '../../../src/cluster/log/run-chains.js';
import { mergedContent, type CheckpointRunContent } from '../../../src/cluster/log/run-rows.js';
import { CheckpointStores, type CheckpointStoresOptions } from '../../../src/cluster/log/checkpoint-stores.js';
import { MemoryStores } from '../../data/disk/object/memory-store.js';
import { MemoryWorkingReplica } from '../../support/simulated/memory-replica.js';

type Rows = Record<string, string | undefined>;

const random = seededRandom(1);
const poolId = newUuid(random);
const stores = new MemoryStores();
const store = stores.at('s3://1');
const access = { poolId, connect: stores.connect, ciphers: { log: undefined, export: undefined }, clock: systemClock };
const membership = { epoch: 0, version: 1, poolId, poolName: 'p', k: 2, m: 1, lastNumber: 0, members: [] };
const at = (position: number, epoch = 1): StoredLogPoint => ({
  position,
  epoch,
  chain: `${epoch}${position}`.padStart(32, 'a'),
});
const span = (from: number | undefined, to: number): Omit<CheckpointRunContent, 'pages'> => ({
  from: from === undefined ? undefined : at(from),
  point: at(to),
  level: 0,
  seconds: 2 * to,
  logBytes: 0,
});

let serial = 0;
function nextRunName(): string {
  serial++;
  return runName(1, serial);
}

const stored = (content: CheckpointRunContent): Promise<CheckpointRun> =>
  writeCheckpointRun({
    ...access,
    membership,
    content,
    name: nextRunName(),
    stores: [store.address],
    failed: () => undefined,
  });

function write(from: number | undefined, to: number, rows: Rows): Promise<CheckpointRun> {
  const page = Object.entries(rows).map(([key, value]) => ({
    key: Buffer.from(key),
    value: value === undefined ? value : Buffer.from(value),
  }));
  return stored({ ...span(from, to), pages: () => [page.sort((a, b) => a.key.compare(b.key))] });
}

const described = (from: number | undefined, to: number, more: Partial<CheckpointRun> = {}): CheckpointRun => ({
  ...span(from, to),
  poolId,
  name: nextRunName(),
  parts: 1,
  bytes: 0,
  rows: 1,
  deletions: 0,
  stores: [],
  durationMs: 0,
  ...more,
});

/** Restores the runs, and returns the replica's rows. The log's first epoch has ended at position 50. */
async function restored(
  runs: readonly CheckpointRun[],
  replica = new MemoryWorkingReplica(),
  ends = [at(50)],
): Promise<Rows> {
  const head = { poolId, point: at(99, 2), epoch: 2, logBytes: 0 };
  const state: PartitionLogState = { head, ends, revision: 1, headRevision: 1, headCreated: 1, batches: [] };
  await restoreReplica({ ...access, replica, log: () => undefined }, state, {
    runs,
    trimmed: runs.at(-1) ?? null,
    incremental: true,
  });
  const rows = replica.scan({ start: Buffer.of(0), end: Buffer.of(255), limit: 16_000 });
  return Object.fromEntries(rows.map(({ key, value }) => [String(key), String(value)]));
}

t.test('a merge has the effect of its runs, and a full one drops the deletions', async (t) => {
  const runs: CheckpointRun[] = [];
  const model = {} as Rows;
  for (const count of [3000, 0, 2500, 1, 4000, 300]) {
    const change = (): [string, string | undefined] => [
      `k${random.below(6000)}`,
      [undefined, '', `v${runs.length}`][random.below(3)],
    ];
    const rows = Object.fromEntries(Array.from({ length: count }, change));
    Object.assign(model, rows);
    runs.push(await write(runs.length || undefined, runs.length + 1, rows));
  }
  const expected = Object.entries(model).filter(([, value]) => value !== undefined);
  const text = (entries: unknown[]): string => entries.map(String).sort().join(' ');
  for (const inputs of [runs.slice(1, 5), runs.slice(2, 3), runs.slice(0, 3), runs]) {
    const merged = withRun(runs, await stored(mergedContent(access, inputs)));
    t.equal(merged.length, runs.length - inputs.length + 1);
    t.ok(text(Object.entries(await restored(merged))) === text(expected));
  }
  t.match(await stored(mergedContent(access, runs)), { rows: expected.length, deletions: 0 });
  t.equal(store.openClients, 0);
});

t.test('a replica reads only the increments that it lacks, and completes one that was interrupted', async (t) => {
  const large = Object.fromEntries(
    Array.from({ length: 60 }, (_, key) => [`l${key}`, Buffer.from(random.bytes(30_000)).toString('hex')]),
  );
  const runs = [
    await write(undefined, 10, { a: '1', b: '1' }),
    await write(10, 20, { a: '2' }),
    await write(20, 30, { b: undefined, ...large }),
  ];
  const replica = new MemoryWorkingReplica();
  await restored(runs.slice(0, 2), replica);
  await replica.resumeAt(logPoint(at(25)));
  store.calls.length = 0;
  store.fault = ({ key }) => (key.endsWith('/000001') ? 'EIO' : undefined);
  await t.rejects(restored(runs, replica), { code: 'EIO' });
  t.equal(replica.point?.position, 25, 'a run that cannot be read leaves the replica as it was');
  let reads = 0;
  store.fault = ({ key }) => {
    if (!key.endsWith('/000001')) return undefined;
    reads++;
    return reads > 1 ? 'EIO' : undefined;
  };
  await t.rejects(restored(runs, replica), { code: 'EIO' });
  t.same([replica.point?.epoch, replica.get(Buffer.from('b'))], [0, undefined], 'no log continues the mixture');
  store.fault = () => undefined;
  t.same(await restored(runs, replica), { a: '2', ...large });
  t.same(new Set(store.calls.map(({ key }) => key.split('/')[1])), new Set([runs[2]?.name]));
});

t.test('a replica with entries that the log may lack is replaced', async (t) => {
  const runs = [await write(undefined, 10, { a: '1' }), await write(10, 20, {}), await write(20, 70, { b: '2' })];
  for (const [why, point, ends] of [
    ['it is past the end of its epoch', at(51), [at(50)]],
    ['a recovery has followed its epoch', at(15), []],
    ['it has another entry than a run', { ...at(20), chain: '0'.repeat(32) }, [at(50)]],
    ['it precedes the full run', at(9), [at(50)]],
  ] as const) {
    const replica = new MemoryWorkingReplica();
    await restored([await write(undefined, 1, { stray: 'row' })], replica);
    await replica.resumeAt(logPoint(point));
    t.same(await restored(runs, replica, [...ends]), { a: '1', b: '2' }, why);
  }
  const last = must(runs[2], 'there are three');
  await t.rejects(
    restored([{ ...last, from: undefined }]),
    /holds another index/,
    'an increment is never taken for the whole',
  );
  await t.rejects(restored(runs.toSpliced(1, 1)), /has a gap/);
  t.equal(store.openClients, 0);
});

t.test('a day of increments leaves few runs, and writes a row once for each level', async (t) => {
  const full = described(undefined, 1, { rows: 1e9 });
  const count = 43_200;
  let runs = [full];
  let written = 0;
  let longest = 0;
  for (let position = 1; position <= count; position++) {
    runs.push(described(position, position + 1));
    for (const { runs: inputs, level } of dueMerges(runs, 2 * position)) {
      const from = inputs[0]?.from?.position ?? 0;
      const to = inputs.at(-1)?.point.position ?? 0;
      runs = withRun(runs, described(from, to, { level, rows: to - from }));
      written += to - from;
    }
    longest = Math.max(longest, runs.length);
  }
  t.ok(isCheckpointComplete({ runs, trimmed: null, incremental: true }));
  t.equal(runs[0], full);
  t.ok(written < 3 * count && longest < 4 * 36, `${written} rows, ${longest} runs`);
});

t.test('many deletions lead to a new full run, once they are old', async (t) => {
  const runs = [described(undefined, 1, { rows: 100 }), described(1, 2), described(2, 3, { rows: 60, deletions: 60 })];
  t.same(dueMerges(runs, 60), []);
  t.same(dueMerges(runs, 4000), [{ runs, level: 0 }]);
  t.same(dueMerges(runs, 4000, 2), [{ runs: runs.slice(1), level: 0 }]);
});

t.test('a chain takes the fewest runs, and crosses no gap or fork', async (t) => {
  const full = described(undefined, 1);
  const merged = described(1, 3);
  const last = described(3, 4);
  const others = [described(1, 2), described(2, 3), described(5, 6), described(4, 9, { from: at(4, 2) })];
  t.same(findRunChains([last, ...others, merged, full])[0]?.runs, [full, merged, last]);
  t.equal(findRunChains([last, ...others, full])[0]?.runs.length, 4);
  t.same(findRunChains([last, merged]), []);
});

t.test('the runs in the golden file are read', async (t) => {
  const golden = stores.at('s3://golden');
  const objects = JSON.parse(await readFile(join(packageRoot, 'test/golden/checkpoint-runs.json'), 'utf8')) as Record<
    string,
    string
  >;
  for (const [key, content] of Object.entries(objects)) golden.objects.set(key, Buffer.from(content, 'base64'));
  const client = golden.connect();
  const manifests = await Promise.all(
    (await listCheckpointRuns(client)).map((name) => readCheckpointManifest(client, name)),
  );
  const [chain] = findRunChains(
    manifests.map((manifest) => ({ ...manifest, stores: [golden.address], logBytes: 0, durationMs: 0 })),
  );
  t.same(await restored(chain?.runs ?? []), { changed: 'new', empty: '', kept: 'old' });
});

t.test('only an increment that has passed through a replica continues it', async (t) => {
  const plain = described(10, 20);
  const spanning = described(20, 40, { point: at(40, 2) });
  const fitting = (point: StoredLogPoint, forked = false): number[] =>
    [plain, spanning].flatMap((run, index) => (continuesReplica(run, logPoint(point), forked) ? [index] : []));
  t.same(
    [at(9), at(10), at(15), at(20), at(30), at(30, 2), at(40, 2)].map((point) => fitting(point)),
    [[], [0], [0], [1], [], [1], []],
  );
  t.same([fitting(at(10), true), fitting(at(15), true), fitting({ ...at(10), chain: '0'.repeat(32) })], [[0], [], []]);
});

t.test('a store that returns keeps its old runs until the new one has all its copies', async (t) => {
  const members = [{ number: 1, role: 'data', directory: store.address }];
  const disks = {
    membership: { ...membership, members },
    disk: () => ({}),
  } as unknown as CheckpointStoresOptions['disks'];
  const keeps = async (holders: string[], incomplete?: OperatingError): Promise<boolean> => {
    const { name } = await write(undefined, 1, {});
    const runStores = new CheckpointStores({ ...access, disks, log: () => undefined }, { epoch: 2, missingStores: [] });
    runStores.incomplete = incomplete;
    runStores.recorded([described(undefined, 2, { stores: holders })], 0);
    await runStores.close();
    return store.keys(`checkpoints/${name}`).length > 0;
  };
  t.ok(await keeps(['s3://2']));
  t.notOk(await keeps(['s3://2', 's3://3']));
  t.notOk(await keeps(['s3://2'], new OperatingError('ENOSPC', 'the store is full')), 'unless it needs the room');
});

t.test('runs share the client of a store until it fails or the leader stops', async (t) => {
  const own = stores.at('s3://shared');
  const members = [{ number: 1, role: 'data', state: 'active', directory: own.address }];
  const disks = {
    membership: { ...membership, members },
    disk: () => ({}),
  } as unknown as CheckpointStoresOptions['disks'];
  const stopping = new AbortController();
  const connect = t.captureFn(stores.connect);
  const options = { ...access, disks, connect, signal: stopping.signal, log: () => undefined };
  const runStores = new CheckpointStores(options, { epoch: 2, missingStores: [] });
  const add = (): Promise<CheckpointRun> =>
    runStores.write({ ...span(1, 2), pages: () => [] }, () => Promise.resolve());
  await add();
  await add();
  t.equal(connect.calls.length, 1);
  own.fault = () => 'EIO';
  await t.rejects(add(), { code: 'EIO' });
  own.fault = () => undefined;
  await Promise.all([add(), add()]);
  t.same([connect.calls.length, own.openClients], [3, 1]);
  stopping.abort();
  await runStores.close();
  t.equal(own.openClients, 0);
});
