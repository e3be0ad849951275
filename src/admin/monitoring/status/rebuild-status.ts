/** Adds the state of its automatic rebuild to the report of a disk, and words it. */
import type { Clock } from '../../../base/async/clock.js';
import type { Rebuild } from '../../../pool/jobs/dead-disks.js';
import type { CountedContents } from '../../../pool/jobs/disk-contents.js';
import type { Pool } from '../../../pool/pool.js';
import { formatTimeSpan } from '../api/copies-text.js';
import type { DiskReport } from '../api/status-report.js';
import type { DiskFacts } from '../health/verdict.js';

type Reported = DiskFacts & { readonly report: DiskReport };

export function withRebuild<T extends Reported>(
  disk: T,
  pool: Pool,
  counted: CountedContents | undefined,
  clock: Pick<Clock, 'now'>,
): T {
  const { report } = disk;
  const rebuild = report.role === 'data' ? pool.deadDisks.rebuildOf(report.number, counted) : undefined;
  if (rebuild === undefined) return disk;
  const { state, leftMs, reason = null } = rebuild;
  const dueAt = leftMs === undefined ? null : clock.now().seconds + Math.ceil(leftMs / 1000);
  return { ...disk, outlook: outlookOf(rebuild), report: { ...report, rebuild: { state, due_at: dueAt, reason } } };
}

function outlookOf({ state, leftMs = 0, reason }: Rebuild): string {
  if (reason !== undefined) return `Its shards cannot be rebuilt on the other disks, because ${reason}`;
  if (state === 'off') return 'Its shards are not rebuilt without a command, because the setting rebuild-after is off';
  if (state === 'rebuilding') return 'Its shards are being rebuilt on the other disks';
  if (state === 'rebuilt') {
    return 'Its shards have been rebuilt on the other disks. Reconnect it, replace it, or run "ostraka disk remove"';
  }
  const leftSeconds = leftMs < 60_000 ? Math.ceil(leftMs / 1000) : 60 * Math.ceil(leftMs / 60_000);
  return `Unless it returns within ${formatTimeSpan(leftSeconds)}, its shards are rebuilt on the other disks if they have the room`;
}
