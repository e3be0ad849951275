/** The error for a policy that is refused. */
import { OperatingError } from '../../../base/errors.js';
import { printable } from '../../../base/printable.js';

/** An error message quotes at most this much of a policy's text. */
const QUOTED_CHARS_MAX = 120;

export class PolicyError extends OperatingError {
  constructor(message: string) {
    super('EINVAL', message);
  }
}

/** Throws a `PolicyError` that names the statement and the element which are being parsed. */
export type Refuse = (problem: string) => never;

/** Quotes a piece of a policy for a message. */
export function quotePolicyText(text: string): string {
  return `"${printable(text.length > QUOTED_CHARS_MAX ? `${text.slice(0, QUOTED_CHARS_MAX)}…` : text)}"`;
}
