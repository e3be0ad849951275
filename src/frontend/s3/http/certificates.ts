/** Loads the TLS certificate and its key, and loads them again when their files change. */
import type { Buffer } from 'node:buffer';
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { readFile, stat } from 'node:fs/promises';
import { createSecureContext } from 'node:tls';
import type { Cancel } from '../../../base/async/clock.js';
import { Mutex } from '../../../base/async/mutex.js';
import { OperatingError, asOperatingError } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import { asUtf8 } from '../../../base/values/text.js';
import type { S3ServerOptions } from '../api/server.js';
import type { TlsKeyPair } from '../api/shared-load.js';

/** The interval at which the certificate's files are compared with those in use. */
export const CERTIFICATE_CHECK_MS = 2000;
/** The largest certificate chain or key. Real ones have a few KiB. */
const CERTIFICATE_BYTES_MAX = 1 * MiB;

type Paths = NonNullable<S3ServerOptions['tls']>;

/** Loads a pair if its files have changed. Resolves with the problem if they cannot be used. */
type Check = () => Promise<string | undefined>;

/** The checks of the servers that this process runs. */
const checks = new Set<Check>();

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
function validate(pair: TlsKeyPair, paths: Paths): void {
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

async function readPair(paths: Paths): Promise<TlsKeyPair> {
  return { cert: await readPem(paths.cert), key: await readPem(paths.key) };
}

/** Reads and validates a certificate and its key. @throws OperatingError */
async function loadKeyPair(paths: Paths): Promise<TlsKeyPair> {
  const pair = await readPair(paths);
  validate(pair, paths);
  return pair;
}

/**
 * Passes each new valid pair to `use`. The contents are compared, because renewal tools replace files, links or entire
 * directories.
 */
function watchKeyPair(
  paths: Paths,
  first: TlsKeyPair,
  { clock, log }: Pick<S3ServerOptions, 'clock' | 'log'>,
  use: (pair: TlsKeyPair) => void,
): Cancel {
  let current = first;
  let reported: string | undefined;
  let stopped = false;
  // A slow check must not bring back a pair that a later one has replaced.
  const checking = new Mutex();
  const loadIfChanged = async (): Promise<void> => {
    const pair = await readPair(paths);
    if (stopped || (pair.cert.equals(current.cert) && pair.key.equals(current.key))) return;
    validate(pair, paths);
    current = pair;
    use(current);
    log('info', 'the S3 server has loaded a new certificate', { path: paths.cert });
  };
  const check: Check = () =>
    checking.enqueue(loadIfChanged).then(
      () => undefined,
      (error: unknown) => asOperatingError(error).message,
    );
  const poll = async (): Promise<void> => {
    const problem = await check();
    if (problem !== undefined && problem !== reported) {
      log('warn', `the S3 server keeps its old certificate: ${problem}`);
    }
    reported = problem;
    if (!stopped) cancel = clock.after(CERTIFICATE_CHECK_MS, () => void poll());
  };
  let cancel = clock.after(CERTIFICATE_CHECK_MS, () => void poll());
  checks.add(check);
  return () => {
    stopped = true;
    checks.delete(check);
    cancel();
  };
}

/** The certificate of a server. It passes each valid pair to `use`. */
export class ServerCertificate {
  #paths: Paths | undefined;
  #stopWatching: Cancel | undefined;

  constructor(
    private readonly options: Pick<S3ServerOptions, 'clock' | 'log'>,
    private readonly use: (pair: TlsKeyPair) => void,
  ) {}

  /** Loads and watches these files in place of the earlier ones. @throws OperatingError; the earlier ones then stay */
  async follow(paths: Paths): Promise<void> {
    if (paths.cert === this.#paths?.cert && paths.key === this.#paths.key) return;
    const pair = await loadKeyPair(paths);
    this.close();
    this.use(pair);
    this.#paths = paths;
    this.#stopWatching = watchKeyPair(paths, pair, this.options, this.use);
  }

  close(): void {
    this.#stopWatching?.();
  }
}

/** Checks the files of all servers of this process now. Returns why some keep their old certificates. */
export async function reloadKeyPairs(): Promise<string[]> {
  const problems = await Promise.all([...checks].map((check) => check()));
  return [...new Set(problems)].filter((problem) => problem !== undefined);
}
