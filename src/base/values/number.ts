/**
 * Numbers and counts, as people type them in different countries. The other parsers of this folder build on them.
 *
 * Every parser returns undefined for text that is not such a value, so that the caller can name the option and its
 * range. For text with two plausible meanings it throws an OperatingError (EINVAL) that shows a spelling for each.
 */
import { OperatingError } from '../errors.js';

/** Longer text is no value. The limit also bounds the time that the patterns take. */
const TEXT_CHARACTERS_MAX = 100;

/** Matches the characters of a number. `readNumber` decides whether they form one. */
export const NUMBER = String.raw`[.,]?\d(?:[.,_'\u2019 ]?\d)*`;

/**
 * Removes surrounding white space, and turns full-width digits, no-break spaces and the like into their plain forms.
 */
export function plainText(text: string): string {
  return text.length > TEXT_CHARACTERS_MAX ? '' : text.normalize('NFKC').trim().replace(/\s+/g, ' ');
}

/** Returns the error for text that has two plausible meanings. */
export function ambiguous(text: string, reason: string, one: string, other: string): OperatingError {
  return new OperatingError('EINVAL', `"${text}" is ambiguous: ${reason}`, { hint: `Write ${one} or ${other}.` });
}

/**
 * Converts the digits and separators that `NUMBER` matched. A single point is always a decimal point.
 * @param text the whole value, for the message
 * @param indivisible the number counts things that have no fractions, so "1,500" can only mean 1500
 */
export function readNumber(digits: string, text: string, indivisible = false): number | undefined {
  if (/^[1-9]\d{0,2},\d{3}$/.test(digits)) {
    const decimal = Number(digits.replace(',', '.'));
    const grouped = Number(digits.replace(',', ''));
    if (indivisible) return grouped;
    const spell = (value: number): string => plainText(text).replace(digits, String(value));
    throw ambiguous(text, 'the comma may mark decimals or thousands', spell(decimal), spell(grouped));
  }
  if (/^(\d*[.,])?\d+$/.test(digits)) return Number(digits.replace(',', '.'));
  const [, integer, separator = '', fraction = '0'] =
    /^([1-9]\d{0,2}([.,_'\u2019 ])\d{3}(?:\2\d{3})*)(?:(?!\2)[.,](\d+))?$/.exec(digits) ?? [];
  return integer === undefined ? undefined : Number(`${integer.replaceAll(separator, '')}.${fraction}`);
}

/** Splits text such as "1.5 GiB" into its number and its unit, which may be empty. */
export function splitUnit(text: string): { readonly digits: string; readonly unit: string } | undefined {
  const [, digits, unit] = new RegExp(`^(${NUMBER}) ?([a-z]*)$`, 'i').exec(plainText(text)) ?? [];
  return digits === undefined || unit === undefined ? undefined : { digits, unit };
}

/** Returns whether the text asks for no limit. Tables print a dash for that. */
export function isUnlimited(text: string): boolean {
  return /^(none|unlimited|-)$/i.test(plainText(text));
}

/**
 * Parses a count such as 100000, 100,000, 100k or 1.5M. The suffixes k, M, G and T are powers of 1000; Ki, Mi, Gi and
 * Ti of 1024.
 */
export function parseCount(text: string): number | undefined {
  const parts = splitUnit(text);
  const [known, prefix, binary] = /^(?:([kmgt])(i)?)?$/.exec(parts?.unit.toLowerCase() ?? '') ?? [];
  if (parts === undefined || known === undefined) return undefined;
  const { digits, unit } = parts;
  if (unit === '' && /^[1-9]\d{0,2}\.000$/.test(digits)) {
    throw ambiguous(text, 'the point may mark decimals or thousands', digits.slice(0, -4), digits.replace('.', ''));
  }
  const factor = (binary === undefined ? 1000 : 1024) ** (prefix === undefined ? 0 : 'kmgt'.indexOf(prefix) + 1);
  const exact = (readNumber(digits, text, unit === '') ?? NaN) * factor;
  const count = Math.round(exact);
  // The product may be off in its last bit, as 1.001 * 1000 is.
  return Number.isSafeInteger(count) && Math.abs(exact - count) <= count * Number.EPSILON ? count : undefined;
}
