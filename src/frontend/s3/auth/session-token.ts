/**
 * Issues and opens session tokens. A token is stateless, and has the form KEY.CLAIMS.MAC, with each part in base64url:
 *
 *   KEY     the id of the permanent access key that obtained it
 *   CLAIMS  `SessionClaims` as JSON, compressed with DEFLATE; they are not encrypted
 *   MAC     the HMAC-SHA256 of the text "KEY.CLAIMS" under that key's `tokenSecret`
 *
 * The temporary secret is another HMAC of the same text. `tokenSecret` never leaves the server, so even the holder of
 * the permanent key can neither make nor alter a token. A change of this format needs new labels, which make older
 * tokens invalid.
 */
import { Buffer } from 'node:buffer';
import { createHmac, timingSafeEqual } from 'node:crypto';
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { assert } from '../../../base/assert.js';
import type { AccessKey, AccountView } from '../../../engine/namespace/api/accounts.js';

/**
 * The longest token. It fits a URL or a header of the 8 KiB that common proxies allow, and holds any policy of 2,048
 * ASCII characters.
 */
export const TOKEN_CHARS_MAX = 4096;

const LABELS = { token: 'ostraka session token 1', secret: 'ostraka session secret 1' } as const;
/** The length of a secret on AWS. */
const SECRET_CHARS = 40;

/** What a session token says about its temporary credentials. */
export interface SessionClaims {
  /** The temporary access key. */
  readonly keyId: string;
  readonly issuedSeconds: number;
  readonly expiresSeconds: number;
  /** `byTrust` is false if one of the user's policies allowed the role. */
  readonly role?:
    { readonly name: string; readonly id: string; readonly session: string; readonly byTrust: boolean } | undefined;
  /** The document of the inline session policy. */
  readonly policy?: string | undefined;
  /** Stored session policies are only named, so that the token does not reveal their documents. */
  readonly policyNames: readonly string[];
}

export interface SessionToken {
  readonly text: string;
  /** The secret of the temporary access key. */
  readonly secret: string;
  readonly claims: SessionClaims;
  /** The permanent key, as it was when the token was issued or opened. */
  readonly key: AccessKey;
}

function mac({ tokenSecret }: AccessKey, purpose: keyof typeof LABELS, signed: string): string {
  assert(tokenSecret !== '', 'the key has a secret for tokens');
  return createHmac('sha256', tokenSecret).update(`${LABELS[purpose]}\n${signed}`).digest('base64url');
}

/** A secret that began with a hyphen would look like an option on a command line. */
const secretOf = (key: AccessKey, signed: string): string =>
  mac(key, 'secret', signed).slice(0, SECRET_CHARS).replaceAll('-', '+');

/**
 * Returns a session token with these claims, authenticated by a permanent key. The caller must refuse a result that is
 * longer than TOKEN_CHARS_MAX.
 */
export function issueToken(key: AccessKey, claims: SessionClaims): SessionToken {
  const signed = `${Buffer.from(key.id).toString('base64url')}.${deflateRawSync(JSON.stringify(claims)).toString('base64url')}`;
  return { text: `${signed}.${mac(key, 'token', signed)}`, secret: secretOf(key, signed), claims, key };
}

/**
 * Verifies and decodes a session token. Returns undefined unless `issueToken` made this text for a key that still
 * exists. Checks neither times nor states.
 */
export function openToken(accounts: Pick<AccountView, 'accessKey'>, text: string): SessionToken | undefined {
  const parts = text.length > TOKEN_CHARS_MAX ? null : /^(([\w-]+)\.([\w-]+))\.([\w-]{43})$/.exec(text);
  if (parts === null) return undefined;
  const [, signed = '', id = '', packed = '', provided = ''] = parts;
  const key = accounts.accessKey(Buffer.from(id, 'base64url').toString());
  if (key === undefined || key.tokenSecret === '') return undefined;
  if (!timingSafeEqual(Buffer.from(mac(key, 'token', signed)), Buffer.from(provided))) return undefined;
  const claims = JSON.parse(inflateRawSync(Buffer.from(packed, 'base64url')).toString()) as SessionClaims;
  return { text, secret: secretOf(key, signed), claims, key };
}
