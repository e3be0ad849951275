/** Applies the options of a command to the earlier options of a definition. None is dropped in silence (I20). */
import { replacementWarnings } from '../../admin/api/replacement.js';
import { isErrno, refuse } from '../../base/errors.js';
import type { CommandSession } from './command.js';
import { refuseValue, names } from './parameters.js';

type Options = Readonly<Record<string, unknown>>;

/** The option `--unset`. */
export const UNSET = { '--unset <OPTION>': names('remove this option, which is named without its dashes') } as const;

const nameOf = (key: string): string => key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);

/** Fails with a usage error if no option changes anything. */
export function needsChange({ usage }: CommandSession, change: Options, example: string): void {
  if (Object.values(change).every((value) => value === undefined)) {
    usage(`give an option to change, such as ${example}`);
  }
}

/** Returns the keys that `--unset` names. @throws OperatingError EINVAL */
export function unsetKeys<Key extends string>(
  keys: readonly Key[],
  given: Options,
  unset: readonly string[] = [],
): Key[] {
  return unset.map((text) => {
    const key = keys.find((each) => nameOf(each) === text.replace(/^--/, ''));
    if (key === undefined) refuseValue('--unset', text, `Give one of ${keys.map(nameOf).join(', ')}.`);
    if (given[key] !== undefined) refuse('EINVAL', `--${nameOf(key)} cannot be both given and unset`);
    return key;
  });
}

/**
 * Returns the earlier options with the given ones applied, and without those that `--unset` names.
 * @param old has a key for every option, also for those without a value
 */
export function changedOptions<T extends Options>(
  session: CommandSession,
  old: T,
  given: Options,
  unset?: readonly string[],
): T {
  const keys = Object.keys(old);
  const removed = unsetKeys(keys, given, unset);
  const named = keys.find((key) => given[key] !== undefined);
  needsChange(session, { named, unset }, `--${nameOf(keys[0] ?? '')}`);
  const entries = keys.map((key) => [key, removed.includes(key) ? undefined : (given[key] ?? old[key])]);
  return Object.fromEntries(entries) as T;
}

function optionTexts(key: string, value: unknown): string[] {
  return [value].flat().map((each) => (each === true ? `--${nameOf(key)}` : `--${nameOf(key)} ${String(each)}`));
}

/**
 * Returns the options of a command that replaces a definition, with the earlier protections that it does not name.
 * @param command the one that changes single options
 */
export function replacedOptions<T extends Options>(
  old: T | undefined,
  given: T,
  protections: readonly (keyof T)[],
  command: string,
): { options: T; warnings: string[] } {
  const unnamed = Object.entries(old ?? {}).filter(([key, value]) => value !== undefined && given[key] === undefined);
  const kept = unnamed.filter(([key]) => protections.includes(key));
  const dropped = unnamed.filter(([key]) => !protections.includes(key));
  const texts = (entries: typeof unnamed): string[] => entries.flatMap(([key, value]) => optionTexts(key, value));
  return {
    options: { ...given, ...Object.fromEntries(kept) },
    warnings: replacementWarnings({ kept: texts(kept), dropped: texts(dropped) }, command),
  };
}

/** Returns a handler for a token that may replace a definition, but not read it. */
export function warnIfUnreadable({ output, remote }: CommandSession): (thrown: unknown) => undefined {
  return (thrown) => {
    const isRefused = isErrno(thrown, 'EACCES') || isErrno(thrown, 'EPERM');
    if (remote === undefined || !isRefused) throw thrown;
    output.warning('the token may not read the present settings, so none of them is kept.');
  };
}
