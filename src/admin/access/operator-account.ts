/** The name and the password with which the operator signs in to the console. One row of the index holds the name and a scrypt hash. */
import { Buffer } from 'node:buffer';
import { scrypt, timingSafeEqual } from 'node:crypto';
import * as v from 'valibot';
import { systemRandom } from '../../base/async/clock.js';
import { Mutex } from '../../base/async/mutex.js';
import { text } from '../../base/data/schemas.js';
import { refuse } from '../../base/errors.js';
import { readOnlyError, type IndexStore } from '../../index/api/index-store.js';
import { encodeSetting, jsonSetting, operatorKey } from '../../index/schema/pool-rows.js';
import { KEY_ID } from '../../namespace/api/accounts.js';
import { PASSWORD_BYTES, PASSWORD_CHECKS_MAX } from '../limits.js';

/** One hash takes 32 MiB and about a tenth of a second, on a thread of the pool. */
const COST = { N: 2 ** 15, r: 8, p: 1, maxmem: 2 ** 26 };
const HASH_BYTES = 32;

const hex = v.pipe(text, v.regex(/^[\da-f]{64}$/));
const rowSchema = v.object({ name: text, salt: hex, scrypt: hex });

/** A browser may compose accents in another way than a terminal, and a paste may bring spaces. */
function hashOf(password: string, salt: string): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    scrypt(password.trim().normalize(), salt, HASH_BYTES, COST, (error, hash) => (error === null ? resolve(hash) : reject(error)));
  });
}

/** The rules are those of an access key, because a server's root user is one too. No message repeats a value. @throws OperatingError EINVAL */
export function checkOperator(name: string, password: string): void {
  if (!KEY_ID.test(name)) refuse('EINVAL', 'the user name is not valid', 'Use 3 to 128 letters, digits and the characters _ + . @ -');
  const [least, most] = [Buffer.byteLength(password.trim()), Buffer.byteLength(password)];
  if (least < PASSWORD_BYTES.min || most > PASSWORD_BYTES.max || /\p{Cc}/u.test(password))
    refuse('EINVAL', `the password must be one line of ${PASSWORD_BYTES.min} to ${PASSWORD_BYTES.max} bytes`);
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
    if (this.#checks >= PASSWORD_CHECKS_MAX) refuse('EAGAIN', 'too many sign-ins are being checked', 'Try again in a moment.');
    this.#checks++;
    const hash = await this.#hashing.enqueue(() => hashOf(password, row.salt)).finally(() => this.#checks--);
    return timingSafeEqual(hash, Buffer.from(row.scrypt, 'hex'));
  }

  /** Resolves when the change is durable. Without credentials, the account is removed. @throws OperatingError */
  async set(wanted?: { readonly name: string; readonly password: string }): Promise<void> {
    if (wanted !== undefined) checkOperator(wanted.name, wanted.password);
    if (!this.index.writable) throw readOnlyError('EROFS');
    const salt = Buffer.from(systemRandom.bytes(HASH_BYTES)).toString('hex');
    const row = wanted && { name: wanted.name, salt, scrypt: (await hashOf(wanted.password, salt)).toString('hex') };
    await this.index.transact((tx) => (row ? tx.put(operatorKey(), encodeSetting(JSON.stringify(row))) : tx.delete(operatorKey())));
    this.revision++;
    await this.index.durable();
  }
}
