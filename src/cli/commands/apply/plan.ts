/** Reads the state of a pool, and turns a file into statements, in the order in which they can be made true. */
import { isDeepStrictEqual } from 'node:util';
import type { KeyReport } from '../../../admin/accounts/reports.js';
import { amountText } from '../../../admin/monitoring/api/budget-text.js';
import type { Client, ControlRequest } from '../../../admin/operations.js';
import { allPages } from '../../../admin/paging.js';
import { effectiveSettings, settingKey } from '../../../pool/config/settings.js';
import type { BudgetChange } from '../../../pool/jobs/snapshot-budget.js';
import { PERIODS, type ScheduleChange } from '../../../pool/jobs/snapshot-schedule.js';
import { groupStatements, keyStatements, policyStatements, userStatements } from './account-statements.js';
import { bucketStatements } from './bucket-statements.js';
import type { Sections } from './config-file.js';
import { quotaStatements, subjectOf, type Statement } from './statement.js';
import type { Mistake } from './yaml-file.js';

export interface Plan {
  readonly statements: readonly Statement[];
  /** The policies, groups and users of the pool, as subjects. */
  readonly existing: readonly string[];
  readonly warnings: readonly Mistake[];
}

async function poolStatements(
  client: Client,
  { settings, snapshots }: Sections,
  coversCluster: boolean,
): Promise<Statement[]> {
  const holdsEverywhere = coversCluster ? 'if-recorded' : true;
  const statements: Statement[] = [];
  const { settings: stored = {} } = await client.request({ verb: 'settings', settings: {} });
  for (const [name, { line, value: change }] of settings?.value ?? []) {
    const key = settingKey(name);
    statements.push({
      subject: `setting "${key.key}"`,
      line,
      aspect: 'value',
      value: change,
      action: `set to ${key.format(effectiveSettings(change))}`,
      holds: isDeepStrictEqual({ ...stored, ...change }, stored) && holdsEverywhere,
      requests: [{ verb: 'settings', settings: change }],
    });
  }

  if (snapshots === undefined) return statements;
  const { counts, budget: wanted } = snapshots.value;
  const periods = PERIODS.filter((period) => counts[period] !== undefined);
  const parts = Object.entries(wanted).filter(([, value]) => value !== undefined);
  if (periods.length + parts.length === 0) return statements;
  const { schedule, budget } = await client.request({ verb: 'snapshot-schedule' });
  const requestsFor = (change: { counts: ScheduleChange; budget?: BudgetChange }): ControlRequest[] => {
    const forNewPartitions: ControlRequest[] = coversCluster ? [{ verb: 'snapshot-schedule-default', ...change }] : [];
    return [...forNewPartitions, { verb: 'snapshot-schedule', ...change }];
  };
  const subject = { subject: 'snapshots', line: snapshots.line };

  // The budget changes in one step and first, so that no snapshot gives way to one that the file does not state.
  if (parts.length > 0) {
    const given = Object.fromEntries(parts);
    const words = parts.map(([name, value]) => `${name.replace('_', '-')} ${amountText(String(value))}`);
    statements.push({
      ...subject,
      aspect: 'budget',
      value: given,
      action: `set ${words.join(', ')}`,
      holds: isDeepStrictEqual({ ...budget, ...given }, budget) && holdsEverywhere,
      requests: requestsFor({ counts: {}, budget: given }),
    });
  }
  // The counts that rise come first, because a lower one deletes snapshots that a higher one would keep.
  const riseOf = (period: keyof typeof counts): number => (counts[period] ?? 0) - schedule[period];
  for (const period of periods.sort((a, b) => riseOf(b) - riseOf(a))) {
    statements.push({
      ...subject,
      aspect: period,
      value: counts[period],
      action: `keep ${counts[period]} ${period}`,
      holds: riseOf(period) === 0 && holdsEverywhere,
      requests: requestsFor({ counts: { [period]: counts[period] } }),
    });
  }
  return statements;
}

/** Names the keys that do not work, although the file does not say so. */
function* idleKeys({ users }: Sections, keys: readonly KeyReport[]): Generator<Mistake> {
  for (const { access_key: id, user, state } of keys) {
    const owner = users?.value.get(user)?.value;
    const key = owner?.keys?.value.get(id);
    if (key === undefined) continue;
    const saying = (text: string): Mistake => ({ line: key.line, message: `${subjectOf('key', id)}: ${text}.` });
    if (state === 'expired') yield saying('it has expired');
    if (state === 'disabled' && key.value.disabled === undefined) yield saying('it stays disabled');
    if (state === 'user-disabled' && owner?.disabled === undefined) yield saying('its user stays disabled');
  }
}

/** It changes nothing. */
export async function planOf(client: Client, sections: Sections, coversCluster: boolean): Promise<Plan> {
  const policies = await allPages(client, 'policy-list');
  const groups = await allPages(client, 'group-list');
  const users = await allPages(client, 'user-list');
  const keys = await allPages(client, 'key-list');
  const quotas = await allPages(client, 'quota-usage');
  const { s3, classes } = await client.request({ verb: 'status' });
  const context = {
    client,
    blocksPublicAccess: s3?.block_public_access === true,
    classes: (classes ?? []).map(({ name }) => name),
  };

  const parts: Iterable<Statement>[] = [];
  for (const [name, policy] of sections.policies?.value ?? []) {
    parts.push(await policyStatements(client, name, policy));
  }
  for (const [name, group] of sections.groups?.value ?? []) {
    const stored = groups.find((each) => each.group === name);
    parts.push(groupStatements(name, group, stored));
  }
  for (const [name, user] of sections.users?.value ?? []) {
    const stored = users.find((each) => each.user === name);
    parts.push(userStatements(name, user, stored), quotaStatements('user', name, user.value.quota?.value, quotas));
  }
  for (const [name, bucket] of sections.buckets?.value ?? []) {
    parts.push(await bucketStatements(context, name, bucket));
    parts.push(quotaStatements('bucket', name, bucket.value.quota?.value, quotas));
  }
  // A new key works only once its limits and its buckets' protections are in place.
  for (const [name, user] of sections.users?.value ?? []) {
    parts.push(await keyStatements(client, name, user.value, keys));
  }
  parts.push(await poolStatements(client, sections, coversCluster));

  const existing = [
    ...policies.map(({ policy }) => subjectOf('policy', policy)),
    ...groups.map(({ group }) => subjectOf('group', group)),
    ...users.map(({ user }) => subjectOf('user', user)),
  ];
  return { statements: parts.flatMap((part) => [...part]), existing, warnings: [...idleKeys(sections, keys)] };
}
