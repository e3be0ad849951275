/**
 * Hashes the password of a person, with scrypt. One hash takes 32 MiB and about a tenth of a second, on a thread of
 * Node's pool.
 */
import { Buffer } from 'node:buffer';
import { scrypt, timingSafeEqual } from 'node:crypto';

const COST = { N: 2 ** 15, r: 8, p: 1, maxmem: 2 ** 26 };
const HASH_BYTES = 32;

/**
 * Returns hexadecimal digits. A browser may compose accents in another way than a terminal, and a paste may bring
 * spaces.
 */
export function hashPassword(password: string, salt: string): Promise<string> {
  return new Promise((resolve, reject) => {
    scrypt(password.trim().normalize(), salt, HASH_BYTES, COST, (error, hash) =>
      error ? reject(error) : resolve(hash.toString('hex')),
    );
  });
}

/** Resolves with true if the password has this hash. The hashes are compared in constant time. */
export async function isPassword(password: string, salt: string, hash: string): Promise<boolean> {
  return timingSafeEqual(Buffer.from(await hashPassword(password, salt)), Buffer.from(hash));
}
