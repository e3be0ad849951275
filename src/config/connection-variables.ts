/** The environment variables with which outgoing connections find their credentials and certificate authorities. None holds a secret. */
import { resolve } from 'node:path';

const FILES = ['AWS_SHARED_CREDENTIALS_FILE', 'AWS_CONFIG_FILE', 'NODE_EXTRA_CA_CERTS', 'SSL_CERT_FILE', 'SSL_CERT_DIR'];
const OTHERS = ['AWS_PROFILE', 'AWS_EC2_METADATA_DISABLED'];

/** Returns those that are set, with paths that do not depend on the working directory. */
export function connectionVariables(environment: NodeJS.ProcessEnv): Record<string, string> {
  return Object.fromEntries(
    [...FILES, ...OTHERS].flatMap((name) => {
      const value = environment[name];
      return value ? [[name, FILES.includes(name) && !value.startsWith('~/') ? resolve(value) : value]] : [];
    }),
  );
}
