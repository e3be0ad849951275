/** The operations that look at a path in the live tree and all snapshots at once, and the one that excludes it. */
import * as v from 'valibot';
import { about, count, flag, type Infer, integer, text, texts } from '../../base/data/schemas.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { nameFromStored, storedName, unescapeName } from '../../base/printable.js';
import { SUBCODES } from '../../base/subcodes.js';
import { respell } from '../../base/values/spellings.js';
import type { EntrySpace, FileVersion, FoundPath, SpaceSums } from '../../engine/namespace/api/path-history.js';
import type { PathTest } from '../../engine/namespace/api/path-history.js';
import type { OperationContext } from '../api/operation-context.js';
import { always, operation, type Parsed } from '../api/operation.js';
import { PagedTask } from '../api/paged-task.js';
import { FOUND_PATHS_MAX, SPACE_LIST_MAX } from '../limits.js';
import { fileTypeSchema, restoreFields } from './reports.js';
import { steps, taskPageSchema } from './task-pages.js';
import { formatSnapshotPath } from '../api/paths.js';
import { typeName } from './tasks.js';

/** The names in a path whose history is asked for. No path of PATH_MAX has more. */
const HISTORY_PATH_DEPTH_MAX = 2048;

/** The request fields that name a path in the pool. */
export const pathFields = {
  path: about('The names from the root of the pool.', v.pipe(texts, v.maxLength(HISTORY_PATH_DEPTH_MAX))),
  escaped: restoreFields.escaped,
};

/** Returns the stored names of a path. A typed one gets the spelling with which the pool or a snapshot has it. */
export async function storedPath(
  { pool }: OperationContext,
  { path, escaped }: Parsed<typeof pathFields>,
): Promise<string[]> {
  if (escaped === true) return path.map(unescapeName);
  const spelled = await respell(path, async (names) => {
    const { snapshots, isPresent } = await pool.namespace.purges.holders(names.map(storedName));
    return isPresent || snapshots.length > 0;
  });
  return spelled.map(storedName);
}

/** Runs work on a path, and names the path in its error. In a cluster, another partition may have it. */
export async function onPath<T>(
  context: OperationContext,
  request: Parsed<typeof pathFields>,
  work: (path: string[]) => Promise<T>,
): Promise<T> {
  const path = await storedPath(context, request);
  return work(path).catch((thrown: unknown) => {
    const error = asOperatingError(thrown);
    if (!['ENOENT', 'ENOTDIR', 'EISDIR'].includes(error.code)) throw error;
    throw new OperatingError(error.code, error.message, {
      path: formatSnapshotPath(path),
      hint: error.hint ?? (error.code === 'ENOENT' ? "That is the path from the pool's root." : undefined),
      subcode: error.code === 'ENOENT' ? SUBCODES.notHere : undefined,
    });
  });
}

const examined = about('The names that were examined so far.', count);

const spaceFields = {
  files: about('The present files, without directories.', count),
  live_bytes: about('The data of the present files, before redundancy.', count),
  history_bytes: about('The sum of the next two.', count),
  snapshot_bytes: about('The data that only snapshots keep.', count),
  version_bytes: about('The older versions of S3 objects.', count),
};
const spaceSchema = v.object(spaceFields);
export type PathSpaceReport = Infer<typeof spaceSchema>;

const entrySpaceSchema = v.object({
  name: text,
  is_directory: flag,
  is_present: about('False if only history has the name.', flag),
  is_excluded: about('The directory is excluded from snapshots.', flag),
  ...spaceFields,
});
export type EntrySpaceReport = Infer<typeof entrySpaceSchema>;

const spaceTotalsSchema = v.object({
  path: text,
  total: about('The sum of the entries, the rest, and what has no path.', spaceSchema),
  rest: about('The entries beyond the limit.', v.object({ entries: count, ...spaceFields })),
  unnamed: about(
    'For the root: unfinished uploads, deleted files that are still open, and what deleted snapshots have yet to free.',
    v.nullable(spaceSchema),
  ),
});
export type PathSpaceTotals = Infer<typeof spaceTotalsSchema>;

const spaceStateSchema = v.object({ examined, result: about('Null until the end.', v.nullable(spaceTotalsSchema)) });

function spaceReport({ files, liveBytes, snapshotBytes, versionBytes }: SpaceSums): PathSpaceReport {
  return {
    files,
    live_bytes: liveBytes,
    history_bytes: snapshotBytes + versionBytes,
    snapshot_bytes: snapshotBytes,
    version_bytes: versionBytes,
  };
}

function entryReport(entry: EntrySpace): EntrySpaceReport {
  return {
    name: nameFromStored(entry.name),
    is_directory: entry.isDirectory,
    is_present: entry.isPresent,
    is_excluded: entry.isExcluded,
    ...spaceReport(entry),
  };
}

async function addAll<Item>(task: Pick<PagedTask<Item, unknown>, 'add' | 'pace'>, items: Item[]): Promise<void> {
  for (const item of items) {
    task.add(item);
    await task.pace();
  }
}

function spaceTask(
  context: OperationContext,
  request: Parsed<typeof pathFields> & { readonly limit: number },
): PagedTask<EntrySpaceReport, Infer<typeof spaceStateSchema>> {
  const start: Infer<typeof spaceStateSchema> = { examined: 0, result: null };
  return new PagedTask(context.clock, start, (task) =>
    onPath(context, request, async (path) => {
      const space = await context.pool.namespace.history.space(path, request.limit, (names) => {
        task.state = { examined: names, result: null };
        return task.pace();
      });
      await addAll(task, space.entries.map(entryReport));
      const { total, rest, unnamed } = space;
      const liveBytes = total.liveBytes + (unnamed?.liveBytes ?? 0);
      const snapshotBytes = total.snapshotBytes + (unnamed?.snapshotBytes ?? 0);
      const result = {
        path: formatSnapshotPath(path),
        total: spaceReport({ ...total, liveBytes, snapshotBytes }),
        rest: { entries: rest.entries, ...spaceReport(rest) },
        unnamed: unnamed === undefined ? null : spaceReport({ ...unnamed, files: 0, versionBytes: 0 }),
      };
      task.state = { ...task.state, result };
    }),
  );
}

const snapshotNameSchema = v.nullable(v.object({ name: text, created_at: count }));

const fileVersionSchema = v.object({
  type: fileTypeSchema,
  size: count,
  modified_at: v.number(),
  is_present: about('The file has this version now.', flag),
  is_damaged: about('Some of its data is known to be unreadable.', flag),
  snapshots: about('The number of snapshots that have it.', count),
  first: about('The oldest of them.', snapshotNameSchema),
  last: about('The newest of them.', snapshotNameSchema),
});
export type FileVersionReport = Infer<typeof fileVersionSchema>;

function nameAndTime(snapshot: FoundPath['snapshot']): Infer<typeof snapshotNameSchema> {
  return snapshot === undefined ? null : { name: snapshot.name, created_at: snapshot.created.seconds };
}

function versionReport({ type, size, mtime, isPresent, lacksData, snapshots }: FileVersion): FileVersionReport {
  return {
    type: typeName(type),
    size,
    modified_at: mtime.seconds,
    is_present: isPresent,
    is_damaged: lacksData,
    snapshots: snapshots.length,
    first: nameAndTime(snapshots[0]),
    last: nameAndTime(snapshots.at(-1)),
  };
}

const foundPathSchema = v.object({
  path: text,
  type: fileTypeSchema,
  is_present: about('False if the path has been deleted or renamed.', flag),
  last: about('The newest snapshot that has the path.', snapshotNameSchema),
});
export type FoundPathReport = Infer<typeof foundPathSchema>;

const findStateSchema = v.object({ examined, is_cut: about('More paths match than the limit allows.', flag) });

async function pathTest(typed: string, ignoresCase: boolean | undefined): Promise<PathTest> {
  const { PathPattern } = await import('../../copies/backup/restore/browse/pattern.js');
  const pattern = PathPattern.forSearch(typed, ignoresCase);
  const decoded = (stored: string): string => (/[^ -~]/.test(stored) ? nameFromStored(stored) : stored);
  if (pattern.isWord) return (name) => pattern.matchesName(decoded(name));
  return (_, path, isDirectory) => pattern.matches(`/${decoded(path.join('/'))}`, isDirectory);
}

function findTask(
  context: OperationContext,
  request: Parsed<typeof pathFields> & {
    readonly name: string;
    readonly limit: number;
    readonly ignoreCase?: boolean | undefined;
  },
): PagedTask<FoundPathReport, Infer<typeof findStateSchema>> {
  const start: Infer<typeof findStateSchema> = { examined: 0, is_cut: false };
  const { name, limit } = request;
  return new PagedTask(context.clock, start, (task) =>
    onPath(context, request, async (top) => {
      const matches = await pathTest(name, request.ignoreCase);
      const found = await context.pool.namespace.history.find(top, matches, limit + 1, (names) => {
        task.state = { ...task.state, examined: names };
        return task.pace();
      });
      task.state = { ...task.state, is_cut: found.length > limit };
      const reports = found.slice(0, limit).map(({ path, type, isPresent, snapshot }) => ({
        path: formatSnapshotPath(path),
        type: typeName(type),
        is_present: isPresent,
        last: nameAndTime(snapshot),
      }));
      await addAll(task, reports);
    }),
  );
}

const excludedSchema = v.object({
  path: text,
  obstacle: about('Why snapshots keep its contents all the same.', v.nullable(text)),
});
export type ExcludedReport = Infer<typeof excludedSchema>;

export const historyOperations = [
  operation({
    name: 'du',
    summary: 'List the entries of a directory with their live data and their history, the largest first',
    route: 'each',
    access: 'console',
    changes: false,
    request: { ...pathFields, limit: v.optional(integer(0, SPACE_LIST_MAX), SPACE_LIST_MAX) },
    answer: taskPageSchema(entrySpaceSchema, spaceStateSchema),
    steps,
    run: (context, request, { connection }) => context.tasks.begin(connection, 'list', spaceTask(context, request)),
  }),
  operation({
    name: 'snapshot-versions',
    summary: 'List the distinct versions that a file has in the snapshots and now, oldest first',
    route: 'each',
    access: 'console',
    changes: false,
    request: pathFields,
    answer: taskPageSchema(fileVersionSchema, v.null()),
    steps,
    run(context, request, { connection }) {
      const task = new PagedTask<FileVersionReport, null>(context.clock, null, async (own) => {
        const versions = await onPath(context, request, (path) => context.pool.namespace.history.versions(path));
        await addAll(own, versions.map(versionReport));
      });
      return context.tasks.begin(connection, 'list', task);
    },
  }),
  operation({
    name: 'snapshot-find',
    summary: 'Search the present files and all snapshots for a name',
    route: 'each',
    access: 'console',
    changes: false,
    request: {
      ...pathFields,
      name: about(
        'A part of a name, or a name or a path with the wildcards of .gitignore.',
        v.pipe(text, v.nonEmpty()),
      ),
      ignoreCase: about('A path matches in any case too, as a name always does.', v.optional(flag)),
      limit: v.optional(integer(1, FOUND_PATHS_MAX), FOUND_PATHS_MAX),
    },
    answer: taskPageSchema(foundPathSchema, findStateSchema),
    steps,
    audit: { fields: ['path', 'name'], when: always },
    run: (context, request, { connection }) => context.tasks.begin(connection, 'list', findTask(context, request)),
  }),
  operation({
    name: 'snapshot-exclude',
    summary: 'Exclude the contents of a directory from later snapshots, or include them again',
    route: 'each',
    access: 'console',
    changes: true,
    request: { ...pathFields, excluded: flag },
    answer: v.object({
      path: text,
      changed: about('False if the directory was already marked in this way.', flag),
    }),
    audit: { fields: ['path', 'excluded'] },
    run: (context, request) =>
      onPath(context, request, async (path) => {
        const changed = await context.pool.namespace.snapshots.exclusions.set(path, request.excluded);
        return { path: formatSnapshotPath(path), changed };
      }),
  }),
  operation({
    name: 'snapshot-exclusions',
    summary: 'List the directories that are excluded from snapshots',
    route: 'each',
    access: 'console',
    changes: false,
    request: {},
    answer: taskPageSchema(excludedSchema, v.null()),
    steps,
    run(context, _, { connection }) {
      const task = new PagedTask<ExcludedReport, null>(context.clock, null, async (own) => {
        const listed = await context.pool.namespace.snapshots.exclusions.list();
        const reports = listed.map(({ path, obstacle }) => ({
          path: formatSnapshotPath(path),
          obstacle: obstacle ?? null,
        }));
        await addAll(own, reports);
      });
      return context.tasks.begin(connection, 'list', task);
    },
  }),
];
