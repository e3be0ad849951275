/** Lists one directory of a point page by page, in the order of the names' bytes. */
import { Buffer } from 'node:buffer';
import { KiB } from '../../../../base/limits.js';
import type { PoolPath } from '../../../../engine/namespace/api/path-store.js';
import type { IncompleteReport } from '../../common/results.js';
import type { OpenPoint } from './backup-reader.js';
import { type FileReport, reportPointEntry } from './file-report.js';
import { PointListing } from './listing.js';

/** A browser renders this many rows at once. Together with the damaged names, the bytes fit in one answer. */
const PAGE_ENTRIES = 500;
const PAGE_BYTES = 256 * KiB;

interface DirectoryPage {
  readonly items: FileReport[];
  readonly next: string | null;
  readonly incomplete: IncompleteReport | undefined;
}

interface Named {
  readonly name: string;
  readonly report: FileReport;
}

/** The entry beyond a page shows that another page follows. */
const firstOf = (all: Named[]): Named[] => all.sort((a, b) => (a.name < b.name ? -1 : 1)).slice(0, PAGE_ENTRIES + 1);

export async function directoryPage(point: OpenPoint, path: PoolPath, cursor = ''): Promise<DirectoryPage> {
  const after = Buffer.from(cursor, 'hex').toString('latin1');
  const listing = await PointListing.open(point, path);
  let found: Named[] = [];
  for await (const entry of listing.entries({ depth: 1, after })) {
    const name = entry.path.slice(entry.path.lastIndexOf('/') + 1);
    if (name > after) found.push({ name, report: reportPointEntry(entry) });
    if (point.isSorted && found.length > PAGE_ENTRIES) break;
    if (found.length > 2 * PAGE_ENTRIES) found = firstOf(found);
  }

  const items: FileReport[] = [];
  let last = '';
  let bytes = 0;
  for (const { name, report } of firstOf(found)) {
    if (items.length === PAGE_ENTRIES || bytes > PAGE_BYTES) break;
    items.push(report);
    last = name;
    bytes += Buffer.byteLength(JSON.stringify(report));
  }
  // A request over HTTP cannot carry a name that is not UTF-8.
  const next = items.length < found.length ? Buffer.from(last, 'latin1').toString('hex') : null;
  return { items, next, incomplete: listing.incomplete };
}
