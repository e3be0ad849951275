/** Reads the certificates of a TLS client: its own, and those of the authorities that it is to trust. */
import { X509Certificate } from 'node:crypto';
import { readFile, stat } from 'node:fs/promises';
import { asOperatingError, OperatingError } from '../errors.js';
import { MiB } from '../limits.js';
import { asUtf8 } from '../values/text.js';

/** Debian's bundle of all public authorities has about 200 KiB. */
const AUTHORITIES_BYTES_MAX = 4 * MiB;

/** Returns the file's PEM text. @throws OperatingError EINVAL if it holds no certificate, or the error of reading it */
export async function readAuthorities(path: string): Promise<string> {
  const hint = 'Give a file with the PEM certificate of the authority.';
  try {
    const found = await stat(path);
    const isPlausible = found.isFile() && found.size <= AUTHORITIES_BYTES_MAX;
    const text = isPlausible ? asUtf8(await readFile(path)).toString() : '';
    if (text.includes('-----BEGIN CERTIFICATE-----')) return text;
  } catch (thrown) {
    throw new OperatingError(
      'EINVAL',
      `the certificate authority cannot be read: ${asOperatingError(thrown).message}`,
      { path, hint },
    );
  }
  throw new OperatingError('EINVAL', 'this file holds no certificate', { path, hint });
}

/** Returns when the first certificate of a chain in PEM begins and ceases to be valid. @throws Error if it is none */
export function certificateValidity(chain: Uint8Array): Pick<X509Certificate, 'validFrom' | 'validTo'> {
  return new X509Certificate(chain);
}

/** Returns true if the code of a socket's error means a failure of TLS or of a certificate. */
export const isTlsFailure = (code: string): boolean =>
  /CERT|SELF_SIGNED|UNABLE_TO_|^ERR_TLS|^ERR_SSL|^EPROTO$/.test(code);

/** Returns the message of a connection's error, with the reason in place of OpenSSL's record of the error. */
export function withoutOpenSslRecord(message: string): string {
  const [record, reason] = /(?:write EPROTO )?\w+:error:\w+:SSL routines:\w*:([^:]+):[^]*/.exec(message) ?? [];
  if (record === undefined || reason === undefined) return message;
  const isPlain = /^(wrong version number|packet length too long)$/.test(reason);
  return message.replace(record, isPlain ? 'the server does not use TLS on this port' : `TLS has failed: ${reason}`);
}
