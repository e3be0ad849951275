/** Searches points for files, and joins the successive points that have the same version of one. */
import { asOperatingError, refuse } from '../../../../base/errors.js';
import { MiB } from '../../../../base/limits.js';
import type { PoolPath } from '../../../../engine/namespace/api/path-store.js';
import type { PointChoice } from '../points/choose-point.js';
import type { IncompleteReport, PointReport } from '../../common/results.js';
import type { BackupReader, OpenPoint } from './backup-reader.js';
import { type FileReport, reportPointEntry } from './file-report.js';
import { PointListing } from './listing.js';
import type { PathPattern } from './pattern.js';

/** At this size the versions are handed out, so that a later point lists one again. That is after about 200,000. */
const HELD_BYTES_MAX = 96 * MiB;
/** About what a version takes apart from its path and its target. */
const VERSION_BYTES = 400;
/** A search ends even if the points expire faster than it reads them. */
const NEW_POINTS_MAX = 10;

/** One version of a file, with the first and the last of the successive points that have it. */
export interface BackupVersionReport extends FileReport {
  readonly first_point: string;
  readonly first_at: number;
  readonly last_point: string;
  readonly last_at: number;
}

/** What to search for and in which points, with the callbacks for the progress. */
export interface Search {
  /** Without `point` and `at`, all points are searched. */
  readonly choice: PointChoice;
  readonly path: PoolPath | undefined;
  readonly pattern: PathPattern | undefined;
  readonly onProgress: (donePoints: number, points: number) => void;
  readonly onWarning?: (sentence: string) => void;
  /** Gets what could not be searched. */
  readonly onGap: (point: string, gap: IncompleteReport) => void;
}

interface Version {
  file: FileReport;
  readonly nanoseconds: number;
  readonly first: PointReport;
  last: PointReport;
}

function isSame({ file, nanoseconds }: Version, other: Version): boolean {
  if (file.type !== other.file.type) return false;
  if (file.type === 'directory') return true;
  const hasSameTime = file.modified_at === other.file.modified_at && nanoseconds === other.nanoseconds;
  return hasSameTime && file.size === other.file.size && file.target === other.file.target;
}

class Versions {
  bytes = 0;
  readonly #byPath = new Map<string, Version[]>();

  /** @param previous the point before that of the version */
  add(version: Version, previous: string | undefined): void {
    const { file } = version;
    const known = this.#byPath.get(file.path);
    const newest = known?.at(-1);
    if (newest !== undefined && newest.last.point === previous && isSame(newest, version)) {
      newest.file = file;
      newest.last = version.last;
      return;
    }
    if (known === undefined) this.#byPath.set(file.path, [version]);
    else known.push(version);
    this.bytes += VERSION_BYTES + 2 * (file.path.length + (file.target?.length ?? 0));
  }

  *take(): Generator<BackupVersionReport, void, undefined> {
    for (const path of [...this.#byPath.keys()].sort()) {
      for (const { file, first, last } of this.#byPath.get(path) ?? []) {
        yield { ...file, first_point: first.point, first_at: first.at, last_point: last.point, last_at: last.at };
      }
    }
    this.#byPath.clear();
    this.bytes = 0;
  }
}

const wholeGap = (why: string): IncompleteReport => ({ count: 1, paths: [`/ (${why})`] });

const isOnePoint = ({ choice }: Search): boolean => choice.point !== undefined || choice.at !== undefined;

function choicesAmong(points: readonly PointReport[], { choice: { source = '' } }: Search): PointChoice[] {
  const ofSource = points.filter(({ pool }) => pool?.startsWith(source.toLowerCase()) ?? true);
  return ofSource.map(({ point }) => ({ point }));
}

async function choicesOf(reader: BackupReader, search: Search): Promise<PointChoice[]> {
  const { choice, onGap } = search;
  if (isOnePoint(search)) return [choice];
  const { readable, unreadable } = await reader.points();
  for (const point of unreadable) onGap(point, wholeGap('its record is missing or damaged'));
  const points = choicesAmong(readable, search);
  if (points.length + unreadable.length === 0) {
    const what = readable.length === 0 ? 'in time' : `of the pool ${choice.source}`;
    refuse('ENOENT', `the backup has no point ${what}`, '"ostraka backup list --from ADDRESS" shows the points.');
  }
  const copied = new Set(readable.map(({ paths }) => paths?.join()));
  if (copied.size > 1 && (search.path !== undefined || search.pattern?.isAnchored === true)) {
    search.onWarning?.(
      'the points hold different directories, so a file may have another path in some. Search for its name alone.',
    );
  }
  return points;
}

async function* matchesIn(
  point: OpenPoint,
  { path, pattern }: Search,
  gaps: IncompleteReport[],
): AsyncGenerator<Version, void, undefined> {
  const { report, lacking } = point;
  const listing = await PointListing.find(point, path ?? pattern?.start ?? []);
  if (listing === undefined) {
    if (lacking.length > 0) gaps.push({ count: lacking.length, paths: [...lacking] });
    return;
  }
  for await (const entry of listing.entries({ withTop: true })) {
    const file = reportPointEntry(entry);
    if (pattern?.matches(file.path, file.type === 'directory') === false) continue;
    yield { file, nanoseconds: entry.attributes.mtime.nanoseconds, first: report, last: report };
  }
  const { incomplete } = listing;
  if (incomplete !== undefined) gaps.push(incomplete);
}

/** Adds the points that are new to `choices`, if one of them has expired. Returns false if that still exists. */
async function replaceExpired(
  reader: BackupReader,
  search: Search,
  choices: PointChoice[],
  name: string,
): Promise<boolean> {
  // The connection may remember the earlier list, or have a broken stream.
  await reader.close();
  const { readable, unreadable } = await reader.points();
  if (unreadable.includes(name) || readable.some(({ point }) => point === name)) return false;
  const known = new Set(choices.map(({ point }) => point));
  const added = choicesAmong(readable, search).filter(({ point }) => !known.has(point));
  choices.push(...added);
  return true;
}

/** Yields the versions by their paths, and those of one path oldest first. */
export async function* findVersions(
  reader: BackupReader,
  search: Search,
): AsyncGenerator<BackupVersionReport, void, undefined> {
  const choices = await choicesOf(reader, search);
  const versions = new Versions();
  const replacesUntil = isOnePoint(search) ? 0 : choices.length + NEW_POINTS_MAX;
  for (const [done, choice] of choices.entries()) {
    search.onProgress(done, choices.length);
    let name = choice.point ?? '';
    const gaps: IncompleteReport[] = [];
    try {
      const point = await reader.open(choice);
      name = point.report.point;
      for await (const version of matchesIn(point, search, gaps)) {
        versions.add(version, choices[done - 1]?.point);
        if (versions.bytes > HELD_BYTES_MAX) yield* versions.take();
      }
    } catch (thrown) {
      // A point that is damaged, or has expired meanwhile, costs only itself (I16).
      const { code, message } = asOperatingError(thrown);
      if (isOnePoint(search) || (code !== 'EBADMSG' && code !== 'ENOENT')) throw thrown;
      gaps.push(wholeGap(message));
    }
    if (gaps.length === 0) continue;
    const hasExpired = done < replacesUntil && (await replaceExpired(reader, search, choices, name));
    if (hasExpired) continue;
    for (const gap of gaps) search.onGap(name, gap);
  }
  yield* versions.take();
}
