/** Reads a small JSON file that a person may have edited. */
import { constants, open } from 'node:fs/promises';
import { asOperatingError, refuse } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { decodeText } from '../../base/values/text.js';

/** The definition of the largest pool is far smaller. */
const FILE_BYTES_MAX = 4 * MiB;

/**
 * Reads and parses a regular file.
 * @throws OperatingError EINVAL with the cause alone as its message; and the errors of open(2) as Node throws them
 */
export async function readJsonFile(path: string): Promise<unknown> {
  // Without O_NONBLOCK, a FIFO would block the command.
  await using handle = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const found = await handle.stat();
  if (!found.isFile()) refuse('EINVAL', 'it is not a regular file');
  if (found.size > FILE_BYTES_MAX) refuse('EINVAL', `it is larger than ${FILE_BYTES_MAX / MiB} MiB`);
  const text = decodeText(await handle.readFile()) ?? refuse('EINVAL', 'the text is not UTF-8');
  try {
    return JSON.parse(text);
  } catch (thrown) {
    refuse('EINVAL', asOperatingError(thrown).message);
  }
}
