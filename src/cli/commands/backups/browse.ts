/** `ostraka backup ls` and `ostraka backup find`: show the files in a backup. */
import { splitBackupPath } from '../../../admin/backups/fields.js';
import { plural } from '../../../base/plural.js';
import type { BackupReader } from '../../../copies/backup/restore/browse/backup-reader.js';
import { type FileReport, reportPointEntry } from '../../../copies/backup/restore/browse/file-report.js';
import type { BackupVersionReport } from '../../../copies/backup/restore/browse/find.js';
import type { IncompleteReport } from '../../../copies/backup/common/results.js';
import { command } from '../../shared/command.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Output } from '../../shared/output.js';
import { onlyOne } from '../../shared/parameters.js';
import { IGNORE_CASE, PATTERN_ABOUT, PATTERN_HELP } from '../../shared/search.js';
import { formatSize, formatTime } from '../../shared/values.js';
import { pointChoice, withReader } from './direct.js';
import { POINT_CHOICE } from './restore.js';
import { findBackupSource, FROM_BACKUP, sourceArguments } from './source.js';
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

export const ls = command('ls', 'list the files of a point in time, also without any pool', {
  takes: {
    ...sourceArguments('a PATH from the top of what was copied'),
    ...FROM_BACKUP,
    ...POINT_CHOICE,
    '-r, --recursive': 'also list what the directories contain',
  },
  help: 'It chooses the point as "backup restore" does. "ostraka backup list" shows the\npoints.',
  examples: ['photos usb 2024', '--from /mnt/usb/nas', '--from s3://backups/nas --at yesterday -r 2024'],
}).action(async (session, given) => {
  const { output } = session;
  const source = await findBackupSource(session, given, 1);
  const path = splitBackupPath(source.operand ?? '/');
  const { PointListing } = await import('../../../copies/backup/restore/browse/listing.js');
  await withReader(session, source, given, async (reader) => {
    const point = await reader.open(pointChoice(source, given));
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
    ...sourceArguments(`the PATTERN, which is ${PATTERN_ABOUT}`),
    ...FROM_BACKUP,
    '--path <PATH>': { ...onlyOne('only this directory or file, from the top of what was copied'), inPool: true },
    ...IGNORE_CASE,
    ...POINT_CHOICE,
  },
  help: `
It searches all points unless --at or --point chooses one.
Each line is one version of a file, with the first and the last point that have
it. Versions differ in their size or their time of modification.

${PATTERN_HELP}`,
  examples: ['photos usb beach', "--from /mnt/usb/nas '*.jpg'", '--from /mnt/usb/nas --path 2024/taxes.ods'],
}).action(async (session, given) => {
  const { output } = session;
  const { ignoreCase = false } = given;
  const source = await findBackupSource(session, given, 1);
  const typed = source.operand;
  if (typed === undefined && given.path === undefined) session.usage('give a pattern, or a file with --path');
  if (typed === undefined && ignoreCase) session.usage('--ignore-case needs a pattern');
  const { PathPattern } = await import('../../../copies/backup/restore/browse/pattern.js');
  const { findVersions } = await import('../../../copies/backup/restore/browse/find.js');
  const pattern = typed === undefined ? undefined : PathPattern.forSearch(typed, ignoreCase);
  const path = given.path === undefined ? undefined : splitBackupPath(given.path);
  const count = await withReader(session, source, given, (reader) => {
    warnOfData(output, reader);
    const versions = findVersions(reader, {
      choice: pointChoice(source, given),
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
