/** Asks where a point in time, or a part of it, is to be restored, and starts that. */
import { useState } from 'preact/hooks';
import type { PointReport } from '../../copies/backup/common/results.js';
import { shownName } from '../ui/names.js';
import { findVacantName, isPathVacant } from '../files/vacant-name.js';
import { startTask } from '../tasks/requests.js';
import { FormDialog } from '../ui/dialog.js';
import { Checkbox, Select, TextField } from '../ui/field.js';
import { formatLocalTime } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import { ONCE, useLoad } from '../ui/load.js';
import { usePoolPath, usePoolStatus } from '../ui/pool-status.js';
import { KEPT_TEXT, OVERWRITE_OPTIONS } from '../ui/undo.js';

const DOUBTS: Readonly<Record<NonNullable<PointReport['doubt']>, string>> = {
  empty: 'This point is empty. Another point may have the files.',
  damaged: 'This point is damaged, so some of its files may not come back.',
  unconfirmed: 'Most files had vanished or changed before this point. An earlier point may have them.',
  smaller: 'This point is far smaller than an earlier one, which may have the files that you miss.',
};

const RULES = [{ value: '', label: 'Refuse the restore' }, ...OVERWRITE_OPTIONS] as const;

function originalPlace({ paths = [] }: PointReport): string {
  return paths.length === 1 ? paths.join() : '/';
}

/** A pool that replaces another gets its files back in their places. Anything else goes into a new folder. */
async function proposePlace(name: string, point: PointReport, replacesPool: boolean): Promise<string> {
  const original = originalPlace(point);
  if (replacesPool && (await isPathVacant(original.split('/').filter(Boolean)))) return original;
  return `/${await findVacantName([], (suffix) => `restored-${name}-${point.point}${suffix}`)}`;
}

/** Says, before the restore of another pool's point, when its buckets and settings will not come back. */
function ReplacementNotice({ isEmpty }: { readonly isEmpty: boolean }) {
  const advice = isEmpty
    ? 'If this pool replaces the other, restore everything first. "Browse" downloads an urgent file meanwhile.'
    : 'To get them, delete the files of this pool first, and then restore this very point.';
  return (
    <Notice tone="warning">
      The other pool's buckets, quotas, schedules and alerts come back only if everything is restored to its place in an
      empty pool. {advice}
    </Notice>
  );
}

export function RestoreBackupDialog({
  name,
  point,
  paths,
  onClose,
}: {
  readonly name: string;
  readonly point: PointReport;
  /** The paths to restore. Without them, the operator types a path. */
  readonly paths?: readonly string[];
  readonly onClose: () => void;
}) {
  const [path, setPath] = useState('/');
  const poolPath = usePoolPath();
  const ownPool = usePoolStatus().data?.pool_id;
  const isForeign = point.pool !== ownPool;
  const isWhole = paths === undefined && path.trim() === '/';
  const replacesPool = isForeign && isWhole;
  const isEmpty = useLoad(() => isPathVacant(originalPlace(point).split('/').filter(Boolean)), []).data;
  const [accounts, setAccounts] = useState(false);
  const proposed = useLoad(() => proposePlace(name, point, replacesPool), [replacesPool], ONCE);
  const [typed, setTyped] = useState<string | undefined>(undefined);
  const into = typed ?? proposed.data ?? '';
  const [rule, setRule] = useState<(typeof RULES)[number]['value']>('');
  const isComplete = isWhole && isEmpty === true && poolPath(into) === originalPlace(point);
  const isPartial = isForeign && typeof point.pool === 'string' && isEmpty !== undefined && into !== '' && !isComplete;
  const restore = () =>
    startTask(`Restore from "${name}" into ${poolPath(into)}`, {
      verb: 'backup-restore',
      name,
      point: point.point,
      path: poolPath(path),
      paths: paths && [...paths],
      into: poolPath(into),
      accounts: (isPartial && isWhole && accounts) || undefined,
      overwrite: rule === '' ? undefined : rule,
    });
  return (
    <FormDialog
      title={`Restore the state of ${formatLocalTime(point.at)}`}
      submitLabel="Restore"
      disabled={into === ''}
      onSubmit={restore}
      onClose={onClose}
    >
      {point.doubt !== undefined && <Notice tone="warning">{DOUBTS[point.doubt]}</Notice>}
      {paths !== undefined && <p class="break">{paths.map(shownName).join(', ')}</p>}
      {paths === undefined && (
        <TextField
          label="Folder or file to restore"
          name="path"
          option="--path"
          hint="Begin at the top of what was copied, as in /photos/summer. A slash stands for everything."
          required
          mono
          value={path}
          onChange={setPath}
        />
      )}
      <TextField
        label="Restore into"
        name="into"
        option="--into"
        hint="A new folder of the pool, or a slash if the pool is empty. A file can also go into a folder that exists."
        required
        mono
        disabled={typed === undefined && proposed.data === undefined && proposed.error === undefined}
        value={into}
        onChange={setTyped}
      />
      <Select label="Files that exist" option="--overwrite" options={RULES} value={rule} onChange={setRule} />
      <p class="muted">{rule === '' || rule === 'never' ? 'Nothing is replaced.' : KEPT_TEXT}</p>
      {isPartial && <ReplacementNotice isEmpty={isEmpty} />}
      {isPartial && isWhole && (
        <Checkbox
          label="Also restore its users, keys and policies"
          option="--accounts"
          value={accounts}
          onChange={setAccounts}
        />
      )}
    </FormDialog>
  );
}
