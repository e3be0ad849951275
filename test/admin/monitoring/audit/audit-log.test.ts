/** Tests the files of the audit log: budgets, bounds, dropped and torn lines, and searches. */
import { appendFile, rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { systemClock } from '../../../../src/base/async/clock.js';
import { MiB } from '../../../../src/base/limits.js';
import { READ_BYTES } from '../../../../src/admin/monitoring/audit/file-reader.js';
import type { Appended } from '../../../../src/admin/monitoring/audit/file-writer.js';
import { listDeletions } from '../../../../src/admin/monitoring/audit/filter.js';
import { LINE_BYTES_MAX } from '../../../../src/admin/monitoring/audit/limits.js';
import { LineQueue, BATCH_WAIT_MS, QUEUE_BYTES_MAX } from '../../../../src/admin/monitoring/audit/line-queue.js';
import { lineText } from '../../../../src/admin/monitoring/audit/line.js';
import { requestLine, requestText } from '../../../../src/admin/monitoring/audit/request-line.js';
import { AuditSearch, type SearchOptions } from '../../../../src/admin/monitoring/audit/search.js';
import { ManualClock } from '../../../data/disk/manual-clock.js';
import { ALICE, allFound, AuditRig, ended, readAll } from './rig.js';
import { callOf } from '../../ask.js';

const DENIED = { status: 403, error: 'AccessDenied' };
const connection = new AbortController().signal;
const administer = (rig: AuditRig): Promise<unknown> =>
  rig.control.run(
    callOf({ verb: 'bucket-delete', name: 'old', keepFiles: false }, { uid: 0, user: 'root' }, connection),
    async () => ({}),
  );

t.test('a flood of refused requests rotates only its own files', async (t) => {
  const rig = await AuditRig.open(t);
  await administer(rig);
  rig.log.record(ended({ id: 'kept' }));
  const floods = [{ notes: {} }, DENIED, { status: 503, error: 'SlowDown' }];
  for (let id = 0; id < 6000; id++) {
    rig.log.record(ended({ id: String(id), key: 'k'.repeat(1000), ...floods[id % 3] }));
    if (id % 2500 === 0) await rig.log.close();
  }
  const found = await rig.find();
  const ids = found.filter(({ kind }) => kind === 'untrusted').map(({ request_id: id }) => Number(id));
  t.same(
    found.filter(({ kind }) => kind !== 'untrusted').map(({ operation }) => operation),
    ['bucket-delete', 'GetObject'],
  );
  t.equal(
    ids.join(),
    Array.from(ids, (_, i) => 6000 - ids.length + i).join(),
    'the newest lines are kept, without a gap',
  );
  const files = await readAll(rig.folder);
  const bytes = [...files].reduce((sum, [name, text]) => sum + (name.startsWith('untrusted') ? text.length : 0), 0);
  t.ok(bytes > 1.5 * MiB && bytes <= 2 * MiB, `${bytes} bytes are a quarter of the size`);
  for (const name of files.keys()) t.equal((await stat(join(rig.folder, name))).mode & 0o777, 0o600);
  t.equal((await stat(rig.folder)).mode & 0o777, 0o700);
  t.same(await rig.find({ last: 700 }), found.slice(-700), '--last reads back across files');
  t.equal(rig.log.dropped, 0);
});

t.test('a smaller size deletes old lines, and "off" leaves only administrative actions', async (t) => {
  const rig = await AuditRig.open(t);
  rig.sizeBytes = 16 * MiB;
  for (let id = 0; id < 2800; id++) rig.log.record(ended({ key: 'k'.repeat(1000), ...DENIED }));
  t.ok((await rig.text()).length > 3 * MiB);
  rig.sizeBytes = 8 * MiB;
  rig.log.record(ended(DENIED));
  t.ok((await rig.text()).length <= 2 * MiB);
  rig.sizeBytes = 0;
  rig.log.record(ended({ id: 'off' }));
  await administer(rig);
  t.same(await rig.find({ requestId: 'off' }), []);
  t.equal((await rig.find({ admin: true })).length, 1);
});

t.test('lines are bounded and printable, and no deleted key is left out', async (t) => {
  const rig = await AuditRig.open(t);
  const long = '\x9b\u202e\n😀'.repeat(8000);
  const keys = Array.from({ length: 200 }, (_, i) => `${i}${'\x9b'.repeat(500)}`);
  const deletions = keys.map((key) => ({ key, version: undefined, error: undefined }));
  const texts = { bucket: long, key: long, version: long, userAgent: long, method: long, address: long };
  rig.log.record(ended({ ...texts, notes: { identity: ALICE, source: long, refusal: long, deletions } }));
  const options = {
    many: Array.from({ length: 50 }, () => long),
    deep: JSON.parse('['.repeat(1000) + ']'.repeat(1000)) as unknown,
  };
  await rig.control.run(
    callOf({ verb: 'job', kind: long, action: 'start', options }, undefined, connection),
    async () => ({}),
  );
  const text = await rig.text();
  t.ok(text.split('\n').every((line) => Buffer.byteLength(line) < LINE_BYTES_MAX));
  t.notMatch(text, /[\x9b\u202e]|\\ud83d/);
  const found = await rig.find({ user: 'alice' });
  t.same(
    found.flatMap(listDeletions).map(({ key }) => key),
    keys,
  );
  t.match(found, [
    { continued: undefined, bytes_out: 4096 },
    { continued: true, bytes_out: 0 },
  ]);
});

t.test('the fast form of a line equals the general one', async (t) => {
  const texts = [
    'plain',
    'é😀',
    '\u2028',
    '\ud800',
    ...Array.from({ length: 0xa1 }, (_, code) => `a${String.fromCharCode(code)}b`),
  ];
  const lines = texts.map((text) => {
    const session = { keyId: text, issuedSeconds: 0, role: { name: text, session: text }, policies: [] };
    const notes = { identity: { ...ALICE, session }, operation: text, source: text, refusal: text };
    return requestLine(
      ended({
        id: text,
        address: text,
        method: text,
        bucket: text,
        key: text,
        version: text,
        userAgent: text,
        claimedKeyId: text,
        error: text,
        notes,
      }),
      'now',
      () => text,
    );
  });
  t.notOk(Object.values(lines[0] ?? {}).includes(undefined), 'the request has every field');
  lines.push(requestLine(ended({ notes: {} }), 'now', () => 'alice'));
  t.same(lines.map(requestText), lines.map(lineText));
});

t.test('a torn line does not damage the next', async (t) => {
  const rig = await AuditRig.open(t);
  const path = join(rig.folder, 'authenticated-00000001.jsonl');
  rig.sizeBytes = 256 * MiB;
  const tails = ['{"time":"2031-05-17T14:30:00.000Z","kind":"auth', '\0'.repeat(READ_BYTES + 5), '{"time":"2031'];
  for (const [id, tail] of tails.entries()) {
    rig.log.record(ended({ id: String(id) }));
    await rig.log.close();
    await appendFile(path, tail);
  }
  for (const options of [{}, { last: 10 }]) {
    const search = new AuditSearch(rig.folder, options, systemClock);
    t.same(
      (await allFound(search)).map(({ request_id: id }) => id),
      ['0', '1', '2'],
    );
    t.ok(search.damaged >= 2);
  }
});

t.test('lines that cannot be written are counted, in the log too', async (t) => {
  const rig = await AuditRig.open(t);
  await writeFile(rig.folder, '');
  for (let i = 0; i < 3; i++) rig.log.record(ended());
  t.same(await administer(rig), {}, 'the action still succeeds');
  await rig.log.close();
  await rig.log.close();
  t.equal(rig.log.dropped, 4);
  t.ok(rig.log.failure);
  t.match(rig.logs, [/audit log cannot be written/]);
  await rm(rig.folder);
  const found = await rig.find({ operation: 'lines-dropped' });
  t.same(Object.fromEntries(found.map(({ kind, dropped }) => [kind, dropped])), { admin: 1, authenticated: 3 });
  t.equal(rig.log.failure, undefined);
});

t.test('the queue is bounded while the disk hangs', async (t) => {
  const clock = new ManualClock();
  const written: string[] = [];
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  const append = async (lines: Buffer): Promise<Appended> => {
    const place = written.push(lines.toString()) - 1;
    await released;
    t.ok(lines.toString() === written[place], 'later lines do not overwrite those of a write in progress');
    return { unwritten: 0, failure: undefined };
  };
  const limits = { budgetBytes: MiB, spareBytes: 0 };
  const queue = new LineQueue({
    kind: 'untrusted',
    writer: { append },
    clock,
    limits: () => limits,
    failed: () => t.fail(),
  });
  const line = `${'k'.repeat(1000)}\n`;
  queue.add(line);
  queue.add(line);
  await clock.advance(BATCH_WAIT_MS);
  t.same(written, [line.repeat(2)], 'a timer writes the lines together');
  for (let i = 0; i < 6000; i++) queue.add(line);
  release();
  await queue.flush();
  const lines = (written[1] ?? '').trimEnd().split('\n');
  t.ok((written[1] ?? '').length < QUEUE_BYTES_MAX + 2000);
  t.equal(queue.dropped, 6000 - (lines.length - 1));
  t.match(JSON.parse(lines.at(-1) ?? ''), { operation: 'lines-dropped', dropped: queue.dropped });
});

t.test('a search merges the kinds by time, and filters', async (t) => {
  const clock = new ManualClock();
  const rig = await AuditRig.open(t, clock);
  const session = { keyId: 'TEMPORARY', issuedSeconds: 0, role: { name: 'reader', session: 'x' }, policies: [] };
  const refused = { key: 'z/2', version: undefined, error: 'AccessDenied' };
  const requests = [
    { id: 'a' },
    { id: 'b', notes: {}, address: '::1', ...DENIED },
    { id: 'c', status: 404, error: 'NoSuchKey', key: 'c' },
    { id: 'd', notes: { identity: { ...ALICE, session }, operation: 'CopyObject', source: 'old/x/y' } },
    {
      id: 'e',
      key: '',
      notes: { identity: ALICE, deletions: [{ ...refused, key: 'z/1', error: undefined }, refused] },
    },
    { id: 'f', complete: false },
  ];
  for (const request of requests) {
    rig.log.record(ended(request));
    await clock.advance(5);
    if (request.id === 'c') await administer(rig);
    await clock.advance(5);
  }
  const startMs = 1_700_000_000_000;
  const cases: [SearchOptions, string][] = [
    [{}, 'abc*def'],
    [{ sinceMs: startMs + 10, untilMs: startMs + 30 }, 'bc*'],
    [{ user: 'alice' }, 'acdef'],
    [{ user: 'root' }, '*'],
    [{ accessKey: 'TEMPORARY' }, 'd'],
    [{ accessKey: 'ALICEKEY', failed: true }, 'cef'],
    [{ bucket: 'old' }, '*d'],
    [{ bucket: 'old', prefix: 'a/' }, ''],
    [{ prefix: 'x/' }, 'd'],
    [{ bucket: 'photos', prefix: 'z/1' }, 'e'],
    [{ operation: 'copyobject' }, 'd'],
    [{ address: (address) => address === '::1' }, 'b'],
    [{ requestId: 'C' }, 'c'],
    [{ denied: true }, 'be'],
    [{ admin: true }, '*'],
    [{ last: 4 }, '*def'],
    [{ last: 3, failed: true, untilMs: startMs + 50 }, 'bce'],
    [{ last: 0 }, ''],
    [{ last: 99 }, 'abc*def'],
  ];
  for (const [options, expected] of cases) {
    t.equal(
      (await rig.find(options)).map(({ kind, request_id: id }) => (kind === 'admin' ? '*' : id)).join(''),
      expected,
      JSON.stringify(options),
    );
  }
});

t.test('a search follows the log across rotations', async (t) => {
  const rig = await AuditRig.open(t);
  let added = 0;
  const add = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i++) {
      rig.log.record(ended({ id: String(added), key: 'k'.repeat(1000), ...DENIED }));
      added++;
    }
    await rig.log.close();
  };
  await add(5);
  const ids: unknown[] = [];
  for await (const batch of new AuditSearch(
    rig.folder,
    { last: 2, follow: true },
    { sleep: () => add(150) },
  ).batches()) {
    ids.push(...batch.map(({ request_id: id }) => id));
    if (ids.length > 600) break;
  }
  t.equal(ids.join(), Array.from(ids, (_, i) => i + 3).join());
  t.ok((await readAll(rig.folder)).size >= 3);
});
