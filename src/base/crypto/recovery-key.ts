/**
 * The text of a recovery key: eight groups of five characters in Crockford's Base32. They encode 22 random bytes and
 * the first 3 bytes of their SHA-256, which reveal a typing error.
 */
import { Buffer } from 'node:buffer';
import { createHash } from 'node:crypto';
import type { Random } from '../async/clock.js';

const ALPHABET = '0123456789ABCDEFGHJKMNPQRSTVWXYZ';
const RANDOM_BYTES = 22;
const CHECK_BYTES = 3;
const CHARACTERS = 40;
/** Text that has up to this many characters too many or too few still counts as a mistyped recovery key. */
const SLIPS_MAX = 5;

function checkOf(bytes: Uint8Array): Buffer {
  return createHash('sha256').update(bytes).digest().subarray(0, CHECK_BYTES);
}

export function newRecoveryKey(random: Random): string {
  const bytes = random.bytes(RANDOM_BYTES);
  const digits = BigInt(`0x${Buffer.concat([bytes, checkOf(bytes)]).toString('hex')}`).toString(32);
  const text = digits.padStart(CHARACTERS, '0').replace(/./g, (digit) => ALPHABET.charAt(parseInt(digit, 32)));
  return text.replace(/.{5}(?!$)/g, '$&-');
}

/**
 * Returns the random bytes of a recovery key. Case, spaces and dashes do not matter, and O, I and L are read as 0 and
 * 1.
 * @returns 'mistyped' if the text only resembles a recovery key, and undefined if it does not
 */
export function parseRecoveryKey(text: string): Buffer | 'mistyped' | undefined {
  const groups = text.toUpperCase().split(/[\s\p{Pd}\u2212_.]+/u);
  const plain = groups.join('').replaceAll('O', '0').replace(/[IL]/g, '1');
  if (Math.abs(plain.length - CHARACTERS) > SLIPS_MAX || !/^[0-9A-Z]+$/.test(plain)) return undefined;
  if (plain.length === CHARACTERS && !plain.includes('U')) {
    let value = 0n;
    for (const character of plain) value = value * 32n + BigInt(ALPHABET.indexOf(character));
    const all = Buffer.from(value.toString(16).padStart(2 * (RANDOM_BYTES + CHECK_BYTES), '0'), 'hex');
    const bytes = all.subarray(0, RANDOM_BYTES);
    if (checkOf(bytes).equals(all.subarray(RANDOM_BYTES))) return bytes;
  }
  return 'mistyped';
}
