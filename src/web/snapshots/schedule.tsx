/** Shows and changes the snapshot schedule. `#/snapshots?schedule` opens the dialog. */
import type { Period, Schedule } from '../../pool/jobs/snapshot-schedule.js';
import { control } from '../api/client.js';
import { controlAll } from '../api/partitions.js';
import { Button } from '../ui/button.js';
import { FormDialog } from '../ui/dialog.js';
import { TextField, useForm } from '../ui/field.js';
import { sentence } from '../ui/format.js';
import { Notice } from '../ui/indicators.js';
import { useLoad } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { href, useRouteFlag } from '../ui/router.js';
import { Loaded } from '../ui/states.js';
import { toast } from '../ui/toast.js';

const LABELS: Readonly<Record<Period, string>> = {
  hourly: 'Hourly',
  daily: 'Daily',
  weekly: 'Weekly',
  monthly: 'Monthly',
  yearly: 'Yearly',
};
const PERIODS = Object.keys(LABELS) as Period[];
const SUGGESTED: Schedule = { hourly: 24, daily: 30, weekly: 0, monthly: 12, yearly: 0 };
/** A round of the schedule may fail at any time. */
const SCHEDULE_EVERY_MS = 10_000;

const eachPeriod = <Value,>(valueOf: (period: Period) => Value) =>
  Object.fromEntries(PERIODS.map((period) => [period, valueOf(period)])) as Record<Period, Value>;

function summaryOf(schedule: Schedule): string | undefined {
  const kept = PERIODS.filter((period) => schedule[period] > 0).map((period) => `${schedule[period]} ${period}`);
  return kept.length === 0 ? undefined : `The pool keeps ${new Intl.ListFormat('en-GB').format(kept)} snapshots.`;
}

function ScheduleDialog({ schedule, onClose }: { readonly schedule: Schedule; readonly onClose: () => void }) {
  const first = summaryOf(schedule) === undefined ? SUGGESTED : schedule;
  const { form, field } = useForm(eachPeriod((period) => String(first[period])));
  const counts = eachPeriod((period) => Number(form[period]));
  const save = async () => {
    await controlAll({ verb: 'snapshot-schedule', counts });
    toast('The snapshot schedule is saved.');
  };
  return (
    <FormDialog title="Schedule snapshots" submitLabel="Save" onSubmit={save} onClose={onClose}>
      <p>Choose how many snapshots of each kind the pool keeps. Only zeros turn the schedule off.</p>
      <div class="period-fields">
        {PERIODS.map((period) => (
          <TextField key={period} label={LABELS[period]} type="number" min={0} required {...field(period)} />
        ))}
      </div>
      {summaryOf(counts) !== undefined && PERIODS.some((period) => counts[period] < schedule[period]) && (
        <Notice tone="warning">
          The schedule deletes those of its snapshots that the lower numbers no longer keep.
        </Notice>
      )}
    </FormDialog>
  );
}

export function ScheduleCard() {
  const [isOpen, close] = useRouteFlag('schedule');
  const load = useLoad(() => control({ verb: 'snapshot-schedule' }), [isOpen], SCHEDULE_EVERY_MS);
  const change = (
    <Button icon="clock" label="Change the schedule" href={href(['snapshots'], { schedule: '' })}>
      Change
    </Button>
  );
  return (
    <Card title="Schedule" actions={change}>
      <Loaded load={load}>
        {({ schedule, failure }) => (
          <>
            <p>{summaryOf(schedule) ?? 'The pool takes no snapshots by itself.'}</p>
            {failure !== null && <Notice tone="danger">{sentence(`The schedule has failed: ${failure}`)}</Notice>}
            {isOpen && <ScheduleDialog schedule={schedule} onClose={close} />}
          </>
        )}
      </Loaded>
    </Card>
  );
}
