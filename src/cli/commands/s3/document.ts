/** Reads the policy or other document that a command is given. */
import { Buffer, isUtf8 } from 'node:buffer';
import { createReadStream } from 'node:fs';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import { ACCOUNT_LIMITS } from '../../../engine/namespace/limits.js';

/** Reads a file, or standard input. It accepts the AWS CLI's file:// before a path. */
export async function readBytes(file: string | undefined, what: string, bytesMax: number): Promise<Buffer> {
  const path = pathOf(file);
  const where = path === undefined ? {} : { path };
  let data = Buffer.alloc(0);
  try {
    const input = path === undefined ? process.stdin : createReadStream(path);
    for await (const piece of input) {
      data = Buffer.concat([data, piece as Buffer]);
      if (data.length > bytesMax) break;
    }
  } catch (error) {
    throw asOperatingError(error, where);
  }
  if (data.length > bytesMax) throw new OperatingError('EFBIG', `a ${what} can have at most ${bytesMax} bytes`, where);
  return data;
}

const pathOf = (file: string | undefined): string | undefined =>
  file === undefined || file === '-' ? undefined : file.replace(/^file:\/\//, '');

/** Works like `readBytes` for text, and drops a byte order mark. */
export async function readDocument(
  file: string | undefined,
  what = 'policy',
  bytesMax: number = ACCOUNT_LIMITS.policyBytes,
): Promise<string> {
  if (file === undefined && process.stdin.isTTY) {
    refuse('EINVAL', `no ${what} document was given`, 'Name a file, or give - to type the document.');
  }
  const data = await readBytes(file, what, bytesMax);
  const path = pathOf(file);
  if (!isUtf8(data) || data.includes(0)) {
    throw new OperatingError('EINVAL', `the ${what} is not text in UTF-8`, path === undefined ? {} : { path });
  }
  return new TextDecoder().decode(data);
}
