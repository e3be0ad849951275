/** `ostraka backup ls` and `ostraka backup find`: show the files in a backup, without a pool. */
import { splitBackupPath } from '../../../admin/backups/fields.js';
import { plural } from '../../../base/plural.js';
import type { BackupReader } from '../../../copies/backup/restore/browse/backup-reader.js';
import { type FileReport, reportPointEntry } from '../../../copies/backup/restore/browse/file-report.js';
import type { BackupVersionReport } from '../../../copies/backup/restore/browse/find.js';
import type { IncompleteReport } from '../../../copies/backup/common/results.js';
import { command } from '../../shared/command.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output } from '../../shared/output.js';
import { onlyOne, poolPath } from '../../shared/parameters.js';
import { formatSize, formatTime } from '../../shared/values.js';
import { FROM_ADDRESS, withReader } from './direct.js';
import { POINT_CHOICE } from './restore.js';
import { incompleteLines } from './transfers.js';

/** The rows that are aligned and printed together. */
const BATCH_ROWS = 1000;
/** A file may have any time, but a date has four digits for its year. */
const DATE_SECONDS = { min: -6e10, max: 25e10 };

/** The last column is the path, which is never wrapped. */
interface Layout<Item> {
  readonly head: readonly string[];
  readonly rowOf: (item: Item) => string[];
}

function fileCells({ type, size, modified_at: modified, path, target }: FileReport): string[] {
  const isDate = modified > DATE_SECONDS.min && modified < DATE_SECONDS.max;
  const name = type === 'directory' ? `${path}/` : path;
  return [
    formatSize(type === 'file' ? size : null),
    isDate ? formatTime(modified) : `@${modified}`,
    target === undefined ? name : `${name} -> ${target}`,
  ];
}

const FILES: Layout<FileReport> = {
  head: ['MODE', 'OWNER', 'SIZE', 'MODIFIED', 'PATH'],
  rowOf: (file) => [file.mode, `${file.uid}:${file.gid}`, ...fileCells(file)],
};

const VERSIONS: Layout<BackupVersionReport> = {
  head: ['FIRST', 'LAST', 'SIZE', 'MODIFIED', 'PATH'],
  rowOf: (version) => [version.first_point, version.last_point, ...fileCells(version)],
};

/** Prints a list of any length, and returns that. */
async function printAll<Item>(
  output: Output,
  items: AsyncIterable<Item>,
  { head, rowOf }: Layout<Item>,
): Promise<number> {
  let widths = head.slice(0, -1).map(({ length }) => length);
  let batch: Item[] = [];
  let printed = 0;
  const pad = (cell: string, at: number): string =>
    head[at] === 'SIZE' ? cell.padStart(widths[at] ?? 0) : cell.padEnd(widths[at] ?? 0);
  const flush = (isLast: boolean): void => {
    output.jsonItems(batch, printed, isLast);
    const rows = output.wantsJson ? [] : batch.map(rowOf);
    if (printed === 0 && rows.length > 0) rows.unshift([...head]);
    widths = widths.map((width, at) => Math.max(width, ...rows.map((row) => row[at]?.length ?? 0)));
    output.lines(rows.map((row) => row.map(pad).join('  ')));
    printed += batch.length;
    batch = [];
  };
  for await (const item of items) {
    batch.push(item);
    if (batch.length < BATCH_ROWS) continue;
    flush(false);
    await output.drained();
    if (output.readerGone) break;
  }
  flush(true);
  return printed;
}

function reportGap(output: Output, point: string, gap: IncompleteReport): void {
  output.warning(`the list is incomplete, because ${plural(gap.count, 'item')} of point ${point} could not be read:`);
  for (const line of incompleteLines(gap)) output.note(line);
  process.exitCode = exitCodes.incomplete.code;
}

function warnOfData(output: Output, { kind }: BackupReader): void {
  if (!kind.listsNamesAlone) {
    output.note('Another pool sends the data with the names, so a large directory takes long.');
  }
}

export const ls = command('ls', 'list the files of a point in time, without any pool', {
  takes: {
    '[PATH]': poolPath('a directory or a file, from the top of what was copied'),
    ...FROM_ADDRESS,
    ...POINT_CHOICE,
    '-r, --recursive': 'also list what the directories contain',
  },
  help: 'It chooses the point as "backup restore" does. "ostraka backup list" shows the\npoints.',
  examples: ['--from /mnt/usb/nas', '--from s3://backups/nas --at yesterday -r 2024'],
}).action(async (session, given) => {
  const { output } = session;
  const path = splitBackupPath(given.path ?? '/');
  const { PointListing } = await import('../../../copies/backup/restore/browse/listing.js');
  await withReader(session, given, async (reader) => {
    const point = await reader.open(given);
    const listing = await PointListing.open(point, path);
    if (!listing.isFile) warnOfData(output, reader);
    async function* files(): AsyncGenerator<FileReport, void, undefined> {
      const depth = given.recursive === true ? Infinity : 1;
      for await (const entry of listing.entries({ depth })) yield reportPointEntry(entry);
    }
    output.line(`Point ${point.report.point} has the state of ${formatTime(point.report.at)}.`);
    const count = await printAll(output, files(), FILES);
    output.warnings(point.notes);
    const { incomplete } = listing;
    if (incomplete !== undefined) reportGap(output, point.report.point, incomplete);
    else if (count === 0) output.line('The directory is empty.');
  });
});

export const find = command('find', 'search the points in time for files, and show their versions', {
  takes: {
    '[PATTERN]': poolPath('a name or a path, with the wildcards of .gitignore'),
    ...FROM_ADDRESS,
    '--path <PATH>': { ...onlyOne('only this directory or file, from the top of what was copied'), inPool: true },
    '-i, --ignore-case': 'let the pattern match capital and small letters alike',
    ...POINT_CHOICE,
  },
  help: `
It needs no pool, and searches all points unless --at or --point chooses one.
Each line is one version of a file, with the first and the last point that have
it. Versions differ in their size or their time of modification.

A pattern without a slash matches a name at any depth. A directory that matches
is listed with its contents. If nothing matches, the exit code is 3.`,
  examples: ["--from /mnt/usb/nas -i '*.jpg'", '--from /mnt/usb/nas --path 2024/taxes.ods'],
}).action(async (session, given) => {
  const { output } = session;
  const { pattern: typed, ignoreCase = false } = given;
  if (typed === undefined && given.path === undefined) session.usage('give a pattern, or a file with --path');
  if (typed === undefined && ignoreCase) session.usage('--ignore-case needs a pattern');
  const { PathPattern } = await import('../../../copies/backup/restore/browse/pattern.js');
  const { findVersions } = await import('../../../copies/backup/restore/browse/find.js');
  const pattern = typed === undefined ? undefined : new PathPattern(typed, ignoreCase);
  const path = given.path === undefined ? undefined : splitBackupPath(given.path);
  const count = await withReader(session, given, (reader) => {
    warnOfData(output, reader);
    const versions = findVersions(reader, {
      choice: given,
      path,
      pattern,
      onProgress: (done, all) =>
        output.progress('searching', { fraction: done / all, details: [`${done} of ${plural(all, 'point')}`] }),
      onWarning: (sentence) => output.warning(sentence),
      onGap: (point, gap) => reportGap(output, point, gap),
    });
    return printAll(output, versions, VERSIONS);
  });
  if (count > 0 || process.exitCode === exitCodes.incomplete.code) return;
  output.line('No file matches.');
  if (path !== undefined || pattern?.isAnchored === true) {
    output.note("A path begins at the top of the backup. A pattern such as '**/docs/a.txt' matches at any depth.");
  }
  process.exitCode = exitCodes.missing.code;
});
