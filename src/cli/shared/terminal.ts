/** What the command knows about the stream that it prints to: its width, its colours, and which text is safe on it. */
import stringWidth from 'fast-string-width';
import { printable } from '../../base/printable.js';

/** The part of an output stream that the command uses. */
export interface TextSink {
  write(text: string, done?: () => void): unknown;
  readonly writableNeedDrain?: boolean;
  readonly isTTY?: boolean | undefined;
  readonly columns?: number | undefined;
  readonly writable?: boolean;
}

const DEFAULT_COLUMNS = 80;

/** Returns the width of the terminal. Without one it is $COLUMNS, or 80. */
export function terminalColumns(sink: TextSink, env: NodeJS.ProcessEnv): number {
  const given = [sink.isTTY === true ? sink.columns : undefined, Number(env.COLUMNS)];
  return given.find((columns) => columns !== undefined && Number.isInteger(columns) && columns > 0) ?? DEFAULT_COLUMNS;
}

/** The SGR parameters that begin and end each style. */
const STYLES = { bold: [1, 22], red: [31, 39], green: [32, 39], yellow: [33, 39], cyan: [36, 39] } as const;

export type Colours = Readonly<Record<keyof typeof STYLES, (text: string) => string>>;

/**
 * A style is marked with NUL in place of ESC until the text is rendered. No file name, path or argument can contain
 * NUL.
 */
const STYLE_MARK = new RegExp(`\0\\[(${Object.values(STYLES).flat().join('|')})m`);

/**
 * Returns the functions that mark text with a style. They do nothing unless `sink` is a terminal and NO_COLOR is unset.
 */
export function createColours(sink: TextSink, env: NodeJS.ProcessEnv): Colours {
  const enabled = sink.isTTY === true && (env.NO_COLOR ?? '') === '' && env.TERM !== 'dumb';
  const style =
    ([begin, end]: readonly [number, number]) =>
    (text: string): string =>
      enabled ? `\0[${begin}m${text}\0[${end}m` : text;
  const { bold, red, green, yellow, cyan } = STYLES;
  return { bold: style(bold), red: style(red), green: style(green), yellow: style(yellow), cyan: style(cyan) };
}

/**
 * Returns one safe line: the marks of `createColours` become escape sequences, and every other control character is
 * made visible.
 */
export function render(text: string): string {
  return text
    .split(STYLE_MARK)
    .map((piece, i) => (i % 2 === 0 ? printable(piece) : `\x1b[${piece}m`))
    .join('');
}

/** Splits rendered text without colours into pieces of at most `columns` columns. */
export function splitToWidth(text: string, columns: number): string[] {
  const pieces: string[] = [];
  let piece = '';
  let used = 0;
  for (const character of text) {
    const width = stringWidth(character);
    if (used + width > columns && piece !== '') {
      pieces.push(piece);
      piece = '';
      used = 0;
    }
    piece += character;
    used += width;
  }
  return [...pieces, piece];
}

/** Breaks rendered text at spaces into lines of at most `columns` columns. A longer word gets a line of its own. */
export function wrapWords(text: string, columns: number): string[] {
  const lines: string[] = [];
  let line: string | undefined;
  for (const word of text.split(' ')) {
    if (line === undefined) {
      line = word;
    } else if (stringWidth(line) + 1 + stringWidth(word) <= columns) {
      line += ` ${word}`;
    } else {
      lines.push(line);
      line = word;
    }
  }
  return [...lines, line ?? ''];
}
