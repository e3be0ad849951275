/** Shows and changes the snapshot schedule. `#/snapshots?schedule` opens the dialog. */
import { useState } from 'preact/hooks';
import { amountText, budgetSentence } from '../../admin/monitoring/api/budget-text.js';
import { plural } from '../../base/plural.js';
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

function ExpiryNotice({ counts }: { readonly counts: Partial<Schedule> }) {
  const load = useLoad(
    () => controlAll({ verb: 'snapshot-schedule', counts, dry_run: true }),
    [JSON.stringify(counts)],
  );
  return (
    <Loaded load={load}>
      {({ expired = [] }) =>
        expired.length > 0 && (
          <Notice tone="warning">Saving deletes {plural(expired.length, 'snapshot')} for good.</Notice>
        )
      }
    </Loaded>
  );
}

function ScheduleDialog({ schedule, budget, onClose }: DialogProps) {
  const [isNew] = useState(summaryOf(schedule) === undefined);
  const first = isNew ? SUGGESTED : schedule;
  const { form, field, changes } = useForm(eachPeriod((period) => String(first[period])));
  const changed = Object.entries(isNew ? form : changes);
  const counts: Partial<Schedule> = Object.fromEntries(changed.map(([period, count]) => [period, Number(count)]));
  const { field: amountField, changes: amounts } = useForm({
    max_history: amountText(budget?.max_history ?? 'none'),
    min_free: amountText(budget?.min_free ?? 'none'),
    keep_days: String(budget?.keep_days ?? 14),
  });
  const save = async () => {
    const edited = { ...amounts, keep_days: amounts.keep_days === undefined ? undefined : Number(amounts.keep_days) };
    await controlAll({ verb: 'snapshot-schedule', counts, ...(Object.keys(amounts).length > 0 && { budget: edited }) });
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
        hint="A share of the pool such as 50%, a size such as 500G, none, or auto for as much as is free."
        required
        {...amountField('max_history')}
      />
      <TextField
        label="Space to keep free"
        hint="A day after either limit is passed and an alert has named them, old snapshots give way."
        required
        {...amountField('min_free')}
      />
      <TextField label="Days that never give way" type="number" min={0} required {...amountField('keep_days')} />
      {PERIODS.some((period) => (counts[period] ?? Infinity) < schedule[period]) && <ExpiryNotice counts={counts} />}
    </FormDialog>
  );
}

export function ScheduleCard() {
  const [isOpen, close] = useRouteFlag('schedule');
  const load = useLoad(() => control({ verb: 'snapshot-schedule' }), [isOpen]);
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
