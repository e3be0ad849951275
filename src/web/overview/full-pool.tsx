/** The overview's entry for a pool that is full or soon will be: what takes the space, and the ways out. */
import { fillingText } from '../../admin/monitoring/api/filling-text.js';
import { SPACE_LOW_SHARE } from '../../admin/monitoring/api/space-text.js';
import type { StatusReport } from '../../admin/monitoring/api/status-report.js';
import { formatBytes } from '../ui/format.js';
import { Card, Facts } from '../ui/page.js';
import { href } from '../ui/router.js';

interface Props {
  readonly status: StatusReport;
}

const isFull = ({ problems }: StatusReport): boolean => problems.some(({ code }) => code === 'pool-full');

/** The loss of disks lowers the free space too, and has its own advice. */
function isNearlyFull(status: StatusReport): boolean {
  const lacksDisks = status.problems.some(({ code }) => code === 'too-few-disks' || code === 'disks-missing');
  return status.space_unknown !== true && !lacksDisks && status.free_bytes < SPACE_LOW_SHARE * status.usable_bytes;
}

function headingOf(status: StatusReport): { title: string; description: string } | undefined {
  const free = `${formatBytes(status.free_bytes)} of ${formatBytes(status.usable_bytes)} is free.`;
  if (isFull(status)) {
    return { title: 'The pool is full', description: 'Writes fail, but files can still be read and deleted.' };
  }
  if (status.filling !== undefined) {
    return { title: 'The pool is filling up', description: `${free} The pool ${fillingText(status.filling)}.` };
  }
  return isNearlyFull(status) ? { title: 'The pool is nearly full', description: free } : undefined;
}

function WaysOut({ status: { space } }: Props) {
  const hasHistory = (space?.history_bytes ?? 0) > 0;
  return (
    <ul class="ways-out" aria-label="Ways out">
      <li>
        <a href={href(['files'])}>Delete files</a>. A file frees its space only once no snapshot has it.
      </li>
      {hasHistory && (
        <li>
          <a href={href(['snapshots'])}>Delete old snapshots</a>, or let the schedule keep fewer.
        </li>
      )}
      <li>
        <a href={href(['space'])}>Remove one folder from all snapshots</a>, and keep it out of later ones.
      </li>
      <li>
        <a href={href(['disks'])}>Add a disk</a>, or replace one with a larger one.
      </li>
    </ul>
  );
}

export function FullPool({ status }: Props) {
  const heading = headingOf(status);
  if (heading === undefined) return null;
  const { space } = status;
  return (
    <Card {...heading} actions={<a href={href(['space'])}>See the space by folder</a>}>
      {space && (
        <Facts
          items={[
            ['Present files', formatBytes(space.live_bytes)],
            ['Snapshots and older versions', formatBytes(space.history_bytes)],
            ['The index and other data', formatBytes(space.other_bytes)],
          ]}
        />
      )}
      <WaysOut status={status} />
    </Card>
  );
}
