/** Writes real output into a page, below the commands that show none yet. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/package-root.js';
import { parseExamples } from './examples.js';

const LINE_LENGTH_MAX = 120;

/** Removes the padding that the test's long paths have left between the columns. */
function narrowTable(table: string): string {
  let rows = table.split('\n');
  const width = Math.max(...rows.map((row) => row.length));
  for (let column = width; column > 0; column--) {
    const isPadding = rows.every((row) => row.slice(column, column + 3).trim() === '');
    if (isPadding) {
      rows = rows.map((row) => row.slice(0, column) + row.slice(column + 1));
    }
  }
  return rows.join('\n');
}

/** Wraps a long line, but not between a number and its unit. */
function wrap(line: string): string[] {
  const head = /^.{40,99}\D(?= )/.exec(line)?.[0];
  const isTableRow = /\S {2}.*\S {2}/.test(line);
  if (line.length <= LINE_LENGTH_MAX || isTableRow || head === undefined) {
    return [line];
  }
  return [head, ...wrap(line.slice(head.length + 1))];
}

/** Lays out output for a page. */
export function layOut(output: string): string[] {
  const narrowed = output.trimEnd().replace(/^.*\S {2}.*(?:\n.*\S {2}.*)*/gm, narrowTable);
  return narrowed.split('\n').flatMap(wrap);
}

/** @param position counts the page's commands from 0. The page is read again, because its writer may be editing it. */
export async function record(page: string, position: number, command: string, output: string): Promise<void> {
  const path = join(packageRoot, page);
  const text = await readFile(path, 'utf8');
  const example = parseExamples(text)[position];
  if (example?.command !== command || example.output.join('') !== '') {
    return;
  }
  const lines = text.split('\n');
  const recorded = layOut(output).map((line) => (example.indent + line).trimEnd());
  lines.splice(example.line, 0, ...recorded);
  await writeFile(path, lines.join('\n'));
}
