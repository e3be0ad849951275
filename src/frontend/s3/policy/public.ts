/** Decides whether a bucket policy is public, in the sense of Block Public Access. */
import type { PolicyCondition } from './conditions.js';
import type { Policy } from './document.js';
import type { ConditionKey } from './keys.js';
import { parseNetwork } from './scalars.js';

/** The widest ranges that AWS does not count as public. */
const IPV4_PREFIX_BITS_MIN = 8;
const IPV6_PREFIX_BITS_MIN = 32;

/** The keys that identify a caller, and which a caller cannot choose. */
const IDENTIFYING = new Set<ConditionKey>(['aws:principalarn', 'aws:principalaccount', 'aws:userid', 'aws:username']);

/** Negations, IfExists and ForAllValues are absent, because they hold for a request without the key. */
const MATCHING = /^(ForAnyValue:)?(StringEquals|StringEqualsIgnoreCase|StringLike|ArnEquals|ArnLike)$/;

function isNarrow(range: string): boolean {
  const network = parseNetwork(range);
  return (
    network !== undefined &&
    network.prefixBits >= (network.groups.length === 2 ? IPV4_PREFIX_BITS_MIN : IPV6_PREFIX_BITS_MIN)
  );
}

/** An unsigned request has the user ID and the account "anonymous". */
function isFixedIdentity(value: string): boolean {
  return !/[*?]|\$\{|^anonymous$/i.test(value);
}

function confines({ operator, key, values }: PolicyCondition): boolean {
  if (key === 'aws:sourceip') return /^(ForAnyValue:)?IpAddress$/.test(operator) && values.every(isNarrow);
  return IDENTIFYING.has(key) && MATCHING.test(operator) && values.every(isFixedIdentity);
}

/**
 * A policy is public if it allows something to `*` without a condition that confines it to fixed callers or networks.
 */
export function isPublic({ statements }: Policy): boolean {
  return statements.some(
    ({ effect, principals, conditions }) =>
      effect === 'Allow' && principals?.everyone === true && !conditions.some(confines),
  );
}
