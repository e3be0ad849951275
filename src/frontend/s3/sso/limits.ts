/** The limits of single sign-on. */
import { KiB } from '../../../base/limits.js';

/**
 * The longest session token. It fits a header of the 8 KiB that common proxies allow, and holds 200 groups that are
 * named by UUIDs.
 */
export const WEB_TOKEN_CHARS_MAX = 7 * KiB;

/** The time for one request to a provider, with all of its response. Clients of STS wait longer than two of these. */
export const PROVIDER_TIMEOUT_MS = 8000;
/** The largest response of a provider. Real documents and key sets have a few KiB. */
export const PROVIDER_RESPONSE_BYTES_MAX = 256 * KiB;
/**
 * Anyone can send a token with an unknown key, so the keys are fetched at most this often. The same holds after a
 * failure.
 */
export const REFETCH_MS_MIN = 10_000;
/**
 * The age at which a provider's keys are fetched again. The old ones are still used meanwhile, so that a slow provider
 * delays nobody.
 */
export const KEYS_FRESH_MS = 5 * 60_000;
/** The age at which a provider's keys are no longer used, because it may have withdrawn them. */
export const KEYS_USABLE_MS = 3_600_000;
