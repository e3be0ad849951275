/** Describes the arguments and options of a command, and infers the types of their values from how they are spelled. */
import { OWNER_ID_MAX } from '../../admin/limits.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { DAY_MS } from '../../base/limits.js';
import { parseDuration } from '../../base/values/duration.js';
import { parseEnd } from '../../base/values/moment.js';
import { parseCount } from '../../base/values/number.js';
import { nowSeconds } from './values.js';

/**
 * What the name of a cluster means to a command. How a request spreads over the partitions is up to its operation, in
 * the admin table.
 */
export type ClusterName =
  /** The cluster's name stands for all partitions. */
  | 'whole'
  /** The result is a file, a stream or a point of one partition, so the name is refused. */
  | 'refused'
  /** The cluster's name stands for partition 0. */
  | 'first';

export interface CommandParameter {
  readonly about: string;
  /** Combines the values of an option that is repeated. */
  readonly collect?: (text: string, earlier: never) => unknown;
  /** Converts each value of an option while commander reads it. @throws InvalidArgumentError */
  readonly convert?: (text: string) => unknown;
  /**
   * For an option that names things, but has no `collect`: the command runs for `each` value in turn, or a second value
   * is `refused`. Of any other option, the last value counts.
   */
  readonly repetition?: 'each' | 'refused';
  /** Set if the value is a path in a pool, whose bytes need not be UTF-8. */
  readonly inPool?: true;
  /** Converts the value, if there is one. @throws OperatingError EINVAL */
  readonly parse?: (value: never, option: string) => unknown;
  readonly default?: string | readonly [];
  readonly choices?: readonly string[];
  readonly required?: true;
  readonly conflicts?: readonly string[];
  /** The option cannot be combined with `--endpoint`. */
  readonly local?: true;
  /** The option takes the place of the path that follows `[POOL]`. The pool must then be given. */
  readonly replacesPath?: true;
  /** What the name of a cluster means with this option, if that differs from its usual meaning. */
  readonly clusterName?: ClusterName;
}

/** Maps each spelling, such as `<USER>`, `[FILE]` or `--dry-run`, to its description or its details. */
export type Takes = Readonly<Record<string, string | CommandParameter>>;

/** The values of a command line: `user` for `<USER>`, `dryRun` for `--dry-run`, and `pool` for `<NAME>`. */
export type Given<T extends Takes> = { readonly [K in keyof T as KeyOf<K>]: Values<T>[K] };

/** The text up to the first delimiter: `USER` of `USER...>`. */
type Word<S> = S extends `${infer C}${infer Rest}`
  ? C extends '>' | ']' | '[' | '.' | '|' | ' '
    ? ''
    : `${C}${Word<Rest>}`
  : '';
type Camel<S extends string> = S extends `${infer Head}-${infer Rest}` ? `${Head}${Capitalize<Camel<Rest>>}` : S;
type ArgumentKey<S extends string> = S extends 'NAME' ? 'pool' : Lowercase<S>;
type OptionKey<S> = Camel<Word<S extends `no-${infer Name}` ? Name : S>>;
/** The key of a spelling in `Given`. `addParameter` derives the same key at run time. */
type KeyOf<K> = K extends `${string}--${infer S}`
  ? OptionKey<S>
  : K extends `${infer Mark}${infer S}`
    ? Mark extends '-'
      ? Word<S>
      : ArgumentKey<Word<S>>
    : never;

type Text<K, P> = P extends { choices: readonly (infer Choice)[] }
  ? Choice
  : K extends `${string}...${'>' | ']'}`
    ? string[]
    : string;
/** The value that commander gives a parameter. */
type Plain<K, P> = K extends `--no-${string}` ? boolean : K extends `${string}${'>' | ']'}` ? Text<K, P> : true;
/** The value after the parameter's own `parse` or `collect`. */
type Converted<K, P> = P extends { parse: (...given: never) => infer V }
  ? V
  : P extends { collect: (...given: never) => infer V }
    ? V
    : P extends { convert: (...given: never) => infer V }
      ? V
      : Plain<K, P>;
/** `undefined` if the parameter can be without a value. */
type Absent<K, P> = K extends `<${string}` | `[${string}...]`
  ? never
  : P extends { default: unknown } | { required: true }
    ? never
    : undefined;
type Values<T> = { [K in keyof T]: Converted<K, T[K]> | Absent<K, T[K]> };

/** The argument that names the pool. */
export const POOL = { '<NAME>': 'the pool' } as const;

/** Adds a value of a repeated option to the earlier ones. */
export const append = (text: string, earlier: readonly string[] = []): string[] => [...earlier, text];

/**
 * Splits a word at its commas. The names of policies, groups and operations contain no commas, so one word may list
 * several.
 */
export const splitNames = (word: string): string[] => word.split(',').map((name) => name.trim());

type Collected = CommandParameter & { readonly collect: typeof append };

/** Declares an option that may be repeated, and whose values form a list. */
export const repeated = (about: string): Collected => ({ about: `${about}; may be repeated`, collect: append });
/** Works like `repeated`, and also splits each value at its commas. */
export const names = (about: string): Collected => ({
  ...repeated(about),
  collect: (word, earlier = []) => [...earlier, ...splitNames(word)],
});

/** Declares an option that may be repeated. The command then runs once for each value. */
export const forEach = (about: string) => ({ about: `${about}; may be repeated`, repetition: 'each' }) as const;
/** Declares an option that must not be repeated. */
export const onlyOne = (about: string) => ({ about, repetition: 'refused' }) as const;
/** Declares an argument or option whose value is a path in a pool. */
export const poolPath = (about: string) => ({ about, inPool: true }) as const;

/** Throws the error for an invalid value of an option. @throws OperatingError EINVAL */
export function refuseValue(option: string, text: string, hint: string): never {
  refuse('EINVAL', `"${text}" is not a valid value for ${option}`, hint);
}

/** A duration of more than 100 years is taken for a typing error. */
const DURATION_MS_MAX = 100 * 365 * DAY_MS;

/** Parses a duration into whole seconds. */
export function parseSeconds(text: string, option: string): number {
  const ms = parseDuration(text) ?? Infinity;
  return ms <= DURATION_MS_MAX
    ? Math.ceil(ms / 1000)
    : refuseValue(option, text, 'Give a duration such as 30m, 12h or 7d.');
}

/** Parses a time in the future into seconds since 1970. */
export const parseUntil = (text: string): number => Math.ceil(parseEnd(text, nowSeconds() * 1000) / 1000);
export const parseExpiry = (text: string): number | undefined =>
  /^\s*(never|none)\s*$/i.test(text) ? undefined : parseUntil(text);

/** Parses the value of a variable or a field that stands for an option without a value. */
export function parseSwitch(text: string, name: string): boolean {
  if (/^(true|on|yes|1|enabled)$/i.test(text)) return true;
  return /^(false|off|no|0|disabled)$/i.test(text) ? false : refuseValue(name, text, 'Give true or false.');
}

/** Parses the number of most recent items to show. */
export function parseLast(text: string): number {
  return parseCount(text) ?? refuse('EINVAL', `"${text}" is not a valid count`, 'Give a whole number, such as 100.');
}

export function parseUidOrGid(text: string, option: string): number {
  if (/^\s*\d+\s*$/.test(text) && Number(text) <= OWNER_ID_MAX) return Number(text);
  const idCommand = option === '--uid' ? 'id -u USER' : 'id -g USER';
  return refuseValue(option, text, `Give a number from 0 to ${OWNER_ID_MAX}, as "${idCommand}" prints it.`);
}

/** Returns the error of a command that does nothing without `--yes`. */
export function needsConfirmation(what: string): OperatingError {
  return new OperatingError('EALREADY', `${what} Nothing was changed.`, {
    hint: 'To proceed, run the command again with --yes.',
  });
}
