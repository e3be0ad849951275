/** The pages in which the console searches the audit log. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import type { AuditFilter } from '../../../src/monitoring/audit/filter.js';
import { PAGE_LINES_MAX, PAGE_READS_MAX, READ_BYTES } from '../../../src/monitoring/audit/limits.js';
import { filePath, KINDS, lineText, type Kind } from '../../../src/monitoring/audit/line.js';
import { AuditSearch } from '../../../src/monitoring/audit/search.js';
import type { AuditPage } from '../../../src/monitoring/api/audit-page.js';
import { CONTROL_LINE_BYTES_MAX } from '../../../src/admin/limits.js';

const folder = await mkdtemp(join(tmpdir(), 'ostraka-audit-pages-'));
t.teardown(() => rm(folder, { recursive: true }));

/** Seven lines in a row have the same time. */
const line = (kind: Kind, n: number, user = 'ann', reason = ''): string =>
  lineText({ time: new Date(Math.floor(n / 7)).toISOString(), kind, result: 'ok', pid: n, user, reason });

async function pages(filter: AuditFilter): Promise<AuditPage[]> {
  const all = [await new AuditSearch(folder, filter, systemClock).page()];
  for (let next = all[0]?.next; next; next = all.at(-1)?.next) all.push(await new AuditSearch(folder, filter, systemClock).page(next));
  return all;
}

await t.test('an empty log has one empty page', async (t) => {
  t.same(await pages({}), [{ items: [], next: null, has_gaps: false }]);
});

await t.test('the pages have every line once, the newest first, across kinds, files and equal times', async (t) => {
  const numbers = Array.from({ length: 900 }, (_, n) => n);
  for (const [k, kind] of KINDS.entries())
    for (const file of [1, 2]) {
      const own = numbers.filter((n) => n % 3 === k && n < 450 === (file === 1));
      await writeFile(filePath(folder, kind, file), own.map((n) => line(kind, n, n === 1 ? 'bob' : 'ann')).join(''));
    }
  const found = await pages({});
  const times = found.flatMap(({ items }) => items.map(({ time }) => time));
  t.equal(found[0]?.items.length, PAGE_LINES_MAX);
  t.same(times, times.toSorted().reverse());
  t.same(
    found.flatMap(({ items }) => items.map(({ pid }) => Number(pid))).sort((a, b) => a - b),
    numbers,
  );
});

await t.test('a page reads and returns a bounded number of bytes', async (t) => {
  const long = line('authenticated', 1000, 'ann', 'x'.repeat(READ_BYTES / 4));
  await writeFile(filePath(folder, 'authenticated', 3), `torn\n${long.repeat(4 * PAGE_READS_MAX)}`);
  const found = await pages({ user: 'bob' });
  t.same(found[0]?.items, []);
  t.same(
    found.flatMap(({ items }) => items.map(({ pid }) => pid)),
    [1],
  );
  t.ok(found.some((page) => page.has_gaps));
  t.ok(JSON.stringify(await new AuditSearch(folder, {}, systemClock).page()).length < CONTROL_LINE_BYTES_MAX);
});
