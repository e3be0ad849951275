/** The actions that keep a folder out of new snapshots, and remove a path from the existing ones. */
import { taskPages } from '../../admin/paging.js';
import type { EntrySpaceReport } from '../../admin/snapshots/history.js';
import type { PurgeOutcome } from '../../admin/snapshots/purge.js';
import { control, withTaskConnection } from '../api/client.js';
import { readHistory } from '../api/history.js';
import { exactPath, shownName, type BrowserPath } from '../ui/names.js';
import { confirm } from '../ui/dialog.js';
import { formatBytes, plural } from '../ui/format.js';
import { Menu } from '../ui/menu.js';
import { runWithToast } from '../ui/toast.js';

const shownPath = (path: BrowserPath): string => `/${path.map(shownName).join('/')}`;

function exclude(path: BrowserPath): void {
  confirm({
    title: `Exclude ${shownPath(path)} from snapshots?`,
    message: 'New snapshots show the folder as empty, so a file that is lost there cannot be restored from them.',
    confirmLabel: 'Exclude',
    run: () => control({ verb: 'snapshot-exclude', ...exactPath(path), excluded: true }),
    done: 'New snapshots leave the folder out.',
  });
}

function purgeText({ files, freed_bytes: bytes, is_present: isPresent }: PurgeOutcome, snapshots: number) {
  return [
    `This removes ${plural(files, 'file')} from ${plural(snapshots, 'snapshot')} for good, and frees ${formatBytes(bytes)}.`,
    ...(isPresent ? ['The present files stay, and so do their older versions in a bucket.'] : []),
    'The backups keep their copies.',
  ].join(' ');
}

async function purge(path: BrowserPath): Promise<void> {
  const { items, state } = await readHistory({ verb: 'snapshot-purge-summary', ...exactPath(path) });
  const run = () =>
    withTaskConnection(async (request) => {
      // The daemon completes a purge that it has recorded.
      for await (const page of taskPages({ request }, { verb: 'snapshot-purge', ...exactPath(path) })) {
        if (page.state.is_recorded) return;
      }
    });
  confirm({
    title: `Purge ${shownPath(path)} from all snapshots?`,
    message: state.outcome && purgeText(state.outcome, items.filter(({ kept }) => kept === null).length),
    confirmLabel: 'Purge',
    typed: 'purge',
    run,
    done: 'The purge has begun.',
  });
}

export function HistoryActions({ folder, entry }: { readonly folder: BrowserPath; readonly entry: EntrySpaceReport }) {
  const path = [...folder, entry.name];
  const include = () => control({ verb: 'snapshot-exclude', ...exactPath(path), excluded: false });
  const canExclude = entry.is_directory && entry.is_present && !entry.is_excluded;
  return (
    <Menu
      label={`Actions for ${shownName(entry.name)}`}
      items={[
        canExclude && { label: 'Exclude from snapshots', icon: 'close', onSelect: () => exclude(path) },
        entry.is_excluded && {
          label: 'Include in snapshots',
          icon: 'check',
          onSelect: () => void runWithToast(include, 'New snapshots keep the folder.'),
        },
        entry.snapshot_bytes > 0 && {
          label: 'Purge from snapshots',
          icon: 'trash',
          danger: true,
          onSelect: () => void runWithToast(() => purge(path)),
        },
      ]}
    />
  );
}
