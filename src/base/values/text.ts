/** Text as editors save it. */

/** Removes the byte order mark with which some editors begin a file. JSON.parse refuses it. */
export function withoutByteOrderMark(text: string): string {
  return text.replace(/^\uFEFF/, '');
}
