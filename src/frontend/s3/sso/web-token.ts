/**
 * Issues and opens the session tokens of persons. A token is stateless, and has the form web.PROVIDER.BOX, with both
 * parts in base64url:
 *
 *   PROVIDER  the provider's name
 *   BOX       a nonce of 12 bytes, `WebClaims` as JSON compressed with DEFLATE and encrypted with AES-256-GCM, and the
 *             tag of 16 bytes
 *
 * The claims are encrypted because a presigned URL contains the token. The key and the temporary secret are HMACs under
 * the provider's `tokenSecret`, so all tokens end with their provider. A change of this format needs new labels, which
 * make older tokens invalid.
 */
import { Buffer } from 'node:buffer';
import { createCipheriv, createDecipheriv, createHmac } from 'node:crypto';
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { must } from '../../../base/assert.js';
import type { Random } from '../../../base/async/clock.js';
import { crashOnBug } from '../../../base/errors.js';
import type { AccountView, Provider } from '../../../engine/namespace/api/accounts.js';
import { WEB_TOKEN_CHARS_MAX } from './limits.js';

export const WEB_TOKEN_PREFIX = 'web.';

const NONCE_BYTES = 12;
const TAG_BYTES = 16;
/** The length of a secret on AWS. */
const SECRET_CHARS = 40;
const KEY_ID_ALPHABET = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567';

/** What a person's session token says about the session. */
export interface WebClaims {
  /** The temporary access key. */
  readonly keyId: string;
  readonly issuedSeconds: number;
  readonly expiresSeconds: number;
  /** The claims of the provider's token. */
  readonly claims: readonly (readonly [string, string | readonly string[]])[];
  /** What the person had at first. The session ends if one of them goes missing, because it may have held a Deny. */
  readonly groups: readonly string[];
  readonly policies: readonly string[];
  readonly role?: { readonly name: string; readonly id: string; readonly session: string } | undefined;
  /** The inline and the stored session policies. */
  readonly policy?: string | undefined;
  readonly policyNames: readonly string[];
}

/** A person's session token, with what it stands for. */
export interface WebToken {
  readonly text: string;
  /** The secret of the temporary access key. */
  readonly secret: string;
  readonly claims: WebClaims;
  /** The provider, as it was when the token was issued or opened. */
  readonly provider: Provider;
}

export function newTemporaryKeyId(random: Random): string {
  return `ASIA${Array.from(random.bytes(16), (byte) => KEY_ID_ALPHABET.charAt(byte % KEY_ID_ALPHABET.length)).join('')}`;
}

/** Derives 32 bytes that only the server can know. The caller has checked that the provider's secrets are readable. */
export function derive({ secrets }: Provider, label: string, text = ''): Buffer {
  return createHmac('sha256', must(secrets, 'the secrets are readable').tokenSecret)
    .update(`${label}\n${text}`)
    .digest();
}

const cipherKey = (provider: Provider): Buffer => derive(provider, 'ostraka web token 1');

/** A secret that began with a hyphen would look like an option on a command line. */
const secretOf = (provider: Provider, { keyId }: WebClaims): string =>
  derive(provider, 'ostraka web secret 1', keyId).toString('base64url').slice(0, SECRET_CHARS).replaceAll('-', '+');

/**
 * Returns a session token for a person, with the claims encrypted. The caller must refuse a result that is longer than
 * WEB_TOKEN_CHARS_MAX.
 */
export function issueWebToken(provider: Provider, claims: WebClaims, random: Random): WebToken {
  const nonce = random.bytes(NONCE_BYTES);
  const cipher = createCipheriv('aes-256-gcm', cipherKey(provider), nonce);
  const compressed = deflateRawSync(JSON.stringify(claims));
  const box = Buffer.concat([nonce, cipher.update(compressed), cipher.final(), cipher.getAuthTag()]);
  const text = `${WEB_TOKEN_PREFIX}${Buffer.from(provider.name).toString('base64url')}.${box.toString('base64url')}`;
  return { text, secret: secretOf(provider, claims), claims, provider };
}

/**
 * Decrypts a person's session token. Returns undefined unless `issueWebToken` made this text for a provider that still
 * exists. Checks no times.
 */
export function openWebToken(accounts: Pick<AccountView, 'provider'>, text: string): WebToken | undefined {
  const [, name = '', packed = ''] =
    (text.length > WEB_TOKEN_CHARS_MAX ? null : /^web\.([\w-]+)\.([\w-]+)$/.exec(text)) ?? [];
  const provider = accounts.provider(Buffer.from(name, 'base64url').toString());
  const box = Buffer.from(packed, 'base64url');
  if (provider?.secrets === undefined || box.length <= NONCE_BYTES + TAG_BYTES) return undefined;
  const decipher = createDecipheriv('aes-256-gcm', cipherKey(provider), box.subarray(0, NONCE_BYTES)).setAuthTag(
    box.subarray(-TAG_BYTES),
  );
  const compressed = decipher.update(box.subarray(NONCE_BYTES, -TAG_BYTES));
  try {
    decipher.final();
  } catch (error) {
    crashOnBug(error);
    return undefined;
  }
  const claims = JSON.parse(inflateRawSync(compressed).toString()) as WebClaims;
  return { text, secret: secretOf(provider, claims), claims, provider };
}
