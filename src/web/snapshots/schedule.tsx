/** Shows and changes the snapshot schedule. `#/snapshots?schedule` opens the dialog. */
import { useState } from 'preact/hooks';
import { amountText, budgetSentence } from '../../admin/monitoring/api/budget-text.js';
import type { SnapshotBudget } from '../../pool/jobs/snapshot-budget.js';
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

interface DialogProps {
  readonly schedule: Schedule;
  /** Undefined if it cannot be read. */
  readonly budget: SnapshotBudget | undefined;
  readonly onClose: () => void;
}

function ScheduleDialog({ schedule, budget, onClose }: DialogProps) {
  const first = summaryOf(schedule) === undefined ? SUGGESTED : schedule;
  const { form, field } = useForm(eachPeriod((period) => String(first[period])));
  const counts = eachPeriod((period) => Number(form[period]));
  const [shown] = useState({
    max_history: amountText(budget?.max_history ?? 'none'),
    min_free: amountText(budget?.min_free ?? 'none'),
  });
  const { form: amounts, field: amountField } = useForm(shown);
  const save = async () => {
    // Each partition of a cluster keeps its own budget unless the operator has changed a field.
    const isEdited = amounts.max_history !== shown.max_history || amounts.min_free !== shown.min_free;
    await controlAll({ verb: 'snapshot-schedule', counts, ...(isEdited && { budget: amounts }) });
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
      <TextField
        label="Most space for history"
        hint="A share of the pool such as 50%, a size such as 500G, or none. Above it, snapshots give way."
        required
        {...amountField('max_history')}
      />
      <TextField
        label="Space to keep free"
        hint="Below it, snapshots give way too. Held ones and the newest of each kind stay."
        required
        {...amountField('min_free')}
      />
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
        {({ schedule, budget, failure }) => (
          <>
            <p>{summaryOf(schedule) ?? 'The pool takes no snapshots by itself.'}</p>
            {summaryOf(schedule) !== undefined && budget !== undefined && <p>{budgetSentence(budget)}</p>}
            {failure !== null && <Notice tone="danger">{sentence(`The schedule has failed: ${failure}`)}</Notice>}
            {isOpen && <ScheduleDialog schedule={schedule} budget={budget} onClose={close} />}
          </>
        )}
      </Loaded>
    </Card>
  );
}
