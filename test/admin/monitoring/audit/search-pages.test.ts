/** The pages in which the console searches the audit log. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { systemClock } from '../../../../src/base/async/clock.js';
import { placeKey, type ClusterAudit } from '../../../../src/admin/monitoring/api/whole-cluster.js';
import { READ_BYTES } from '../../../../src/admin/monitoring/audit/file-reader.js';
import type { AuditFilter } from '../../../../src/admin/monitoring/audit/filter.js';
import { PAGE_LINES_MAX } from '../../../../src/admin/monitoring/audit/limits.js';
import { filePath, KINDS, lineText, type AuditLineKind } from '../../../../src/admin/monitoring/audit/line.js';
import { mergePages } from '../../../../src/admin/monitoring/audit/merge-pages.js';
import { AuditSearch, PAGE_READS_MAX } from '../../../../src/admin/monitoring/audit/search.js';
import type { AuditPage } from '../../../../src/admin/monitoring/api/audit-page.js';
import { CONTROL_LINE_BYTES_MAX } from '../../../../src/admin/limits.js';

const folder = await mkdtemp(join(tmpdir(), 'ostraka-audit-pages-'));
t.teardown(() => rm(folder, { recursive: true }));

/** Seven lines in a row have the same time. */
const line = (kind: AuditLineKind, n: number, user = 'ann', reason = ''): string =>
  lineText({ time: new Date(Math.floor(n / 7)).toISOString(), kind, result: 'ok', pid: n, user, reason });

async function pages(filter: AuditFilter): Promise<AuditPage[]> {
  const all = [await new AuditSearch(folder, filter, systemClock).page()];
  for (let next = all[0]?.next; next; next = all.at(-1)?.next) {
    all.push(await new AuditSearch(folder, filter, systemClock).page(next));
  }
  return all;
}

await t.test('an empty log has one empty page', async (t) => {
  t.same(await pages({}), [{ items: [], next: null, has_gaps: false }]);
});

await t.test('the pages have every line once, the newest first, across kinds, files and equal times', async (t) => {
  const numbers = Array.from({ length: 900 }, (_, n) => n);
  for (const [k, kind] of KINDS.entries()) {
    for (const file of [1, 2]) {
      const own = numbers.filter((n) => n % 3 === k && n < 450 === (file === 1));
      await writeFile(filePath(folder, kind, file), own.map((n) => line(kind, n, n === 1 ? 'bob' : 'ann')).join(''));
    }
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

await t.test(
  'the merged pages of a cluster have every line once and in order, also if one log begins with an empty page',
  async (t) => {
    const places = [{ node: 'slow', partition: 0, at: folder }];
    const numbers = Array.from({ length: 700 }, (_, n) => n);
    for (const partition of [1, 2]) {
      const at = await mkdtemp(join(folder, 'other-'));
      places.push({ node: 'other', partition, at });
      const own = numbers.filter((n) => (n % 5 === 0) === (partition === 1));
      for (const [k, kind] of KINDS.entries()) {
        await writeFile(filePath(at, kind, 1), own.flatMap((n) => (n % 3 === k ? line(kind, n, 'eve') : [])).join(''));
      }
    }
    await writeFile(filePath(folder, 'authenticated', 2), line('authenticated', 700, 'eve'));
    const found: ClusterAudit['items'][number][] = [];
    for (let from: ClusterAudit['next'] | undefined; from !== null;) {
      const read: Parameters<typeof mergePages>[0][number][] = [];
      for (const place of places) {
        if (from === undefined || placeKey(place) in from) {
          read.push({
            ...place,
            ...(await new AuditSearch(place.at, { user: 'eve' }, systemClock).resumablePage(from?.[placeKey(place)])),
          });
        }
      }
      const page = mergePages(read);
      found.push(...page.items);
      from = page.next;
    }
    const times = found.map(({ time }) => time);
    t.same(times, times.toSorted().reverse());
    t.same(
      found.map(({ pid }) => Number(pid)).sort((a, b) => a - b),
      [...numbers, 700],
    );
  },
);
