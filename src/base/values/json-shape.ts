/**
 * Measures a JSON text before it is parsed. `JSON.parse` takes up to 60 bytes for each byte of `[[[` or `{},`, and code
 * that walks its result overflows the stack at a few thousand levels.
 */
import type { Buffer } from 'node:buffer';
import type { Clock } from '../async/clock.js';
import { KiB } from '../limits.js';

/** The bytes that are examined before other work gets a turn, in about a millisecond. */
const STEP_BYTES = 128 * KiB;

/** The size of the value that a JSON text describes. */
export interface JsonShape {
  /** An upper bound of the items in all lists and objects. */
  readonly items: number;
  readonly quotedCommas: number;
  /** The deepest nesting. */
  readonly depth: number;
}

/** Measures a text, which need not be valid. */
export async function measureJson(json: Buffer, clock: Pick<Clock, 'yield'>): Promise<JsonShape> {
  const shape = { items: 0, quotedCommas: 0, depth: 0 };
  let nesting = 0;
  let inString = false;
  let isEscaped = false;
  for (let at = 0; at < json.length; at += STEP_BYTES) {
    for (const character of json.toString('latin1', at, at + STEP_BYTES)) {
      if (isEscaped) {
        isEscaped = false;
      } else if (character === '"') {
        inString = !inString;
      } else if (inString) {
        isEscaped = character === '\\';
        if (character === ',') shape.quotedCommas++;
      } else if (character === ',') {
        shape.items++;
      } else if (character === '}' || character === ']') {
        nesting--;
      } else if (character === '{' || character === '[') {
        shape.items++;
        nesting++;
        shape.depth = Math.max(shape.depth, nesting);
      }
    }
    await clock.yield();
  }
  return shape;
}

/** Whether a parsed value has at most `depthMax` levels, and `accepts` accepts all its strings. */
export function isPlainJson(value: unknown, depthMax: number, accepts: (text: string) => boolean): boolean {
  if (typeof value === 'string') return accepts(value);
  if (typeof value !== 'object' || value === null) return true;
  return depthMax > 0 && Object.values(value).every((each) => isPlainJson(each, depthMax - 1, accepts));
}
