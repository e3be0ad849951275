/** Loads the TLS certificate and its key, and loads them again when their files change. */
import type { Buffer } from 'node:buffer';
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { readFile, stat } from 'node:fs/promises';
import { createSecureContext } from 'node:tls';
import type { Cancel } from '../../../base/async/clock.js';
import { OperatingError, asOperatingError } from '../../../base/errors.js';
import { asUtf8 } from '../../../base/values/text.js';
import type { S3ServerOptions } from '../api/server.js';
import type { KeyPair } from '../api/shared-load.js';
import { CERTIFICATE_BYTES_MAX, CERTIFICATE_CHECK_MS } from '../protocol/limits.js';

type Paths = NonNullable<S3ServerOptions['tls']>;

async function readPem(path: string): Promise<Buffer> {
  try {
    const status = await stat(path);
    if (status.isFile() && status.size > 0 && status.size <= CERTIFICATE_BYTES_MAX) return asUtf8(await readFile(path));
  } catch (error) {
    const { code } = asOperatingError(error);
    throw new OperatingError(code, `cannot read ${path} (${code})`, { path, cause: error });
  }
  throw new OperatingError('EINVAL', `${path} is not a PEM file`, { path });
}

/** @throws OperatingError */
function validate(pair: KeyPair, paths: Paths): void {
  let problem = 'the key does not belong to the certificate';
  try {
    // An empty passphrase keeps OpenSSL from asking for one.
    createSecureContext({ ...pair, passphrase: '' });
    // OpenSSL accepts a key of another type than the certificate's, and then fails every handshake.
    if (new X509Certificate(pair.cert).checkPrivateKey(createPrivateKey(pair.key))) return;
  } catch (error) {
    problem = asOperatingError(error).message;
  }
  throw new OperatingError('EINVAL', `cannot use the certificate ${paths.cert} with the key ${paths.key}: ${problem}`, {
    hint: 'Both files must be in PEM format, and the key must not be encrypted.',
  });
}

async function readPair(paths: Paths): Promise<KeyPair> {
  return { cert: await readPem(paths.cert), key: await readPem(paths.key) };
}

/** @throws OperatingError */
export async function loadKeyPair(paths: Paths): Promise<KeyPair> {
  const pair = await readPair(paths);
  validate(pair, paths);
  return pair;
}

/**
 * Passes each new valid pair to `use`. The contents are compared, because renewal tools replace files, links or entire
 * directories.
 */
export function watchKeyPair(
  paths: Paths,
  first: KeyPair,
  { clock, log }: Pick<S3ServerOptions, 'clock' | 'log'>,
  use: (pair: KeyPair) => void,
): Cancel {
  let current = first;
  let reported = '';
  let stopped = false;
  const check = async (): Promise<void> => {
    try {
      const pair = await readPair(paths);
      if (!stopped && !(pair.cert.equals(current.cert) && pair.key.equals(current.key))) {
        validate(pair, paths);
        current = pair;
        use(current);
        log('info', 'the S3 server has loaded a new certificate', { path: paths.cert });
      }
      reported = '';
    } catch (error) {
      const { message } = asOperatingError(error);
      if (message !== reported) log('warn', `the S3 server keeps its old certificate: ${message}`);
      reported = message;
    }
    if (!stopped) cancel = clock.after(CERTIFICATE_CHECK_MS, () => void check());
  };
  let cancel = clock.after(CERTIFICATE_CHECK_MS, () => void check());
  return () => {
    stopped = true;
    cancel();
  };
}
