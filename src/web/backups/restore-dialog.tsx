/** Asks where a point in time, or a part of it, is to be restored, and starts that. */
import { useState } from 'preact/hooks';
import type { PointReport } from '../../copies/backup/results.js';
import { shownName } from '../files/names.js';
import { FormDialog } from '../ui/dialog.js';
import { TextField } from '../ui/field.js';
import { formatTime } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import { start } from './transfers.js';

export function RestoreDialog({
  name,
  point,
  paths,
  onClose,
}: {
  readonly name: string;
  readonly point: PointReport;
  /** Without them, the operator types a path. */
  readonly paths?: readonly string[];
  readonly onClose: () => void;
}) {
  const [path, setPath] = useState('/');
  const [into, setInto] = useState(`/restored-${name}-${point.point}`);
  const restore = () => {
    void start(`Restore from "${name}" into ${into}`, {
      verb: 'backup-restore',
      name,
      point: point.point,
      path,
      paths: paths && [...paths],
      into,
      accounts: false,
    });
    window.scrollTo(0, 0);
  };
  return (
    <FormDialog
      title={`Restore the state of ${formatTime(point.at)}`}
      submitLabel="Restore"
      onSubmit={restore}
      onClose={onClose}
    >
      {point.damaged === true && (
        <Notice tone="warning">This point is damaged, so some of its files may not come back.</Notice>
      )}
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
        hint="A new or empty folder of the pool. Nothing is replaced."
        required
        mono
        value={into}
        onChange={setInto}
      />
    </FormDialog>
  );
}
