/** Erasure codes, as people read and type them. */
import { OperatingError } from '../errors.js';
import { BLOB_SHARDS_MAX } from '../limits.js';
import { plainText } from './number.js';

/** k data and m parity shards. */
export interface Code {
  readonly k: number;
  readonly m: number;
}

export function formatCode({ k, m }: Code): string {
  return `${k}+${m}`;
}

/** Parses 4+2, 4,2, 4:2 or k=4,m=2. @throws OperatingError EINVAL */
export function parseCode(text: string): Code {
  const plain = plainText(text);
  const match = /^(\d{1,2}) ?[+,:] ?(\d{1,2})$/.exec(plain) ?? /^k=(\d{1,2})(?:, ?| )m=(\d{1,2})$/i.exec(plain);
  const k = Number(match?.[1]);
  const m = Number(match?.[2]);
  if (match === null || k < 1 || k + m > BLOB_SHARDS_MAX) {
    throw new OperatingError('EINVAL', `"${text}" is not a valid code`, {
      hint: `Give data and parity shards as K+M, such as 4+2, with K at least 1 and K+M at most ${BLOB_SHARDS_MAX}.`,
    });
  }
  return { k, m };
}
