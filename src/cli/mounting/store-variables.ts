/** Chooses the environment variables with which a service finds the same credentials for its stores as the command that installs it. */
import { resolve } from 'node:path';
import type { Context } from '../shared/context.js';

const FILE_VARIABLES = ['AWS_SHARED_CREDENTIALS_FILE', 'AWS_CONFIG_FILE', 'NODE_EXTRA_CA_CERTS'];
const OTHER_VARIABLES = ['AWS_PROFILE', 'AWS_EC2_METADATA_DISABLED'];

/** Keys are never among them, because every user can read a unit. */
export function storeVariables({ output }: Pick<Context, 'output'>): Record<string, string> {
  if ((process.env.AWS_SECRET_ACCESS_KEY ?? '') !== '')
    output.warning('the service will not get the keys in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Put them into ~/.aws/credentials.');
  const found: Record<string, string> = {};
  for (const name of [...FILE_VARIABLES, ...OTHER_VARIABLES]) {
    const value = process.env[name] ?? '';
    if (value !== '') found[name] = FILE_VARIABLES.includes(name) && !value.startsWith('~/') ? resolve(value) : value;
  }
  return found;
}
