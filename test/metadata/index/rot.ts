/** Damages files in place, as a failing disk would. */
import { closeSync, openSync, readFileSync, writeSync } from 'node:fs';

export function overwrite(path: string, offset: number, bytes: Uint8Array): void {
  const descriptor = openSync(path, 'r+');
  try {
    writeSync(descriptor, bytes, 0, bytes.length, offset);
  } finally {
    closeSync(descriptor);
  }
}

export function flipBit(path: string, offset: number): void {
  overwrite(path, offset, Uint8Array.of(readFileSync(path).readUInt8(offset) ^ 1));
}

/** Flips a bit in every occurrence of `text`. @throws if there is none */
export function rot(path: string, text: Buffer | string): void {
  const content = readFileSync(path);
  if (!content.includes(text)) throw new Error(`${path} does not contain what is to be damaged`);
  for (let at = content.indexOf(text); at >= 0; at = content.indexOf(text, at + 1)) {
    overwrite(path, at, Uint8Array.of(content.readUInt8(at) ^ 1));
  }
}
