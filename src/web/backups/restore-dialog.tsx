/** Asks where a point in time, or a part of it, is to be restored, and starts that. */
import { useState } from 'preact/hooks';
import type { PointReport } from '../../copies/backup/common/results.js';
import { shownName } from '../files/names.js';
import { FormDialog } from '../ui/dialog.js';
import { Select, TextField } from '../ui/field.js';
import { formatLocalTime } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import { KEPT_TEXT, OVERWRITE_OPTIONS } from '../ui/undo.js';
import { start } from './transfers.js';

const DOUBTS: Readonly<Record<NonNullable<PointReport['doubt']>, string>> = {
  empty: 'This point is empty. Another point may have the files.',
  damaged: 'This point is damaged, so some of its files may not come back.',
  unconfirmed: 'Most files had vanished or changed before this point. An earlier point may have them.',
  smaller: 'This point is far smaller than an earlier one, which may have the files that you miss.',
};

const RULES = [{ value: '', label: 'Refuse the restore' }, ...OVERWRITE_OPTIONS] as const;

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
  const [into, setInto] = useState(`/restored-${name}-${point.point}`);
  const [rule, setRule] = useState<(typeof RULES)[number]['value']>('');
  const restore = () => {
    void start(`Restore from "${name}" into ${into}`, {
      verb: 'backup-restore',
      name,
      point: point.point,
      path,
      paths: paths && [...paths],
      into,
      overwrite: rule === '' ? undefined : rule,
    });
    window.scrollTo(0, 0);
  };
  return (
    <FormDialog
      title={`Restore the state of ${formatLocalTime(point.at)}`}
      submitLabel="Restore"
      onSubmit={restore}
      onClose={onClose}
    >
      {point.doubt !== undefined && <Notice tone="warning">{DOUBTS[point.doubt]}</Notice>}
      {paths !== undefined && <p class="break">{paths.map(shownName).join(', ')}</p>}
      {paths === undefined && (
        <TextField
          label="Folder or file to restore"
          hint="Begin at the top of what was copied, as in /photos/summer. A slash stands for everything."
          required
          mono
          value={path}
          onChange={setPath}
        />
      )}
      <TextField
        label="Restore into"
        hint="A new folder of the pool, or a slash if the pool is empty. A file can also go into a folder that exists."
        required
        mono
        value={into}
        onChange={setInto}
      />
      <Select label="Files that exist" options={RULES} value={rule} onChange={setRule} />
      <p class="muted">{rule === '' || rule === 'never' ? 'Nothing is replaced.' : KEPT_TEXT}</p>
    </FormDialog>
  );
}
