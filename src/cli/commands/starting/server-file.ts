/** Reads and applies the file of `ostraka server --config`, at the start and at each reload. */
import { stat } from 'node:fs/promises';
import type { DaemonClient } from '../../../admin/operations.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { ignoreAbsent } from '../../../base/expected-errors.js';
import { pathOfFile } from '../../input/saved-file.js';
import type { Output } from '../../shared/output.js';
import type { Config } from '../apply/config-file.js';

const NOT_ALL_APPLIED = 'not all of the file was applied';

export async function readServerFile(output: Output, file: string, env: NodeJS.ProcessEnv): Promise<Config> {
  const { readConfig } = await import('../apply/config-file.js');
  return readConfig(output, file, env);
}

/**
 * Applies the file when the server starts, and returns warnings.
 * @param config the reason why the file cannot be used, if so
 * @throws OperatingError if the file is not applied, and the pool has nothing to serve
 */
export async function applyAtStart(
  output: Output,
  client: DaemonClient,
  config: Config | OperatingError,
): Promise<string[]> {
  if (config instanceof OperatingError) {
    const { objects } = await client.request({ verb: 'status' });
    if (objects <= 1) throw config;
    await client.request({ verb: 'server-reload', hasUnusableFile: true });
    return [`the server runs without its file: ${config.message}.`];
  }
  const { applyConfig } = await import('../apply/apply-config.js');
  const { report, error, stopsServer } = await applyConfig(output, client, config, { atStart: true });
  if (error === undefined) return report.warnings;
  const message = `${NOT_ALL_APPLIED}: ${error.message}`;
  if (!stopsServer) return [...report.warnings, `${message}.`];
  output.warnings(report.warnings);
  return refuse(error.code, message, 'Remove the cause, or start with the previous file.');
}

/** @throws OperatingError EINVAL if the file cannot be read a second time */
async function checkRereadable(file: string): Promise<void> {
  const path = pathOfFile(file);
  const found = path === undefined ? undefined : await stat(path).catch(ignoreAbsent);
  // A pipe that was read to its end would look like an empty file.
  if (path === undefined || found?.isFile() === false) {
    refuse('EINVAL', 'the configuration is not a regular file, so it cannot be read again');
  }
}

/** @throws OperatingError if the file as a whole cannot be used */
async function readAgain(output: Output, file: string, env: NodeJS.ProcessEnv): Promise<Config> {
  const config = await readServerFile(output, file, env);
  const { isBlankConfig } = await import('../apply/apply-config.js');
  if (isBlankConfig(config)) refuse('EINVAL', 'the file has no section');
  return config;
}

/**
 * Reads and applies the file again at a reload, and prints warnings.
 * @throws OperatingError unless the pool has taken the whole file
 */
export async function applyAgain(
  output: Output,
  client: DaemonClient,
  file: string,
  env: NodeJS.ProcessEnv,
): Promise<void> {
  await checkRereadable(file);
  const config = await readAgain(output, file, env).catch(async (thrown: unknown) => {
    await client.request({ verb: 'server-reload', hasUnusableFile: true });
    throw thrown;
  });
  const { applyConfig } = await import('../apply/apply-config.js');
  const { report, error, isComplete } = await applyConfig(output, client, config, { atStart: true });
  output.warnings(report.warnings);
  if (error !== undefined) refuse(error.code, `${NOT_ALL_APPLIED}: ${error.message}`);
  if (!isComplete) refuse('EBUSY', NOT_ALL_APPLIED);
}
