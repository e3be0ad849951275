/**
 * Runs the commands on real pools, and checks their JSON, what they send to a terminal, and that following their hints
 * works.
 */
import { mkdir, open, readdir, readFile, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { shellWordForMessage } from '../../../src/base/printable.js';
import { snakeCase } from '../../../src/base/values/snake-case.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { mainProgram, TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { randomFile } from '../../support/tree.js';

const MiB = 1024 ** 2;
const NAME = 'a\x1b[8m\nFORGED\x9b\u202e';
const UNSAFE = /^FORGED|(?![\r\n])\p{Cc}|\p{Bidi_Control}/mu;

/** Returns the fields that are not snake_case, and the numbers that are strings. */
function faultsOf(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([name, each]) => [
    ...(snakeCase(name) === name ? [] : [name]),
    ...(typeof each === 'string' && /^\d+$/.test(each) && !/id$|^serial$|^index-backup-keep$/.test(name)
      ? [`${name}: "${each}"`]
      : []),
    ...faultsOf(each),
  ]);
}

/**
 * Runs the command on a terminal of 80 columns, and returns what it showed, without the sequences that redraw a bar.
 */
async function onTerminal(pool: TestPool, args: readonly string[]): Promise<string> {
  const command = `stty cols 80; ${[process.execPath, mainProgram, ...args].map(shellWordForMessage).join(' ')}`;
  const { stdout } = await run('script', ['-qec', command, '/dev/null'], {
    env: { ...pool.env, SHELL: '/bin/bash' },
    mayFail: true,
  });
  // eslint-disable-next-line no-control-regex -- escape sequences are what it matches
  return stdout.replace(/\x1b(\[1G|[78])/g, '\n').replace(/\x1b\[[02]K|\r/g, '');
}

t.test('every command prints one JSON document', async (t) => {
  const pool = await TestPool.create(t, { disks: 5, raw: true });
  const { name, mountpoint } = pool;
  const first = pool.disks.slice(0, 4);
  const spare = must(pool.disks[4], 'a spare disk');
  const units = pool.scratch('units');
  const exported = join(pool.root, 'export');
  const json = async (args: readonly string[], wanted: unknown, code = 0): Promise<void> => {
    const result = await pool.ostraka([...args, '--json'], { mayFail: true });
    t.equal(result.code, code, `${args.join(' ')}: ${result.stderr}`);
    t.notMatch(result.stderr, /Recovering/);
    const document: unknown = JSON.parse(result.stdout);
    t.match(document, wanted, args.join(' '));
    t.same(faultsOf(document), []);
  };
  await json(['init', name, '--code', '2+1', '--disk', ...first], {
    pool: name,
    code: '2+1',
    voters: 3,
    disks: [{ number: 1 }],
  });
  await json(['mount', name, mountpoint], { mountpoint, read_only: false });
  await randomFile(pool.at('file'), MiB);
  await json(['sync', name], { durable: true });
  await json(['where', pool.at('file')], { size: MiB });
  await json(['quota', 'set', mountpoint, '--bytes', '1G'], { bytes_limit: 1024 * MiB });
  await json(['quota', 'show', mountpoint], [{ state: 'active' }]);
  await json(['quota', 'list'], [{ state: 'active' }]);
  await json(['quota', 'clear', mountpoint], { pool: name, path: mountpoint });
  await json(['lock', pool.at('file')], { locked: false, retention: null });
  await json(['settings', name, 'upload-memory=32M'], {
    'upload-memory': '32MiB',
    upload_memory_bytes: 32 * MiB,
    snapshot_keep: 7,
  });
  await json(['disk', 'add', name, spare], { disk: { number: 5 } });
  await json(['disk', 'drain', name, '5', '--watch'], { disk: { state: 'draining' } });
  await json(['disk', 'remove', name, '5'], { gone: true });
  await json(['disk', 'list', name], [{ number: 1 }]);
  for (const job of ['scrub', 'heal', 'rebalance']) {
    await json([job, name, '--watch'], {
      job: { state: 'done' },
      history: [{ started_at: Number }],
    });
  }
  await json(['check', name], { records: { damaged_blobs: 0 } });
  await json(['status', name], { health: 'good' });
  await json(['iostat', name], Object);
  await json(['audit', name], [{ operation: 'init' }]);
  await json(['disk', 'offline', name, '4'], { disk: { number: 4 } });
  await json(['disk', 'online', name, '4'], { disk: { number: 4 } });
  await json(['list'], [{ state: 'mounted' }]);
  await json(['index', 'backup', name], { rows: Number, disks: Array });
  await json(['index', 'export', name, exported], { path: exported, bytes: Number });
  t.match(await pool.ostraka(['index', 'export', name, '--json'], { mayFail: true }), { code: 2, stdout: /^$/ });
  await json(['restart', name], { seconds: Number, remounted: Boolean });
  await json(['systemd', 'fstab', name, mountpoint], { line: /ostraka/ });
  await json(['systemd', 'install', name, mountpoint, '--print'], { units: [{ text: /ExecStart/ }], written: [] });
  await json(['install-helper', '--dir', units], { written: [join(units, 'mount.ostraka')] });
  await json(['install-helper', '--dir', units, '--remove'], { removed: [join(units, 'mount.ostraka')] });
  await json(['unmount', name], { mountpoint, durable: true });
  await json(['index', 'import', name, exported], { plan: { rows: Number }, result: null }, 4);
  await json(['index', 'import', name, exported, '--yes'], { result: { lost_blob_count: 0, lost_files: [] } });
  await json(['recover', name, '--discard-unknown', '--yes'], { discarded: Boolean });
  await rm(join(pool.root, 'config'), { recursive: true });
  await json(['import', '--disk', ...first], { pool: name, missing: [] });
});

t.test('names on a terminal', async (t) => {
  const pool = await TestPool.create(t, { disks: 0, raw: true });
  const disks = [1, 2, 3].map((number) => join(pool.root, `${NAME}${'x'.repeat(70)}${number}`));
  for (const disk of disks) await mkdir(disk);
  const shown = async (...args: string[]): Promise<string> => {
    const text = await onTerminal(pool, args);
    t.notMatch(text, UNSAFE, args.slice(0, 1).join());
    return text;
  };
  t.match(await shown('init', pool.name, '--disk', ...disks), 'is ready');
  await pool.mount();
  await randomFile(pool.at(NAME), MiB);
  await mkdir(pool.at(`d${NAME}`));
  await shown('sync', pool.name);
  t.match(await shown('where', pool.at(NAME)), 'a\\x1b[8m\\nFORGED');
  await shown('quota', 'set', pool.at(`d${NAME}`), '--bytes', '1G');
  t.match(await shown('status', pool.name, '--json'), '\\u009b\\u202e');
  t.match(await shown('index', 'export', pool.name), /binary data is not written to a terminal/);
  for (const args of [
    ['status', '-v'],
    ['list'],
    ['disk', 'list', pool.name],
    ['settings', pool.name],
    ['quota', 'list'],
    ['iostat', pool.name],
  ]) {
    // Only a path within a sentence is too long to wrap.
    const wide = (await shown(...args)).split('\n').filter((line) => line.length > 80 && line.trim().includes(' '));
    t.same(wide, [], args.join(' '));
  }
  const [gone, ...others] = disks as [string, string, string];
  await rename(gone, `${gone}.gone`);
  const { problems } = (await pool.json(['status', pool.name])) as StatusReport;
  t.equal(problems.find(({ code }) => code === 'disk-offline')?.message.split(gone).length, 2, 'the path appears once');
  t.notMatch(await readFile(pool.at('.ostraka', 'health'), 'utf8'), UNSAFE);
  await pool.unmount();
  const log = await readFile(join(pool.root, 'state', `${pool.name}.log`), 'utf8');
  t.match(log, '\\u009b\\u202e');
  t.notMatch(log, UNSAFE);
  await rename(`${gone}.gone`, gone);
  for (const disk of others) {
    for (const file of await readdir(join(disk, 'segments'))) {
      await rm(join(disk, 'segments', file), { recursive: true });
    }
  }
  t.match(await shown('check', pool.name), '/a\\x1b[8m\\nFORGED');
});

t.test('the hints are true', async (t) => {
  const pool = await TestPool.create(t, { disks: 6, raw: true });
  const [d1, d2, d3, d4, d5, d6] = pool.disks as [string, string, string, string, string, string];
  const ostraka = async (...args: string[]): Promise<string> => {
    const { stdout, stderr } = await pool.ostraka(args, { mayFail: true });
    return stdout + stderr;
  };
  const disks = async (): Promise<StatusReport['disks']> =>
    ((await pool.json(['status', pool.name])) as StatusReport).disks;
  await ostraka('init', pool.name, '--code', '2+1', '--disk', d1, d2, d3, d4);
  await pool.mount();
  await randomFile(pool.at('file'), 40 * MiB);

  await ostraka('disk', 'replace', pool.name, d1, d5, '--watch');
  t.equal((await disks()).filter(({ voter, path }) => voter && path !== d1).length, 3, 'another disk has the vote');
  await ostraka('disk', 'remove', pool.name, d1);
  t.match(await ostraka('disk', 'add', pool.name, d1), /was disk 1 of this pool[^]*Empty the directory/);
  for (const file of await readdir(d1)) await rm(join(d1, file), { recursive: true });
  t.match(await ostraka('disk', 'add', pool.name, d1), /is now disk 6/);

  await rename(d2, `${d2}.gone`);
  t.match(await ostraka('disk', 'replace', pool.name, d2, d6, '--watch'), /The rebuild is complete/);
  t.notOk((await disks()).some(({ path }) => path === d2));
  await rename(d3, `${d3}.gone`);
  t.match(await ostraka('disk', 'remove', pool.name, d3, '--force'), `ostraka heal ${pool.name} --watch`);
  t.match(await ostraka('heal', pool.name, '--watch'), /are intact.*\n.*survives[^]*\nPool health: good/);

  const file = await open(pool.at('open'), 'w');
  t.teardown(() => file.close().catch(() => undefined));
  t.match(
    await ostraka('unmount', pool.name),
    /"ostraka unmount --lazy" gives them ten seconds, and then their open files fail/,
  );
  await ostraka('unmount', pool.name, '--lazy');
  await t.rejects(file.write('x').then(() => file.sync()));
});
