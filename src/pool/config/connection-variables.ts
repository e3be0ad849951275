/**
 * The environment variables with which outgoing connections find their credentials, certificate authorities and
 * proxies.
 */
import { resolve } from 'node:path';

const FILES = [
  'AWS_SHARED_CREDENTIALS_FILE',
  'AWS_CONFIG_FILE',
  'NODE_EXTRA_CA_CERTS',
  'SSL_CERT_FILE',
  'SSL_CERT_DIR',
];
const OTHERS = ['AWS_PROFILE', 'AWS_EC2_METADATA_DISABLED'];
export const PROXY_VARIABLES = ['HTTPS_PROXY', 'HTTP_PROXY', 'NO_PROXY', 'https_proxy', 'http_proxy', 'no_proxy'];

/** Returns the names of the proxy variables that hold a password. */
export const secretVariables = (environment: NodeJS.ProcessEnv): string[] =>
  PROXY_VARIABLES.filter((name) => environment[name]?.includes('@'));

/**
 * Returns the connection variables that are set and hold no secret, with paths that do not depend on the working
 * directory.
 */
export function connectionVariables(environment: NodeJS.ProcessEnv): Record<string, string> {
  return Object.fromEntries(
    [...FILES, ...OTHERS, ...PROXY_VARIABLES].flatMap((name) => {
      const value = secretVariables(environment).includes(name) ? undefined : environment[name];
      return value ? [[name, FILES.includes(name) && !value.startsWith('~/') ? resolve(value) : value]] : [];
    }),
  );
}
