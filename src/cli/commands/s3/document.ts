/** Reads the policy or other document that a command is given. */
import { Buffer } from 'node:buffer';
import { OperatingError, refuse } from '../../../base/errors.js';
import { decodeText } from '../../../base/values/text.js';
import { ACCOUNT_LIMITS } from '../../../engine/namespace/limits.js';
import { pathOfFile, readLimited, refuseEncoding, STANDARD_INPUT } from '../../input/saved-file.js';

function refuseSize(file: string, what: string, bytesMax: number): never {
  throw new OperatingError('EFBIG', `a ${what} can have at most ${bytesMax} bytes`, { path: pathOfFile(file) });
}

/** Reads a file, or standard input. */
export async function readBytes(file: string, what: string, bytesMax: number): Promise<Buffer> {
  const data = await readLimited(file, `the ${what}`, bytesMax);
  return data.length <= bytesMax ? data : refuseSize(file, what, bytesMax);
}

/**
 * Works like `readBytes` for text. It guesses no code page, because a rule with a misread prefix would protect nothing.
 * @param bytesMax in UTF-8
 */
export async function readDocument(
  given: string | undefined,
  what = 'policy',
  bytesMax: number = ACCOUNT_LIMITS.policyBytes,
): Promise<string> {
  if (given === undefined && process.stdin.isTTY) {
    refuse('EINVAL', `no ${what} document was given`, 'Name a file, or give - to type the document.');
  }
  const file = given ?? STANDARD_INPUT;
  const utf16BytesMax = 2 * (bytesMax + 1);
  const data = await readLimited(file, `the ${what}`, utf16BytesMax);
  const text = decodeText(data);
  if (data.length > utf16BytesMax || Buffer.byteLength(text ?? data) > bytesMax) refuseSize(file, what, bytesMax);
  return text ?? refuseEncoding(file, `the ${what}`);
}
