/** Compares output with the manual's by its shape: the words and the order of lines, but not the values or spacing. */

const UNIT = '(?:[KMGTP]i?B|B|µs|ms|s|min|h|d|%)';

/** What differs between two runs. An earlier pattern takes precedence. */
const VALUES: readonly RegExp[] = [
  // A secret is long and has both cases, unlike the manual's paths.
  /(?<![\w+/-])(?=[\w+/-]*[A-Z])(?=[\w+/-]*[a-z])[\w+/-]{32,}=*/g,
  // Access keys, recovery keys and ids may happen to have no digit.
  /\b[A-Z\d]{16,}\b/g,
  /\b[A-Z\d]{4,}(?:-[A-Z\d]{2,}){3,}\b/g,
  /\b[a-f\d]{6,}(?:-[a-f\d]{4,})*\b/g,
  /\b(?:(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun),? +(?:\d+ )?)?(?:Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec) +\d+/g,
  // A key's fingerprint has four groups.
  /\b[a-f\d]{4}(?:-[a-f\d]{4}){3}\b/g,
  // A duration has one part or two.
  /\b\d+ (?:d \d+ h|h \d+ min|min \d+ s)\b/g,
  new RegExp(`\\b\\d[\\d.,]* ${UNIT}(?!\\w)`, 'g'),
  /\w*\d\w*/g,
  /just now|# ago/g,
  // The parts of a decimal, a date or an address are one value.
  /#(?:[.,:-]#)+/g,
];

function shapeOfLine(line: string): string {
  const withoutValues = VALUES.reduce((text, value) => text.replace(value, '#'), line);
  // A noun follows its number, as in "1 entry" and "2 entries".
  const singular = withoutValues.replace(/ies\b/g, 'y').replace(/(?<=[a-z]{3})s\b/g, '');
  return singular.replace(/\s+/g, ' ').trim();
}

function shapeOfLines(text: string): string[] {
  const shapes = text.split('\n').map(shapeOfLine);
  return shapes.filter((shape) => shape !== '');
}

export function escapeRegExp(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
}

function patternOfLine(shape: string): string {
  if (shape === '...') {
    return '(?:.*\\n)*?';
  }
  const literals = shape.split(/ ?\.\.\. ?/).map(escapeRegExp);
  // The page may wrap a long line.
  return `${literals.join('.*')}[\\n ]`;
}

/** In `shown`, a line of `...` stands for any number of lines, and `...` within a line for any part of that line. */
export function hasShape(printed: string, shown: string): boolean {
  const pattern = shapeOfLines(shown).map(patternOfLine).join('');
  const lines = shapeOfLines(printed).map((shape) => `${shape}\n`);
  return new RegExp(`^${pattern}$`).test(lines.join(''));
}
