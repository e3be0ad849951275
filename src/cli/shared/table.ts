/**
 * Lays out a table within a given width without dropping anything. Columns that do not fit continue in a further block,
 * which repeats the first column. A first column that takes more than half of the width is printed above the rest of
 * its row, as df(1) once did.
 */
import stringWidth from 'fast-string-width';
import { splitToWidth, wrapWords } from './terminal.js';

const GAP = '  ';
/** A column of sentences is wrapped, but never made narrower than this. */
const PROSE_COLUMNS_MIN = 24;

interface TableLayout {
  readonly columns: number;
  /** The indexes of the right-aligned columns. */
  readonly right: readonly number[];
  /** The index of the last column, if it holds sentences that may be wrapped at spaces. */
  readonly prose: number | undefined;
}

interface Column {
  readonly index: number;
  readonly width: number;
}

type Row = readonly string[];

/** Returns the lines of a table. `rows` holds rendered text, and begins with the headings. */
export function tableLines(rows: readonly Row[], layout: TableLayout): string[] {
  const [head = []] = rows;
  const widths = head.map((_, index) => rows.reduce((most, row) => Math.max(most, stringWidth(row[index] ?? '')), 0));
  const [first = 0] = widths;
  const total = widths.reduce((sum, width) => sum + GAP.length + width, -GAP.length);
  const isKeyTooWide = total > layout.columns && first > layout.columns / 2;
  const key = { index: 0, width: isKeyTooWide ? stringWidth(head[0] ?? '') : first };

  const blocks = blocksOf(widths, layout.columns - key.width, layout.prose);
  return blocks.flatMap((block, i) => {
    const lines = rows.flatMap((row) => rowLines(row, key, block, layout));
    return i === 0 ? lines : ['', ...lines];
  });
}

/** Distributes the columns after the first over blocks that are at most `room` wide. */
function blocksOf(widths: readonly number[], room: number, prose: number | undefined): Column[][] {
  let block: Column[] = [];
  const blocks = [block];
  let left = room;
  for (const [index, wanted] of widths.entries()) {
    if (index === 0) continue;
    const needed = index === prose ? Math.min(wanted, PROSE_COLUMNS_MIN) : wanted;
    if (GAP.length + needed > left && block.length > 0) {
      block = [];
      blocks.push(block);
      left = room;
    }
    const width = Math.max(1, Math.min(wanted, left - GAP.length));
    block.push({ index, width });
    left -= GAP.length + width;
  }
  return blocks;
}

function rowLines(row: Row, key: Column, block: readonly Column[], layout: TableLayout): string[] {
  const cell = (index: number, width: number): string[] => {
    const text = row[index] ?? '';
    if (stringWidth(text) <= width) return [text];
    const lines = index === layout.prose ? wrapWords(text, width) : [text];
    return text.includes('\x1b') ? lines : lines.flatMap((line) => splitToWidth(line, width));
  };
  const keyAbove = stringWidth(row[0] ?? '') > key.width;
  const cells = [key, ...block].map(({ index, width }) => ({
    index,
    width,
    lines: index === 0 && keyAbove ? [] : cell(index, width),
  }));
  const height = Math.max(...cells.map((each) => each.lines.length));
  const lines = Array.from({ length: height }, (_, i) => {
    const padded = cells.map((each) => {
      const text = each.lines[i] ?? '';
      const padding = ' '.repeat(Math.max(0, each.width - stringWidth(text)));
      return layout.right.includes(each.index) ? padding + text : text + padding;
    });
    return padded.join(GAP).trimEnd();
  });
  return keyAbove ? [...cell(0, layout.columns), ...lines] : lines;
}
