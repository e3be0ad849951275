/** Builds command lines. */

type Word = string | number | readonly string[];

/** Splits a command line at its spaces. A value is never split, and an array gives a word for each item. */
export function words(literals: TemplateStringsArray, ...values: readonly Word[]): string[] {
  const raw = literals.map((literal) => literal.replace(/\s+/g, '\0'));
  const texts = values.map((value) => [value].flat().join('\0'));
  const line = String.raw({ raw }, ...texts);
  return line.split('\0').filter((word) => word !== '');
}

/** Repeats an option for each value. */
export const each = (option: string, values: readonly string[]): string[] => values.flatMap((value) => [option, value]);
