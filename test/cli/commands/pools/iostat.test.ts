/** `iostat`, `disk offline`, `disk online` and `destroy` as a user runs them, on one mounted pool. */
import { randomBytes } from 'node:crypto';
import { open, readdir, readFile, writeFile } from 'node:fs/promises';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { noTraffic } from '../../../../src/base/data/traffic.js';
import {
  trafficReport,
  type TrafficReport,
  type TrafficSample,
} from '../../../../src/admin/monitoring/api/traffic-report.js';
import { mainProgram, TestPool } from '../../../support/pool.js';
import { run, type RunResult } from '../../../support/run.js';

const MiB = 1024 ** 2;

function poolOf(json: string): TrafficReport {
  return must((JSON.parse(json) as { pools: TrafficReport[] }).pools[0], 'one pool');
}

t.test('rates come from the difference of two samples of one session', async (t) => {
  const sample = (session: string, seconds: number, operations: number): TrafficSample => ({
    session,
    elapsed_ms: seconds * 1000,
    front_end: { ...noTraffic(), read: { operations, bytes: operations * 100, ms: operations * 2 } },
    disks: [],
  });
  t.match(trafficReport('p', sample('a', 12, 50), sample('a', 10, 40)), {
    seconds: 2,
    since_start: false,
    front_end: {
      read: { operations_per_second: 5, bytes_per_second: 500, mean_latency_us: 2000 },
      write: { mean_latency_us: null },
    },
  });
  t.match(trafficReport('p', sample('b', 4, 8), sample('a', 10, 40)), {
    since_start: true,
    front_end: { read: { operations_per_second: 2 } },
  });
});

t.test('the commands', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  const { name } = pool;
  const verb = (...args: string[]): Promise<RunResult> => pool.ostraka(args, { mayFail: true });
  const content = randomBytes(16 * MiB);
  await pool.mount();
  await writeFile(pool.at('file'), content);
  const file = await open(pool.at('file'));
  await file.sync().finally(() => file.close());
  const written = poolOf((await verb('iostat', name, '--json')).stdout);
  t.match(written, {
    since_start: true,
    front_end: { write: { bytes: 16 * MiB }, sync: { operations: 1 } },
    disks: { length: 3 },
  });
  for (const { write, sync } of written.disks) {
    t.ok(
      write.bytes >= 8 * MiB && write.bytes < 14 * MiB && sync.operations > 0,
      `a disk of a 2+1 code wrote ${write.bytes} bytes`,
    );
  }

  t.match(await verb('disk', 'offline', name, must(pool.disks[0], 'a disk')), {
    code: 0,
    stdout: /^Disk 1 .* is offline/,
  });
  await pool.remount();
  t.ok((await readFile(pool.at('file'))).equals(content));
  const lines = (await verb('iostat', '100ms', '2', '--json')).stdout.trimEnd().split('\n').map(poolOf);
  t.match(lines, {
    length: 2,
    0: { front_end: { read: { bytes: 16 * MiB } } },
    1: { since_start: false, front_end: { read: { bytes: 0 } } },
  });
  const [first, ...others] = must(lines[0], 'a report').disks;
  t.match(first, { present: false, read: { operations: 0 }, write: { operations: 0 } });
  for (const { read } of others) {
    t.ok(read.bytes >= 8 * MiB && read.mean_latency_us !== null, `a disk read ${read.bytes} bytes`);
  }
  const table = (
    await run(process.execPath, [mainProgram, 'iostat', pool.mountpoint], { env: { ...pool.env, COLUMNS: '80' } })
  ).stdout;
  t.match(table, /^mount +\d/m);
  t.match(await verb('iostat', name, '0'), { code: 2, stderr: /not a valid interval/ });
  t.match(await verb('destroy', name, '--confirm', name), { code: 4, stderr: /mounted/ });

  await pool.unmount();
  t.match(JSON.parse((await verb('disk', 'online', name, '1', '--json')).stdout), { changed: true, healed: true });
  t.match(await verb('destroy', name), { code: 2, stderr: /disk 3: \d+ files[^]*nothing was removed/ });
  t.match(await verb('destroy', name, '--confirm', 'yes'), { code: 2, stderr: /nothing was removed/ });
  t.match(JSON.parse((await verb('destroy', name, '--confirm', name, '--json')).stdout), {
    pool: name,
    disks: { length: 3 },
  });
  for (const disk of pool.disks) t.same(await readdir(disk), []);
});
