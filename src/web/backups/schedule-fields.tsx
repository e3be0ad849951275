/** The fields that say when a backup runs, what it keeps and what it copies. Adding and editing share them. */
import type { BackupReport } from '../../copies/backup/common/backup-report.js';
import { fieldError } from '../api/client.js';
import { Select, TextField, type useForm } from '../ui/field.js';
import { formatDuration } from '../ui/format.js';

interface Choice {
  readonly value: string;
  readonly label: string;
}

const INTERVALS = [
  { value: '3600', label: 'Every hour' },
  { value: '86400', label: 'Every day' },
  { value: '604800', label: 'Every week' },
  { value: '', label: 'Only on request' },
];
const ABSENCES = [
  { value: '', label: 'Is always there' },
  { value: '1209600', label: 'May be away for 14 days' },
  { value: '3456000', label: 'May be away for 40 days' },
];
/** The values are those of a backup's report. */
const KEEPS = [
  { value: 'hourly=24,daily=30', label: '24 hours and 30 days' },
  { value: 'hourly=24,daily=30,monthly=12', label: '24 hours, 30 days, 12 months' },
  { value: 'last=10', label: 'The last 10 points' },
  { value: '', label: 'Every point' },
];
const NO_COUNTS = { last: 0, hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 };

export const NEW_SCHEDULE = { every: '86400', at: '', away: '', keep: 'hourly=24,daily=30,monthly=12', path: '/' };
type Schedule = typeof NEW_SCHEDULE;

export function toScheduleForm(backup: BackupReport): Schedule {
  return {
    every: String(backup.every_seconds ?? ''),
    at: backup.time_of_day ?? '',
    away: String(backup.away_seconds ?? ''),
    keep: backup.keep ?? '',
    path: backup.paths?.join(', ') ?? backup.path,
  };
}

export const hasTimeOfDay = ({ every }: Schedule): boolean => every !== '' && Number(every) % 86_400 === 0;

/** @throws ApiError */
export function timeOfDay(form: Schedule): string | undefined {
  const text = form.at.trim();
  if (text === '' || !hasTimeOfDay(form)) return undefined;
  if (!/^([01]?\d|2[0-3]):[0-5]\d$/.test(text)) throw fieldError('at', 'The time of day must have the form 03:30.');
  return text.padStart(5, '0');
}

/** Returns undefined if every point is kept. */
export function keepCounts({ keep }: Schedule): typeof NO_COUNTS | undefined {
  if (keep === '') return undefined;
  const counts = keep.split(',').map((count) => count.split('='));
  return { ...NO_COUNTS, ...Object.fromEntries(counts.map(([period = '', count]) => [period, Number(count)])) };
}

/** A setting that the command has made stays a choice. */
function including(choices: readonly Choice[], value: string | undefined, label: string): readonly Choice[] {
  return value === undefined || choices.some((choice) => choice.value === value)
    ? choices
    : [...choices, { value, label }];
}

interface ScheduleProps extends Pick<ReturnType<typeof useForm<Schedule>>, 'form' | 'field'> {
  readonly isDirectory: boolean;
  readonly backup?: BackupReport;
}

export function ScheduleFields({ form, field, isDirectory, backup }: ScheduleProps) {
  const old = backup && toScheduleForm(backup);
  const intervals = including(INTERVALS, old?.every, `Every ${formatDuration(Number(old?.every ?? 0))}`);
  const absences = including(ABSENCES, old?.away, `May be away for ${formatDuration(Number(old?.away ?? 0))}`);
  return (
    <>
      <div class="field-grid">
        <Select label="Runs" options={intervals} {...field('every')} />
        <Select label="Keeps" options={including(KEEPS, old?.keep, old?.keep ?? '')} {...field('keep')} />
        {hasTimeOfDay(form) && (
          <TextField
            label="Time of day"
            placeholder="03:30"
            hint="In the zone of the pool's machine."
            {...field('at')}
          />
        )}
        {isDirectory && <Select label="The disk" option="--away" options={absences} {...field('away')} />}
      </div>
      <TextField
        label="Folder to copy"
        required
        mono
        disabled={backup?.paths !== undefined}
        hint="A slash stands for the whole pool."
        {...field('path')}
      />
    </>
  );
}
