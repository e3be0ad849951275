/** Changes the schedule, the retention and the destination of a backup. */
import { useState } from 'preact/hooks';
import type { ControlRequest } from '../../admin/operations.js';
import type { BackupReport } from '../../copies/backup/common/backup-report.js';
import { control } from '../api/client.js';
import { FormDialog } from '../ui/dialog.js';
import { Checkbox, TextField, useForm } from '../ui/field.js';
import { plural, punctuated } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import { usePoolPath } from '../ui/pool-status.js';
import { toast } from '../ui/toast.js';
import { hasTimeOfDay, keepCounts, ScheduleFields, toScheduleForm, timeOfDay } from './schedule-fields.js';

export function EditBackupDialog({ backup, onClose }: { readonly backup: BackupReport; readonly onClose: () => void }) {
  const target = backup.cluster_target ?? backup.target;
  const { form, field, changes } = useForm({
    ...toScheduleForm(backup),
    address: target,
    id: '',
    secret: '',
    expireOthers: backup.expire_others === true,
  });
  const poolPath = usePoolPath();
  /** The form that would let points expire, and their number if the destination has told it. */
  const [expiry, setExpiry] = useState<{ readonly form: typeof form; readonly points: number | null }>();
  const isWarned = expiry?.form === form;
  const changedRequest = (): ControlRequest<'backup-set'> => ({
    verb: 'backup-set',
    name: backup.name,
    ...('every' in changes && { every: Number(form.every) || null }),
    ...(('at' in changes || ('every' in changes && !hasTimeOfDay(form))) && { at: timeOfDay(form) ?? null }),
    ...('away' in changes && { away: Number(form.away) || null }),
    ...('keep' in changes && { keep: keepCounts(form) ?? null }),
    expireOthers: changes.expireOthers,
    ...('path' in changes && { paths: [poolPath(form.path)] }),
    ...('address' in changes && { address: form.address.trim() }),
    ...(form.id !== '' && { credentials: { accessKeyId: form.id.trim(), secretAccessKey: form.secret } }),
    // A backup of one partition is not looked for in the others.
    ...(backup.cluster_target === undefined && { partitions: 'one' }),
  });
  const save = async () => {
    const request = changedRequest();
    if (!isWarned && ('keep' in changes || 'path' in changes || 'expireOthers' in changes)) {
      const { expiring_points: points = 0 } = await control({ ...request, dryRun: true });
      setExpiry(points === 0 ? undefined : { form, points });
      if (points !== 0) return false;
    }
    const { warnings } = await control(request);
    toast(['The backup is saved.', ...warnings.map(punctuated)].join(' '), warnings.length > 0 ? 'warning' : 'good');
    return true;
  };
  return (
    <FormDialog
      wide
      title={`Edit the backup "${backup.name}"`}
      submitLabel={isWarned ? 'Save, and let them expire' : 'Save'}
      danger={isWarned}
      disabled={Object.keys(changes).length === 0}
      onSubmit={save}
      onClose={onClose}
    >
      <ScheduleFields form={form} field={field} isDirectory={target.startsWith('/')} backup={backup} />
      {backup.expire_others !== undefined && (
        <Checkbox
          label="Also expire the points of other pools"
          option="--expire-others"
          hint="Choose this once a pool that this one has replaced is no longer needed."
          {...field('expireOthers')}
        />
      )}
      <TextField label="Address" required mono hint="Change it if the backup has moved." {...field('address')} />
      {target.startsWith('s3://') && (
        <div class="field-grid">
          <TextField label="New access key" mono required={form.secret !== ''} {...field('id')} />
          <TextField label="New secret key" type="password" required={form.id !== ''} {...field('secret')} />
        </div>
      )}
      {isWarned && (
        <Notice tone="warning">
          With this change, the next run deletes{' '}
          {expiry.points === null ? 'an unknown number of points' : plural(expiry.points, 'point')} in time for good.
          Nothing is changed yet.
        </Notice>
      )}
    </FormDialog>
  );
}
