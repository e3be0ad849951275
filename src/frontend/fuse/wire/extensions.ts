/**
 * Decodes the extensions that the kernel appends to requests that create an inode. Each is a record with a size and a
 * type, padded to eight bytes. A type up to SECURITY_CONTEXTS_MAX is a count of security contexts, one per security
 * module, each of which is the name and value of an extended attribute. We request no other types and ignore them.
 */
import { Buffer } from 'node:buffer';
import { DecodeError } from '../../../base/data/bytes.js';
import type { SecurityContext } from '../../../engine/namespace/api/namespace.js';
import { SECURITY_CONTEXTS_MAX } from './protocol.js';
import type { FuseRequest } from './request.js';

const HEADER_BYTES = 8;
const NONE: readonly SecurityContext[] = [];

function padded(bytes: number): number {
  return (bytes + 7) & ~7;
}

/**
 * Returns copies of the labels that security modules give to the new inode, and checks that nothing else follows the
 * body.
 * @param bodyBytes the length of the operation's own arguments
 * @throws DecodeError
 */
export function decodeSecurityContexts(request: FuseRequest, bodyBytes: number): readonly SecurityContext[] {
  if (request.extensionBytes === 0 && request.bodyBytes === bodyBytes) return NONE;
  if (request.extensionBytes === 0) return decodeUnannounced(request.view(bodyBytes, request.bodyBytes - bodyBytes));
  request.exactly(bodyBytes);
  const bytes = request.extensions();
  const contexts: SecurityContext[] = [];
  for (let at = 0; at < bytes.length;) {
    const size = bytes.readUInt32LE(at);
    const type = bytes.readUInt32LE(at + 4);
    if (size < HEADER_BYTES || at + size > bytes.length) throw new DecodeError(`extension of ${size} bytes`);
    if (type <= SECURITY_CONTEXTS_MAX) decodeContexts(bytes.subarray(at + HEADER_BYTES, at + size), type, contexts);
    at += padded(size);
  }
  return contexts;
}

/**
 * Linux 5.17 to 6.2 append one record of security contexts, without padding, and leave `total_extlen` at zero. Linux
 * 6.2 and 6.3 both speak protocol 7.38, so only the request itself shows which form it has.
 */
function decodeUnannounced(bytes: Buffer): readonly SecurityContext[] {
  if (
    bytes.length < HEADER_BYTES ||
    bytes.readUInt32LE(0) !== bytes.length ||
    bytes.readUInt32LE(4) > SECURITY_CONTEXTS_MAX
  ) {
    throw new DecodeError(`${bytes.length} bytes follow the body and are not a security context`);
  }
  const contexts: SecurityContext[] = [];
  decodeContexts(bytes.subarray(HEADER_BYTES), bytes.readUInt32LE(4), contexts);
  return contexts;
}

function decodeContexts(bytes: Buffer, count: number, contexts: SecurityContext[]): void {
  let at = 0;
  for (let i = 0; i < count; i++) {
    if (at + HEADER_BYTES > bytes.length) throw new DecodeError('security context without a header');
    const valueBytes = bytes.readUInt32LE(at);
    const nameAt = at + HEADER_BYTES;
    const nameEnd = bytes.indexOf(0, nameAt);
    const end = nameEnd + 1 + valueBytes;
    if (nameEnd <= nameAt || end > bytes.length) throw new DecodeError(`security context of ${valueBytes} bytes`);
    const name = bytes.toString('latin1', nameAt, nameEnd);
    if (!name.startsWith('security.')) {
      throw new DecodeError('security context whose name does not start with "security."');
    }
    contexts.push({ name, value: Buffer.from(bytes.subarray(nameEnd + 1, end)) });
    at = padded(end);
  }
}
