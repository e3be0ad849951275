/** The fields for the settings of a pool, and for its snapshot schedule. */
import * as v from 'valibot';
import { integer, text } from '../../base/data/schemas.js';
import { plural } from '../../base/plural.js';
import { effectiveSettings, findSetting, settingsSchema } from '../../pool/config/settings.js';
import { DEFAULT_BUDGET, KEEP_DAYS_MAX, type BudgetChange } from '../../pool/jobs/snapshot-budget.js';
import { NO_SCHEDULE, PERIODS, type Period, type Schedule } from '../../pool/jobs/snapshot-schedule.js';
import { SCHEDULE_COUNT_MAX } from '../../pool/limits.js';
import { amountText } from '../monitoring/api/budget-text.js';
import { sibling, type ConfigEntryName } from './entries.js';
import { defineField, type EntryChange, type EntryField, type PlanView } from './field.js';
import type { ApplyRequest } from './requests.js';

const TOO_MANY = `the counts of a schedule may add up to at most ${SCHEDULE_COUNT_MAX}`;

const scope = ({ mode }: PlanView): 'all' | 'one' => (mode.partition === 'all' ? 'all' : 'one');

export const settingFields = {
  value: defineField({
    schema: settingsSchema,
    initial({ name }, pool) {
      const { field } = findSetting(name);
      return v.parse(settingsSchema, { [field]: pool.initialSettings[field] });
    },
    change: ({ name }, settings, view) => ({
      action: `set to ${findSetting(name).format(effectiveSettings(settings))}`,
      requests: [{ verb: 'settings', settings, partitions: scope(view) }],
      grants: (settings.uploadExpiryDays ?? settings.snapshotKeep) !== undefined,
    }),
  }),
};

function changeSchedule(counts: Partial<Schedule>, budget: BudgetChange | undefined, view: PlanView): ApplyRequest[] {
  const change = { verb: 'snapshot-schedule', counts, budget, partitions: scope(view) } as const;
  return scope(view) === 'all' ? [{ verb: 'snapshot-schedule-default', counts, budget }, change] : [change];
}

/** Returns the counts that the pool has, or that it will have once the file is applied. */
function scheduleIn(entry: ConfigEntryName, view: PlanView, isFinal: boolean): Schedule {
  const schedule = { ...NO_SCHEDULE };
  for (const period of PERIODS) {
    const count = sibling(entry, period, entry.item);
    const value = (isFinal ? view.wanted(count) : undefined) ?? view.pool.values.get(count);
    if (typeof value === 'number') schedule[period] = value;
  }
  return schedule;
}

const total = (schedule: Schedule): number => PERIODS.reduce((sum, period) => sum + schedule[period], 0);

const describeExpiry = (count: number): string =>
  count > 0 ? `, and delete ${plural(count, 'snapshot')} for good` : '';

/** A schedule that is off deletes nothing, whereas one with a part of its counts would. So all change together. */
function switchSchedule(entry: ConfigEntryName, before: Schedule, after: Schedule, view: PlanView): EntryChange {
  const periods = PERIODS.filter((period) => before[period] !== after[period]);
  const counts = periods.map((period) => `${after[period]} ${period}`).join(', ');
  return {
    action: total(after) === 0 ? 'take none' : `keep ${counts}${describeExpiry(view.pool.countExpired(after))}`,
    requests: changeSchedule(after, undefined, view),
    covers: periods.map((period) => sibling(entry, period, entry.item)),
    grants: true,
    refusal: total(after) > SCHEDULE_COUNT_MAX && TOO_MANY,
  };
}

function countField(period: Period): EntryField {
  return defineField({
    schema: integer(0, SCHEDULE_COUNT_MAX),
    initial: () => 0,
    // The counts that rise most come first, because a lower one deletes snapshots that a higher one would keep.
    rank: (entry, count, view) => scheduleIn(entry, view, false)[period] - count,
    change(entry, count, view) {
      const before = scheduleIn(entry, view, false);
      const after = scheduleIn(entry, view, true);
      if (total(before) === 0 || total(after) === 0) return switchSchedule(entry, before, after, view);
      const isTooMany = total({ ...before, [period]: count }) > SCHEDULE_COUNT_MAX;
      const expired = view.pool.countExpired({ ...before, [period]: count }) - view.pool.countExpired(before);
      return {
        action: `keep ${count} ${period}${describeExpiry(expired)}`,
        requests: changeSchedule({ [period]: count }, undefined, view),
        grants: count < before[period],
        refusal: isTooMany && TOO_MANY,
      };
    },
    effect: () => `The pool still takes and keeps ${period} snapshots.`,
    keeps(entry, view) {
      if (total(scheduleIn(entry, view, true)) === 0) return false;
      const count = view.pool.countExpired({ ...scheduleIn(entry, view, false), [period]: 0 });
      return count > 0 && `That would delete ${plural(count, 'snapshot')}. If you mean that, write "${period}: 0".`;
    },
  });
}

function budgetField(part: keyof BudgetChange, schema: v.GenericSchema<string | number>): EntryField {
  return defineField<string | number>({
    schema,
    initial: () => DEFAULT_BUDGET[part],
    // The budget comes before the counts, so that no new snapshot meets limits that the file does not state.
    rank: () => -SCHEDULE_COUNT_MAX - 1,
    change: (_, value, view) => ({
      action: `set ${part.replace('_', '-')} ${amountText(String(value))}`,
      requests: changeSchedule({}, { [part]: value }, view),
      grants: value !== 'none',
    }),
    keeps: (_, { pool }) => pool.scheduledSnapshots > 1 && 'Another limit could delete snapshots.',
  });
}

export const snapshotFields = {
  ...Object.fromEntries(PERIODS.map((period) => [period, countField(period)])),
  max_history: budgetField('max_history', text),
  min_free: budgetField('min_free', text),
  keep_days: budgetField('keep_days', integer(0, KEEP_DAYS_MAX)),
};
