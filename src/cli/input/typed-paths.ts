/** Reads paths as people type them: with `~`, with quotes in an answer, and with bytes that are not UTF-8. */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { refuse } from '../../base/errors.js';
import { encodeName, nameFromStored } from '../../base/printable.js';
import { ignoreOptionalStep } from '../../base/expected-errors.js';

/** The placeholders of the parameters whose values may be paths. */
const PATH_PLACEHOLDER = /\b(DIR|NEWDIR|DIRECTORY|FILE|PATH|MOUNTPOINT|DISK|OLD|ARCHIVE|COPY)\b|<ADDRESS>/;

/** Returns true if the spelling of an argument or option has a placeholder for a path. */
export const takesPath = (spelling: string): boolean => PATH_PLACEHOLDER.test(spelling);

/**
 * Replaces a leading `~` with the home directory. A shell leaves `~` alone in quotes and after `--option=`. A directory
 * that really has that name comes first.
 */
export function expandHome(path: string): string {
  if (!/^~(\/|$)/.test(path) || existsSync('~')) return path;
  return homedir() + path.slice(1);
}

/** Returns the command's arguments in the form of `decodeName`. Node has replaced the bytes that are not UTF-8. */
export async function ownArguments(): Promise<string[]> {
  const decoded = process.argv.slice(2);
  if (!decoded.some((word) => word.includes('\ufffd'))) return decoded;
  const commandLine = await readFile('/proc/self/cmdline', 'latin1').catch(ignoreOptionalStep);
  const exact = commandLine?.split('\0').slice(-decoded.length - 1, -1) ?? [];
  return decoded.map((word, at) => {
    const name = nameFromStored(exact[at] ?? '');
    return encodeName(name).toString() === word ? name : word;
  });
}

const QUOTED = /\\(.)|'([^']*)'|"((?:\\.|[^"\\])*)"/gs;
const WORD = /(?:\\.|'[^']*'|"(?:\\.|[^"\\])*"|[^\s'"\\])+/gs;

function unquote(word: string): string {
  return word.replace(QUOTED, (_, escaped?: string, single?: string, double?: string) => {
    return escaped ?? single ?? double?.replace(/\\(["\\$`])/g, '$1') ?? '';
  });
}

/** Returns undefined if a quote is not closed. */
function splitWords(answer: string): string[] | undefined {
  const rest = answer.replace(WORD, '');
  if (rest.trim() !== '') return undefined;
  return answer.match(WORD)?.map(unquote) ?? [];
}

/** Splits an answer into paths, as a shell does. @throws OperatingError EINVAL */
export function pathsInAnswer(answer: string): string[] {
  const words =
    splitWords(answer) ?? refuse('EINVAL', 'a quote is not closed', `Write a path as in "/mnt/Ann's disk".`);
  return words.map(expandHome);
}

/**
 * Returns the one path that an answer gives. A single path may be quoted, but its spaces and apostrophes need no
 * quotes.
 */
export function pathInAnswer(answer: string): string {
  const [only, other] = splitWords(answer) ?? [];
  const hasApostrophe = /\p{L}'\p{L}/u.test(answer) && !answer.includes('"');
  return expandHome(only === undefined || other !== undefined || hasApostrophe ? answer : only);
}
