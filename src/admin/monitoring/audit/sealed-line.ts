/** Encrypts the lines of an encrypted pool's audit log, each by itself (I13). A sealed line is {"sealed":"BASE64"}. */
import { Buffer } from 'node:buffer';
import type { MessageCipher } from '../../../base/crypto/message-cipher.js';
import type { AuditLineKind } from './line.js';

const PREFIX = '{"sealed":"';
const SUFFIX = '"}';

/**
 * Encrypts a line.
 * @param text a line with its line feed
 */
export function sealLine(cipher: MessageCipher, kind: AuditLineKind, text: string): string {
  return `${PREFIX}${cipher.seal(Buffer.from(text.slice(0, -1)), Buffer.from(kind)).toString('base64')}${SUFFIX}\n`;
}

export function isSealedLine(text: string): boolean {
  return text.startsWith(PREFIX);
}

/**
 * Decrypts a line. Returns undefined if it is torn or altered.
 * @param text a sealed line without its line feed
 */
export function unsealLine(cipher: MessageCipher, kind: AuditLineKind, text: string): string | undefined {
  return cipher.unseal(Buffer.from(text.slice(PREFIX.length, -SUFFIX.length), 'base64'), Buffer.from(kind))?.toString();
}
