/** Quotes text for the scripts that Ostraka writes. */

/** Quotes a word for sh(1), bash and zsh. */
export function shellWord(word: string): string {
  return `'${word.replaceAll("'", "'\\''")}'`;
}
