/** Reads a machine's certificates and password for etcd, and reads them again when etcd may have refused them. */
import type { Buffer } from 'node:buffer';
import { readFile } from 'node:fs/promises';
import { createSecureContext } from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import type { Clock } from '../../base/async/clock.js';
import { certificateValidity } from '../../base/crypto/authorities.js';
import { asOperatingError, OperatingError, refuse } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { asUtf8, decodeText, trimInvisible } from '../../base/values/text.js';
import type { EtcdSettings } from '../../pool/config/etcd-settings.js';

/** After a failure the certificates and the password are read again, but not more often than this. */
export const ETCD_REREAD_MS = 500;

/** The certificates and the login with which this machine connects to etcd. */
export interface EtcdAccess {
  /** Without a CA file, the system's authorities are trusted. */
  readonly tls: Readonly<Record<'ca' | 'cert' | 'key', Buffer | undefined>> | undefined;
  readonly login: { readonly name: string; readonly password: string } | undefined;
}

async function read(what: string, path: string | undefined): Promise<Buffer | undefined> {
  if (path === undefined) return undefined;
  return readFile(path).then(asUtf8, (thrown: unknown) => {
    const { code, message } = asOperatingError(thrown);
    throw new OperatingError(code, `cannot read etcd's ${what}: ${message}`, { path });
  });
}

async function readTls({ caFile, certFile, keyFile }: EtcdSettings): Promise<EtcdAccess['tls']> {
  if ((caFile ?? certFile ?? keyFile) === undefined) return undefined;
  if ((certFile === undefined) !== (keyFile === undefined)) {
    refuse('EINVAL', 'give --etcd-cert and --etcd-key together');
  }
  const ca = await read('CA file', caFile);
  const cert = await read('client certificate', certFile);
  const key = await read('client key', keyFile);
  if (ca?.includes('-----BEGIN ') === false) refuse('EINVAL', `${caFile ?? ''} holds no certificate in PEM format`);
  try {
    createSecureContext({ ca, cert, key });
    // An empty file, as a renewal leaves it for a moment, passes the test above.
    if (cert?.length === 0 || key?.length === 0) throw new Error('a file is empty');
    if (cert !== undefined) certificateValidity(cert);
  } catch (thrown) {
    refuse(
      'EINVAL',
      `${certFile ?? ''} and ${keyFile ?? ''} are not a certificate and its key: ${asOperatingError(thrown).message}`,
    );
  }
  return { ca, cert, key };
}

async function readLogin({ user, passwordFile }: EtcdSettings): Promise<EtcdAccess['login']> {
  if ((user === undefined) !== (passwordFile === undefined)) {
    refuse('EINVAL', 'give --etcd-user and --etcd-password-file together');
  }
  const saved = await read('password file', passwordFile);
  if (user === undefined || saved === undefined) return undefined;
  const text = decodeText(saved);
  if (text === undefined) refuse('EINVAL', `etcd's password file ${passwordFile ?? ''} is not text in UTF-8`);
  if (trimInvisible(text) === '') refuse('EINVAL', `etcd's password file ${passwordFile ?? ''} is empty`);
  // etcd has the password already, so spaces around it may belong to it.
  return { name: user, password: text.replace(/(?<![\r\n])[\r\n]+$/, '') };
}

const readAccess = async (settings: EtcdSettings): Promise<EtcdAccess> => ({
  tls: await readTls(settings),
  login: await readLogin(settings),
});

export class Credentials {
  #access: EtcdAccess;
  #readMs = -Infinity;
  #reading: Promise<void> | undefined;
  /** Why the files could not be used when they were last read. The earlier contents then stay in force. */
  #unreadable: string | undefined;

  private constructor(
    private readonly settings: EtcdSettings,
    access: EtcdAccess,
    private readonly clock: Clock,
    private readonly log: Log | undefined,
  ) {
    this.#access = access;
  }

  /** @throws OperatingError if a file cannot be read, or holds the wrong thing */
  static async read(settings: EtcdSettings, clock: Clock, log: Log | undefined): Promise<Credentials> {
    return new Credentials(settings, await readAccess(settings), clock, log);
  }

  /** The present certificates and password for etcd. The result is another object once a file has changed. */
  get access(): EtcdAccess {
    return this.#access;
  }

  /** Why etcd must refuse the client certificate. Under TLS 1.3 a refusal often looks like a broken connection. */
  get certificateFault(): string | undefined {
    const chain = this.#access.tls?.cert;
    if (chain === undefined) return undefined;
    const { validFrom, validTo } = certificateValidity(chain);
    const nowMs = this.clock.now().seconds * 1000;
    let state = '';
    if (nowMs > Date.parse(validTo)) state = `expired on ${validTo}`;
    else if (nowMs < Date.parse(validFrom)) state = `is valid only from ${validFrom}`;
    if (state === '') return undefined;
    return `the client certificate from ${this.settings.certFile ?? ''} ${state}${this.#unreadable === undefined ? '' : `, and ${this.#unreadable}`}`;
  }

  /** Reads the files again, unless that was done just now. It never rejects. */
  async refresh(): Promise<void> {
    if (this.clock.monotonicMs() - this.#readMs >= ETCD_REREAD_MS) {
      this.#reading ??= this.#read().finally(() => (this.#reading = undefined));
    }
    await this.#reading;
  }

  async #read(): Promise<void> {
    this.#readMs = this.clock.monotonicMs();
    try {
      const access = await readAccess(this.settings);
      this.#unreadable = undefined;
      if (isDeepStrictEqual(access, this.#access)) return;
      this.#access = access;
      this.log?.('info', 'the certificates or the password for etcd have changed, and are used from now on');
    } catch (thrown) {
      const { message } = asOperatingError(thrown);
      if (message !== this.#unreadable) this.log?.('warn', `the earlier credentials for etcd stay in use: ${message}`);
      this.#unreadable = message;
    }
  }
}
