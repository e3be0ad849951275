/**
 * The name and the password with which the operator signs in to the console. One row of the index holds the name and a
 * scrypt hash.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { systemRandom } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { hashPassword, isPassword } from '../../base/crypto/password-hash.js';
import { text } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { readOnlyError, type IndexStore } from '../../metadata/index/api/index-store.js';
import { encodeSetting, jsonSetting, operatorKey } from '../../metadata/index/schema/pool-rows.js';
import { KEY_ID } from '../../engine/namespace/api/accounts.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** The length of the operator's password, which is that of an S3 secret. */
const PASSWORD_BYTES = { min: 8, max: 256 } as const;
/** The sign-ins that wait for the hash of their password. They take a second together. */
const PASSWORD_CHECKS_MAX = 8;
const SALT_BYTES = 32;

const hex = v.pipe(text, v.regex(/^[\da-f]{64}$/));
const accountSchema = v.object({ name: text, salt: hex, scrypt: hex });
/** `revoked` has the earlier root credentials of a server whose S3 key was revoked, newest first. */
const rowSchema = v.object({ ...accountSchema.entries, revoked: v.optional(v.array(accountSchema)) });
const REVOKED_MAX = 16;

/**
 * Validates the operator's user name and password. The rules are those of an access key, because a server's root user
 * is one too. No message repeats a value.
 * @throws OperatingError EINVAL
 */
export function checkOperator(name: string, password: string): void {
  if (!KEY_ID.test(name)) {
    refuse('EINVAL', 'the user name is not valid', 'Use 3 to 128 letters, digits and the characters _ + . @ -');
  }
  const trimmedBytes = Buffer.byteLength(password.trim());
  const bytes = Buffer.byteLength(password);
  if (trimmedBytes < PASSWORD_BYTES.min || bytes > PASSWORD_BYTES.max || /\p{Cc}/u.test(password)) {
    refuse('EINVAL', `the password must be one line of ${PASSWORD_BYTES.min} to ${PASSWORD_BYTES.max} bytes`);
  }
}

export class OperatorAccount {
  /** Counts the changes in this process. A session that began with the password ends with the next one. */
  revision = 0;
  readonly #hashing = new Mutex();
  #checks = 0;

  constructor(private readonly index: Pick<IndexStore, 'get' | 'transact' | 'durable' | 'writable'>) {}

  async name(): Promise<string | undefined> {
    return (await jsonSetting(this.index, operatorKey(), rowSchema))?.name;
  }

  /** @throws OperatingError EAGAIN if too many checks are waiting */
  async accepts(name: string, password: string): Promise<boolean> {
    const row = await jsonSetting(this.index, operatorKey(), rowSchema);
    if (row?.name !== name.trim()) return false;
    if (this.#checks >= PASSWORD_CHECKS_MAX) {
      refuse('EAGAIN', 'too many sign-ins are being checked', 'Try again in a moment.');
    }
    this.#checks++;
    return this.#hashing.enqueue(() => isPassword(password, row.salt, row.scrypt)).finally(() => this.#checks--);
  }

  /** Remembers that the S3 key of the present credentials was revoked. */
  async markRevoked(): Promise<void> {
    const row = await jsonSetting(this.index, operatorKey(), rowSchema);
    if (row === undefined) return;
    const { revoked = [], ...account } = row;
    const marked = { ...account, revoked: [account, ...revoked].slice(0, REVOKED_MAX) };
    await this.index.transact((tx) => tx.put(operatorKey(), encodeSetting(JSON.stringify(marked))));
  }

  async wasRevoked(name: string, password: string): Promise<boolean> {
    const row = await jsonSetting(this.index, operatorKey(), rowSchema);
    for (const each of row?.revoked ?? []) {
      if (each.name === name && (await isPassword(password, each.salt, each.scrypt))) return true;
    }
    return false;
  }

  /** Resolves when the change is durable. Without credentials, the account is removed. @throws OperatingError */
  async set(wanted?: { readonly name: string; readonly password: string }): Promise<void> {
    if (wanted !== undefined) checkOperator(wanted.name, wanted.password);
    if (!this.index.writable) throw readOnlyError('EROFS');
    const salt = Buffer.from(systemRandom.bytes(SALT_BYTES)).toString('hex');
    const earlier = await jsonSetting(this.index, operatorKey(), rowSchema).catch(ignoreAsUnknown);
    const row = wanted && {
      revoked: earlier?.revoked,
      name: wanted.name,
      salt,
      scrypt: await hashPassword(wanted.password, salt),
    };
    await this.index.transact((tx) =>
      row ? tx.put(operatorKey(), encodeSetting(JSON.stringify(row))) : tx.delete(operatorKey()),
    );
    this.revision++;
    await this.index.durable();
  }
}
