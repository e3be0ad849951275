/** SHA-256 for short texts. */
import { createHash } from 'node:crypto';

export const sha256Of = (text: string): Buffer => createHash('sha256').update(text).digest();
