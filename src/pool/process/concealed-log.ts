/**
 * Keeps names out of the log of an encrypted pool (I13). Error messages go both to the user and to the log, so the rule
 * is applied here, to every line:
 *
 * - A message must put a name, key or other text from the pool in double quotes. Everything from its first quote to its
 *   last is removed.
 * - A field is dropped unless it is a number or a boolean, or is known to hold a message or a path outside the pool.
 * - The message of one of JavaScript's own errors is dropped, because it can show any value.
 */
import type { Log } from '../../base/log.js';

const MESSAGE_FIELDS = new Set(['error', 'reason', 'stack', 'hint']);
const PUBLIC_FIELDS = new Set(['code', 'disk', 'directory', 'path', 'mountpoint', 'binding', 'id', 'method', 'state']);

/** The commands that messages mention, which stay readable. */
const COMMAND = /"ostraka (?:check|scrub|heal|serve|status|recover|restart)"/y;
const FOREIGN_ERROR = /^(?:Type|Range|Syntax|Reference|URI|Eval)Error(?: \[\w+\])?/;

/** Removes the quoted part of a message. Names can contain quotes and line feeds, so the quotes are not paired. */
export function conceal(text: string): string {
  const foreign = FOREIGN_ERROR.exec(text)?.[0];
  if (foreign !== undefined) {
    return [foreign, ...text.split('\n').filter((line) => /^ {4}at .*:\d+:\d+\)?$/.test(line))].join('\n');
  }
  let first = text.indexOf('"');
  for (COMMAND.lastIndex = first; first >= 0 && COMMAND.test(text); COMMAND.lastIndex = first) {
    first = text.indexOf('"', COMMAND.lastIndex);
  }
  if (first < 0) return text;
  const last = text.lastIndexOf('"');
  return `${text.slice(0, first)}"…"${last > first ? text.slice(last + 1) : ''}`;
}

function concealField([name, value]: [string, unknown]): [string, unknown][] {
  if (typeof value === 'number' || typeof value === 'boolean') return [[name, value]];
  if (typeof value !== 'string') return [];
  if (MESSAGE_FIELDS.has(name)) return [[name, conceal(value)]];
  return PUBLIC_FIELDS.has(name) ? [[name, value]] : [];
}

/**
 * Wraps a log so that it leaves out names if the pool is encrypted.
 * @param isEncrypted is asked for each line, because the log exists before the pool's key is read
 */
export function concealedLog(log: Log, isEncrypted: () => boolean): Log {
  return (level, message, detail) => {
    if (isEncrypted()) {
      log(level, conceal(message), Object.fromEntries(Object.entries(detail ?? {}).flatMap(concealField)));
    } else {
      log(level, message, detail);
    }
  };
}
