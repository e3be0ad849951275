/** Finds the keys and the lifecycle rules of a file that have no effect, although the file does not say so. */
import { keyOwner } from './account-fields.js';
import type { Agenda, AgendaItem } from './agenda.js';
import { describeSubject, EXISTS, sibling, type ConfigEntryName, type ApplyFinding } from './entries.js';
import { isInPool } from './fields.js';

function staysDisabled(entry: ConfigEntryName, agenda: Agenda): boolean {
  return agenda.pool.values.get(entry) === true && agenda.get(entry) === undefined;
}

function reasonOfIdleness(item: AgendaItem, agenda: Agenda): string | undefined {
  const { kind, name, field } = item;
  if (field === 'rule') {
    const rule = `the lifecycle rule "${item.item}"`;
    if (staysDisabled(sibling(item, 'rule disabled', item.item), agenda)) return `${rule} stays disabled.`;
    const isHeld = agenda.pool.buckets.get(name)?.areRulesHeld === true;
    return isHeld ? `${rule} is held until you run "ostraka lifecycle confirm".` : undefined;
  }
  if (kind !== 'key' || field !== EXISTS) return undefined;
  if (agenda.pool.expiredKeys.has(name)) return 'it has expired.';
  if (staysDisabled(sibling(item, 'disabled'), agenda)) return 'it stays disabled.';
  const user = { kind: 'user', name: keyOwner(name, agenda) ?? '', field: 'disabled' } as const;
  return staysDisabled(user, agenda) ? 'its user stays disabled.' : undefined;
}

export function findIdleEntries(items: readonly AgendaItem[], agenda: Agenda): ApplyFinding[] {
  const present = items.filter((item) => item.origin === 'file' && isInPool(item, agenda.pool));
  return present.flatMap((item): ApplyFinding[] => {
    const reason = reasonOfIdleness(item, agenda);
    if (reason === undefined) return [];
    return [{ outcome: 'warning', line: item.line, subject: describeSubject(item), action: '', reason }];
  });
}
