/** Says what a snapshot lacks on purpose. */
import type { ListedSnapshot } from '../../admin/snapshots/reports.js';
import { formatLocalTime } from '../ui/format.js';
import { shownName } from '../ui/names.js';

const PURGED = { running: 'is being purged', done: 'was purged', incomplete: 'was purged in part' } as const;

/** Returns a sentence for each path that is excluded or purged from a snapshot, and an empty text if it is complete. */
export function gapsText(snapshot: ListedSnapshot | undefined): string {
  const { excluded = [], purges = [] } = snapshot ?? {};
  const sentences = excluded.map((path) => `The contents of ${shownName(path)} are excluded from this snapshot.`);
  for (const { path, at, state } of purges) {
    const subject = path === null ? 'An unknown path' : shownName(path);
    sentences.push(
      `${subject} ${PURGED[state]} from this snapshot${path === null ? '' : ` (${formatLocalTime(at)})`}.`,
    );
  }
  return sentences.join(' ');
}
