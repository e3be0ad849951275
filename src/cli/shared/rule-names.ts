/** Names the rules of a command with several filters. The first has the given name, and the others end with theirs. */
import type { CommandSession } from './command.js';

interface Filtered {
  readonly prefix?: unknown;
  readonly suffix?: unknown;
}
type NamedRule = Filtered & { readonly id: string };

const longName = (name: string, { prefix, suffix }: Filtered): string =>
  [name, prefix, suffix].filter((part) => typeof part === 'string' && part !== '').join('-');

/** Names the rules that were made together with the rule `name`, and that have none of the given filters. */
export function siblingWarnings(name: string, rules: readonly NamedRule[], given: readonly Filtered[] = []): string[] {
  const covered = [name, ...given.map((filter) => longName(name, filter))];
  const others = rules.filter((rule) => rule.id === longName(name, rule) && !covered.includes(rule.id));
  if (others.length === 0) return [];
  return [
    `these rules were made together with "${name}", and stay as they are: ${others.map(({ id }) => id).join(', ')}.`,
  ];
}

/**
 * Returns the id of the rule for one filter, with warnings. A filter that has a rule already keeps it, so the order of
 * the options does not matter.
 */
export function chooseRule(
  { turn }: CommandSession,
  name: string,
  filter: Filtered,
  rules: readonly NamedRule[],
): { id: string; warnings: string[] } {
  const own = longName(name, filter);
  const present = rules.find((rule) => [name, own].includes(rule.id) && longName(name, rule) === own);
  const named = rules.find((rule) => rule.id === name);
  const isTaken = named !== undefined && turn?.all.some((each) => longName(name, each) === longName(name, named));
  const id = present?.id ?? (turn?.isFirst === false || isTaken === true ? own : name);
  return { id, warnings: turn?.isLast === false ? [] : siblingWarnings(name, rules, turn?.all) };
}
