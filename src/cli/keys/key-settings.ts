/** What `init`, `import` and `encryption` share: remembering a key file, and showing a recovery key. */
import { stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { ignoreFailure, OperatingError } from '../../base/errors.js';
import { STANDARD_INPUT } from './read-secret.js';

export const REMEMBER_HELP = "store the key file's path in the pool's definition, so that later commands need no --key-file";

/**
 * Returns the absolute path of a key file that a definition is to name.
 * @throws OperatingError EINVAL unless later commands can read it too
 */
export async function pathToRemember(file: string | undefined): Promise<string> {
  const path = file === undefined || file === STANDARD_INPUT ? undefined : resolve(file);
  // Reading a missing file reports it.
  if (path !== undefined && !/^\/(dev\/(fd\/|stdin$)|proc\/)/.test(path) && (await stat(path).catch(ignoreFailure))?.isFile() !== false)
    return path;
  throw new OperatingError('EINVAL', 'only the path of a regular key file can be remembered', { hint: 'Give --key-file FILE.' });
}

export function printRecoveryKey(output: { line(text?: string): void; paragraph(text: string): void }, recoveryKey: string): void {
  output.line();
  output.line(`Recovery key: ${recoveryKey}`);
  output.line();
  output.paragraph(
    'Write it down and keep it away from the disks. It is shown only now, and unlocks the pool like a passphrase. ' +
      'If all keys are lost, so is the data.',
  );
}
