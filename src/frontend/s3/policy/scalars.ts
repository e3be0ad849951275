/** Parses the numbers, dates and IP addresses of conditions. Each parser returns undefined for text of another form. */
import { isIPv4, isIPv6 } from 'node:net';

/** The longest number, date or address. Longer text is not parsed. */
const SCALAR_CHARS_MAX = 64;

export function parseNumber(text: string): number | undefined {
  return text.length <= SCALAR_CHARS_MAX && /^[+-]?\d+(\.\d+)?$/.test(text) ? Number(text) : undefined;
}

const ISO_TIME = /^(\d{4}-\d\d)(?:-(\d\d)(?:T(\d\d:\d\d(?::\d\d(?:\.\d+)?)?)(Z|[+-]\d\d:?\d\d)?)?)?$/;

/** Parses epoch seconds, or the W3C profile of ISO 8601, into milliseconds. A time without a zone is in UTC. */
export function parseTime(text: string): number | undefined {
  if (text.length > SCALAR_CHARS_MAX) return undefined;
  const seconds = parseNumber(text);
  if (seconds !== undefined) return Math.round(seconds * 1000);
  const [, month, day = '01', time = '00:00', zone = 'Z'] = ISO_TIME.exec(text) ?? [];
  if (month === undefined) return undefined;
  // Date.parse takes February 30 for a day in March.
  if (Number(day) > 28 && new Date(`${month}-${day}`).getUTCDate() !== Number(day)) return undefined;
  const ms = Date.parse(`${month}-${day}T${time}${zone}`);
  return Number.isNaN(ms) ? undefined : ms;
}

const GROUP_BITS = 16;
const MAPPED_PREFIX = [0, 0, 0, 0, 0, 0xffff];

/** A range of addresses. A single address is a range whose prefix has all its bits. */
export interface Network {
  /** Two groups of 16 bits for IPv4, and eight for IPv6. */
  readonly groups: readonly number[];
  readonly prefixBits: number;
}

function groupsOfIPv4(text: string): number[] {
  const [a = 0, b = 0, c = 0, d = 0] = text.split('.').map(Number);
  return [a * 256 + b, c * 256 + d];
}

function groupsOfIPv6(text: string): number[] {
  const parse = (side: string): number[] =>
    side === ''
      ? []
      : side.split(':').flatMap((group) => (group.includes('.') ? groupsOfIPv4(group) : parseInt(group, 16)));
  const [head = [], tail = []] = text.split('::').map(parse);
  return [...head, ...Array<number>(8 - head.length - tail.length).fill(0), ...tail];
}

/**
 * Parses ADDRESS or ADDRESS/BITS. An IPv4 address that is mapped into IPv6 counts as IPv4, and a zone such as `%eth0`
 * is ignored.
 */
export function parseNetwork(text: string): Network | undefined {
  if (text.length > SCALAR_CHARS_MAX) return undefined;
  const [, address = '', bits] = /^([^/%]+)(?:%[^/]+|\/(\d{1,3}))?$/.exec(text) ?? [];
  let groups: number[] | undefined;
  if (isIPv4(address)) groups = groupsOfIPv4(address);
  else if (isIPv6(address)) groups = groupsOfIPv6(address);
  if (groups === undefined) return undefined;
  const prefixBits = bits === undefined ? groups.length * GROUP_BITS : Number(bits);
  if (prefixBits > groups.length * GROUP_BITS) return undefined;
  const mappedBits = MAPPED_PREFIX.length * GROUP_BITS;
  const isMapped = prefixBits >= mappedBits && MAPPED_PREFIX.every((group, i) => groups[i] === group);
  return isMapped
    ? { groups: groups.slice(MAPPED_PREFIX.length), prefixBits: prefixBits - mappedBits }
    : { groups, prefixBits };
}

export function isWithin(inner: Network, outer: Network): boolean {
  if (inner.groups.length !== outer.groups.length || inner.prefixBits < outer.prefixBits) return false;
  for (let i = 0, bits = outer.prefixBits; bits > 0; i++, bits -= GROUP_BITS) {
    if (((inner.groups[i] ?? 0) ^ (outer.groups[i] ?? 0)) >> Math.max(0, GROUP_BITS - bits) !== 0) return false;
  }
  return true;
}
