/** Makes and compares the secrets of links, sessions and /metrics. */
import { Buffer } from 'node:buffer';
import { createHash } from 'node:crypto';
import type { Random } from '../../../base/async/clock.js';

export function newSecret(random: Random): string {
  return Buffer.from(random.bytes(32)).toString('base64url');
}

/**
 * Returns the SHA-256 of a secret. Secrets are stored and compared as digests, so the time of a comparison reveals
 * nothing about them.
 */
export function digestSecret(secret: string): string {
  return createHash('sha256').update(secret).digest('hex');
}
