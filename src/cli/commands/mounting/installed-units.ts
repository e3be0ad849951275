/** Reads the choices of an earlier `ostraka systemd install` from its units, so that a later one can keep them. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ignoreAbsent } from '../../../base/expected-errors.js';
import {
  isKnownMountOption,
  parseMountOptions,
  splitMountOptions,
  type MountOptions,
} from '../../../pool/config/mount-options.js';
import { unitNames } from '../../../pool/config/units.js';
import { credentialName } from '../../keys/key-context.js';
import type { UnitKey } from './service-units.js';

/** The choices of an earlier `ostraka systemd install`. */
export interface Installed {
  /** The words that run `ostraka`. */
  readonly command: readonly string[];
  readonly mountpoint: string | undefined;
  readonly mountOptions: string;
  readonly key: UnitKey;
  /** The units that the service waits for. */
  readonly wants: readonly string[];
  /** The names of the environment variables. */
  readonly variables: readonly string[];
}

/** The mount options that protect something. Others imply them, as `user` implies `noexec`. */
const PROTECTIONS: readonly { option: string; opposite: string; holds: (options: MountOptions) => boolean }[] = [
  { option: 'ro', opposite: 'rw', holds: ({ readOnly }) => readOnly },
  { option: 'noallow_other', opposite: 'allow_other', holds: ({ allowOther }) => allowOther === false },
  { option: 'noexec', opposite: 'exec', holds: ({ noExec }) => noExec },
];

/** Returns the rest of each line that begins with `prefix`. */
function valuesOf(unit: string, prefix: string): string[] {
  const lines = unit.split('\n').filter((line) => line.startsWith(prefix));
  return lines.map((line) => line.slice(prefix.length).replaceAll('%%', '%'));
}

/** Undoes the quoting of service-units.ts. */
function wordsOf(value: string): string[] {
  return [...value.matchAll(/"((?:[^"\\]|\\.)*)"|\S+/g)].map(([plain, quoted]) => {
    const word = quoted?.replace(/\\(.)/g, (_, escaped: string) => (escaped === 'n' ? '\n' : escaped)) ?? plain;
    return word.replaceAll('$$', '$');
  });
}

function wordAfter(words: readonly string[], flag: string): string | undefined {
  return words.includes(flag) ? words[words.indexOf(flag) + 1] : undefined;
}

/** Returns the key that a unit or a drop-in gives to the pool. */
export function parseUnitKey(unit: string, pool: string): UnitKey {
  const name = credentialName(pool);
  const words = valuesOf(unit, 'ExecStart=').flatMap(wordsOf);
  const file = wordAfter(words, '--key-file') ?? valuesOf(unit, `LoadCredential=${name}:`).at(-1);
  if (file !== undefined) return { file };
  const credential = valuesOf(unit, `LoadCredentialEncrypted=${name}:`).at(-1);
  return credential === undefined ? {} : { credential };
}

/** @param unit the service, if it is not the pool's own */
export async function readInstalled(
  folder: string,
  pool: string,
  unit = unitNames(pool).service,
): Promise<Installed | undefined> {
  const service = await readFile(join(folder, unit), 'utf8').catch(ignoreAbsent);
  // A masked unit is empty.
  if (!service) return undefined;
  const words = valuesOf(service, 'ExecStart=').flatMap(wordsOf);
  const lastOperand = words[words.indexOf('--foreground') - 1];
  const assignments = valuesOf(service, 'Environment=').flatMap(wordsOf);
  const verbAt = words.findIndex((word) => word === 'mount' || word === 'serve');
  return {
    command: words.slice(0, Math.max(1, verbAt)),
    mountpoint: lastOperand === pool ? undefined : lastOperand,
    mountOptions: wordAfter(words, '-o') ?? '',
    key: parseUnitKey(service, pool),
    wants: valuesOf(service, 'Wants='),
    variables: assignments.map((each) => each.replace(/=.*/s, '')),
  };
}

/**
 * Returns the installed mount options that stay. Given options replace the installed ones, but a protection ends only
 * with its opposite (I20).
 */
export function keptMountOptions(installed: string, lists: readonly string[]): string[] {
  const earlier = splitMountOptions([installed]);
  if (lists.length === 0) return earlier;
  const given = splitMountOptions(lists);
  const before = parseMountOptions(earlier.filter(isKnownMountOption));
  const after = parseMountOptions(given);
  const lost = PROTECTIONS.filter(({ holds, opposite }) => holds(before) && !holds(after) && !given.includes(opposite));
  return lost.map(({ option }) => option);
}
