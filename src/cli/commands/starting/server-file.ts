/** Reads and applies the file of `ostraka server --config`, at the start and at each reload. */
import { stat } from 'node:fs/promises';
import type { DaemonClient } from '../../../admin/operations.js';
import { refuse } from '../../../base/errors.js';
import { ignoreAbsent } from '../../../base/expected-errors.js';
import { pathOfFile } from '../../input/saved-file.js';
import type { Output } from '../../shared/output.js';
import type { Config } from '../apply/config-file.js';

const NOT_ALL_APPLIED = 'not all of the file was applied';

export async function readServerFile(output: Output, file: string, env: NodeJS.ProcessEnv): Promise<Config> {
  const { readConfig } = await import('../apply/config-file.js');
  return readConfig(output, file, env);
}

/** Returns warnings. @throws OperatingError if the server must not serve with what the pool has refused */
export async function applyAtStart(output: Output, client: DaemonClient, config: Config): Promise<string[]> {
  const { applyConfig } = await import('../apply/apply-config.js');
  const { report, error, stopsServer } = await applyConfig(output, client, config, { atStart: true });
  if (error === undefined) return report.warnings;
  const message = `${NOT_ALL_APPLIED}: ${error.message}`;
  if (!stopsServer) return [...report.warnings, `${message}.`];
  output.warnings(report.warnings);
  return refuse(error.code, message, 'Remove the cause, or start with the previous file.');
}

/** Prints warnings. @throws OperatingError unless the pool has taken the whole file */
export async function applyAgain(
  output: Output,
  client: DaemonClient,
  file: string,
  env: NodeJS.ProcessEnv,
): Promise<void> {
  const path = pathOfFile(file);
  const found = path === undefined ? undefined : await stat(path).catch(ignoreAbsent);
  // A pipe that was read to its end would look like an empty file.
  if (path === undefined || found?.isFile() === false) {
    refuse('EINVAL', 'the configuration is not a regular file, so it cannot be read again');
  }
  const config = await readServerFile(output, file, env);
  const { applyConfig } = await import('../apply/apply-config.js');
  const { report, error } = await applyConfig(output, client, config, { atStart: true });
  output.warnings(report.warnings);
  if (error !== undefined) refuse(error.code, `${NOT_ALL_APPLIED}: ${error.message}`);
}
