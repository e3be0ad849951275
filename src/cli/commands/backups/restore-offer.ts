/** Lets the operator of `backup add` turn back, if the destination holds files that the pool has not restored. */
import { asOperatingError, type OperatingError, refuse } from '../../../base/errors.js';
import { SUBCODES } from '../../../base/subcodes.js';
import { shellWordForMessage } from '../../../base/printable.js';
import type { Output } from '../../shared/output.js';

/**
 * Sends the request that adds a backup, so that the daemon asks back before it defines anything.
 * @param keyFile the restore needs it too
 * @throws OperatingError ECANCELED if the operator wants to restore first
 */
export async function offeringRestore<T>(
  output: Output,
  keyFile: string | undefined,
  add: (refuseUnrestored: true | undefined) => Promise<T>,
): Promise<T> {
  try {
    return await add(true);
  } catch (thrown) {
    const error = asOperatingError(thrown);
    if (error.subcode !== SUBCODES.notRestored) throw thrown;
    await askToGoOn(output, error, keyFile);
    return add(undefined);
  }
}

async function askToGoOn(output: Output, { message, hint = '' }: OperatingError, keyFile?: string): Promise<void> {
  output.warning(`${message}.`);
  output.note(keyFile === undefined ? hint : `${hint} --backup-key-file ${shellWordForMessage(keyFile)}`);
  const answer = await output.ask('Add the backup without restoring first? (yes/no) ');
  if (!/^y(es)?$/i.test(answer ?? '')) refuse('ECANCELED', 'nothing was changed', 'Add the backup after the restore.');
}
