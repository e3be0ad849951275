/** Lists, compares and deletes snapshots. Each of these can take long, and so is a paged task. */
import { OperatingError, orElse } from '../../base/errors.js';
import { unescapeName, storedName } from '../../base/printable.js';
import { formatMoment } from '../../base/values/moment.js';
import { S_IFDIR, S_IFLNK, S_IFREG } from '../../engine/namespace/api/modes.js';
import type { Difference, Snapshot } from '../../engine/namespace/api/snapshots.js';
import type { OperationContext } from '../api/operation-context.js';
import { PagedTask } from '../api/paged-task.js';
import { formatSnapshotPath } from '../api/paths.js';
import { spelledInBoth } from '../api/spelled-paths.js';
import { snapshotReport, type DeletionState, type DifferenceReport, type ListedSnapshot } from './reports.js';
import { ignoreReportedElsewhere } from '../../base/expected-errors.js';

/** How often a deletion measures its progress. */
const DELETION_POLL_MS = 200;

const TYPES: Readonly<Partial<Record<number, DifferenceReport['type']>>> = {
  [S_IFREG]: 'file',
  [S_IFDIR]: 'directory',
  [S_IFLNK]: 'symlink',
};

/** Returns the name of a file type, as the reports give it. */
export const typeName = (type: number): DifferenceReport['type'] => TYPES[type] ?? 'special';

/**
 * Returns the stored names of a path in a snapshot (`saved`), and in the present files.
 * @param escaped the names come from a listing, and are exact. Otherwise a person has typed them.
 */
export async function storedPaths(
  { pool }: OperationContext,
  snapshot: Snapshot,
  names: readonly string[],
  escaped = false,
): ReturnType<typeof spelledInBoth> {
  if (escaped) return { saved: names.map(unescapeName), present: names.map(unescapeName) };
  const { saved, present } = await spelledInBoth(pool, names, snapshot);
  return { saved: saved.map(storedName), present: present.map(storedName) };
}

function differenceReport({ change, type, path, from }: Difference): DifferenceReport {
  return {
    change,
    type: typeName(type),
    path: formatSnapshotPath(path),
    from: from === undefined ? null : formatSnapshotPath(from),
  };
}

/** Returns the snapshot with this name. @throws OperatingError ENOENT */
export function snapshotNamed({ pool }: OperationContext, name: string): Snapshot {
  const snapshot = pool.namespace.snapshots.get(name);
  if (snapshot !== undefined) return snapshot;
  throw new OperatingError('ENOENT', `there is no snapshot "${name}"`, {
    hint: '"ostraka snapshot list POOL" shows the snapshots.',
  });
}

/** Returns what a snapshot lacks on purpose. Damage must not hide the rest of a list, so it only hides a path. */
export async function listSnapshotGaps(
  { namespace }: OperationContext['pool'],
  snapshot: Snapshot,
): Promise<Pick<ListedSnapshot, 'excluded' | 'purges'>> {
  const excluded = await namespace.snapshots.exclusions.of(snapshot).catch(orElse([]));
  const purges = namespace.purges.of(snapshot).map(({ path, atSeconds, phase }) => ({
    path: path.length === 0 ? null : formatSnapshotPath(path),
    at: atSeconds,
    state: phase,
  }));
  return {
    ...(excluded.length > 0 && { excluded: excluded.map(formatSnapshotPath) }),
    ...(purges.length > 0 && { purges }),
  };
}

/** Returns the task that lists the snapshots. Its state is their number. */
export function listTask(
  { pool, clock, backups }: OperationContext,
  sizes: boolean,
): PagedTask<ListedSnapshot, number> {
  const store = pool.namespace.snapshots;
  const all = [...store.all()];
  return new PagedTask(clock, all.length, async (task) => {
    const bases = await backups.bases();
    for (const snapshot of all) {
      // Damage must not hide the names, which are needed to restore and delete.
      const freed = sizes ? await store.freedBytes(snapshot).catch(orElse(null)) : null;
      const gaps = await listSnapshotGaps(pool, snapshot);
      if (store.get(snapshot.name)?.id === snapshot.id) {
        task.add({ ...snapshotReport(snapshot, pool), ...gaps, base_of: bases.get(snapshot.id), freed_bytes: freed });
      }
      await task.pace();
    }
  });
}

export function diffTask(
  { pool, clock }: OperationContext,
  from: Snapshot,
  to: Snapshot | undefined,
): PagedTask<DifferenceReport, { excluded: string[] } | null> {
  return new PagedTask<DifferenceReport, { excluded: string[] } | null>(clock, null, async (task) => {
    const gaps = await Promise.all([from, to ?? from].map((snapshot) => listSnapshotGaps(pool, snapshot)));
    const excluded = new Set(gaps.flatMap((each) => each.excluded ?? []));
    if (excluded.size > 0) task.state = { excluded: [...excluded] };
    for await (const difference of pool.namespace.snapshots.diff(from, to)) {
      task.add(differenceReport(difference));
      await task.pace();
    }
  });
}

export function deleteTask(context: OperationContext, name: string): PagedTask<never, DeletionState> {
  const { pool, clock, log } = context;
  const store = pool.namespace.snapshots;
  const snapshot = snapshotNamed(context, name);
  const { held_until: heldUntil } = snapshotReport(snapshot, pool);
  if (heldUntil !== null) {
    throw new OperatingError('EPERM', `snapshot "${name}" is held until ${formatMoment(heldUntil * 1000)}`);
  }
  return new PagedTask<never, DeletionState>(
    clock,
    { deleted: false, done_bytes: 0, total_bytes: null },
    async (task) => {
      const bases = await context.backups.bases();
      // A damaged snapshot must be deletable too.
      const total = await store.freedBytes(snapshot).catch(orElse(null));
      await task.pace();
      if (snapshotNamed(context, name).id !== snapshot.id) {
        throw new OperatingError('ENOENT', `another command has deleted snapshot "${name}"`);
      }

      const before = store.savedBytes;
      await store.delete(name);
      log('info', 'a snapshot was deleted', { name });
      const released = store.released().then(() => true);
      released.catch(ignoreReportedElsewhere);
      for (;;) {
        const freedBytes = Math.max(0, before - store.savedBytes);
        task.state = { deleted: true, done_bytes: Math.min(freedBytes, total ?? Infinity), total_bytes: total };
        await task.pace();
        const isReleased = await Promise.race([released, clock.sleep(DELETION_POLL_MS)]);
        if (isReleased === true) break;
      }
      task.state = { ...task.state, base_of: bases.get(snapshot.id), done_bytes: total ?? task.state.done_bytes };
      await Promise.race([pool.namespace.space.reclaim(), task.cancelled]);
    },
  );
}
