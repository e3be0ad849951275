/**
 * The command's output. Results go to standard output, warnings and errors to standard error. Every method escapes
 * control characters and newlines, also in a pipe, which may end at a terminal. A verb therefore prints names as they
 * are, and cannot forget to escape one.
 */
import { Buffer } from 'node:buffer';
import { OperatingError, refuse } from '../../base/errors.js';
import { decodeName, printable, printableJson } from '../../base/printable.js';
import { withSnakeCase } from '../../admin/monitoring/api/json.js';
import { progressView, type ProgressBarState, type ProgressView } from './progress.js';
import { tableLines } from './table.js';
import { createColours, terminalColumns, render, wrapWords, type Colours, type TextSink } from './terminal.js';

/** The width of the labels of `field`. */
const LABEL_COLUMNS = 10;

/** A cell of a table. A missing value is shown as a dash. */
export type Cell = string | number | null | undefined;
/** Values by their labels. Those that are no text are left out. */
export type Labelled = Readonly<Record<string, string | false | null | undefined>>;

export class Output {
  readonly colours: Colours;
  /** Set if `--json` was given. Standard output then receives only the JSON document, and text results are dropped. */
  wantsJson = false;
  /** Set by a server, which goes on if its output cannot be written, as after its terminal has closed. */
  isLog = false;
  /** See `forPart`. */
  document: unknown;
  #isPart = false;
  #beforeText: (() => void) | undefined;
  readonly #errorColours: Colours;
  #progress: ProgressView | undefined;

  constructor(
    private readonly out: TextSink = process.stdout,
    private readonly errors: TextSink = process.stderr,
    private readonly env: NodeJS.ProcessEnv = process.env,
  ) {
    this.colours = createColours(out, env);
    this.#errorColours = createColours(errors, env);
  }

  /**
   * Returns the output of one part of a command, which keeps its JSON document in `document` instead of printing it.
   * @param beforeText is called before each text
   */
  forPart(beforeText?: () => void): Output {
    const output = new Output(this.out, this.errors, this.env);
    output.wantsJson = this.wantsJson;
    output.#isPart = true;
    output.#beforeText = beforeText;
    return output;
  }

  /** Prints exactly one line. */
  line(text = ''): void {
    this.#printRendered([render(text)]);
  }

  lines(texts: readonly string[]): void {
    this.#printRendered(texts.map(render));
  }

  /** Prints a line that the JSON document does not replace. With `--json` it goes to standard error. */
  remark(text: string): void {
    if (this.wantsJson) this.note(text);
    else this.line(text);
  }

  /** Prints a labelled value, wrapped on a terminal. */
  field(label: string, text: string): void {
    const lines = this.#wrapLines(text, LABEL_COLUMNS + 2);
    this.#printRendered(lines.map((line, i) => `${render(i === 0 ? label : '').padStart(LABEL_COLUMNS)}  ${line}`));
  }

  fields(fields: Labelled): void {
    for (const [label, text] of Object.entries(fields)) {
      if (typeof text === 'string') this.field(label, text);
    }
  }

  /** Prints sentences, wrapped on a terminal. A command that the user should copy belongs in `line`. */
  paragraph(text: string, indent = 0): void {
    this.#printRendered(this.#wrapLines(text, indent).map((line) => ' '.repeat(indent) + line));
  }

  /**
   * Prints the text of a file, such as a unit, whose format has already quoted the names in it. Only a terminal gets it
   * escaped.
   */
  fileText(text: string): void {
    const lines = text.split('\n');
    this.#printRendered(this.out.isTTY === true ? lines.map(printable) : lines);
  }

  /** Prints a JSON document with snake_case field names. */
  json(value: unknown): void {
    if (this.#isPart) {
      this.document = withSnakeCase(value);
      return;
    }
    const text = JSON.stringify(withSnakeCase(value), undefined, 2);
    this.#write(this.out, `${printableJson(text)}\n`);
  }

  /** Prints one of a series of JSON documents, on one line. */
  jsonLine(value: unknown): void {
    const text = JSON.stringify(withSnakeCase(value));
    this.#write(this.out, `${printableJson(text)}\n`);
  }

  /**
   * Prints the next items of a JSON array that is too long to keep in memory, one on each line, if `--json` was given.
   * @param before the number of items printed so far
   * @param last closes the array
   */
  jsonItems(items: readonly unknown[], before: number, last: boolean): void {
    if (!this.wantsJson) return;
    if (this.#isPart) {
      this.document ??= [];
      (this.document as unknown[]).push(...items);
      return;
    }
    const texts = items.map((item, i) => {
      const separator = before + i === 0 ? '[' : ',';
      return `${separator}\n  ${printableJson(JSON.stringify(withSnakeCase(item)))}`;
    });
    const isEmpty = before + items.length === 0;
    if (last) texts.push(isEmpty ? '[]\n' : '\n]\n');
    this.#write(this.out, texts.join(''));
  }

  /** Waits for a slow reader of standard output. Node would otherwise buffer a pipe's output without limit. */
  async drained(): Promise<void> {
    if (this.out.writableNeedDrain === true) await new Promise<void>((resolve) => this.out.write('', resolve));
  }

  /** Prints the command's JSON document if `--json` was given. */
  result(value: unknown): void {
    if (this.wantsJson) this.json(value);
  }

  /** Prints progress. It goes to standard error, so that results can be piped. */
  note(text: string): void {
    this.#printErrors([text]);
  }

  /** Shows the progress of long work, until the next output or the end of the command. */
  progress(label: string, progress: Omit<ProgressBarState, 'label'>): void {
    this.#beforeText?.();
    this.#progress ??= progressView(this.errors);
    this.#progress.show({ label, ...progress });
  }

  endProgress(): void {
    this.#progress?.end();
  }

  /** Whether the reader of standard output has exited, as head(1) does. */
  get readerGone(): boolean {
    return this.out.writable === false;
  }

  /** Whether a person can see a question and answer it. */
  get interactive(): boolean {
    return process.stdin.isTTY && this.errors.isTTY === true;
  }

  /** Asks on standard error, and reads one line. Resolves with undefined at the end of the input. */
  async ask(question: string): Promise<string | undefined> {
    const { createInterface } = await import('node:readline');
    this.#write(this.errors, render(question));
    // The terminal itself edits the line, and Ctrl-C ends the process as usual.
    const lines = createInterface({ input: process.stdin, terminal: false });
    try {
      for await (const line of lines) return line.trim();
    } finally {
      lines.close();
    }
    this.note('');
    return undefined;
  }

  /** Works like `ask`, but the terminal does not show the answer, and spaces around it are kept. */
  async askSecret(question: string): Promise<string | undefined> {
    const { readHiddenLine } = await import('../keys/hidden-line.js');
    const line = await readHiddenLine(() => this.#write(this.errors, render(question)));
    this.note('');
    return line;
  }

  warning(text: string): void {
    this.#printErrors([`${this.#errorColours.yellow('warning:')} ${text}`]);
  }

  warnings(texts: readonly string[]): void {
    for (const text of texts) this.warning(text);
  }

  /** Prints a list as JSON, as a table, or as the sentence `empty`. */
  list<T>(
    items: readonly T[],
    empty: string,
    head: readonly string[],
    rowOf: (item: T) => readonly Cell[],
    right?: number[],
  ): void {
    if (this.wantsJson) this.json(items);
    else if (items.length === 0) this.line(empty);
    else this.table(head, items.map(rowOf), right);
  }

  /**
   * Prints a table with headings and no borders. Its first column must identify the row.
   * @param right the indexes of the right-aligned columns
   * @param prose the index of the last column, if it holds sentences
   */
  table(
    head: readonly string[],
    rows: readonly (readonly Cell[])[],
    right: readonly number[] = [],
    prose?: number,
  ): void {
    const rendered = [head.map(this.colours.bold), ...rows].map((row) =>
      row.map((cell) => render(String(cell ?? '-'))),
    );
    // In a pipe a row stays on one line, so that grep and awk find it.
    const columns = this.out.isTTY === true ? terminalColumns(this.out, this.env) : Infinity;
    this.#printRendered(tableLines(rendered, { columns, right, prose }));
  }

  /** Prints a usage error of commander, whose last line may be a suggestion. */
  usageError(text: string): void {
    const [, message = '', suggestion] = /^([^]*?)(?:\n(\(Did you mean [^\n]*\)))?\n?$/.exec(text) ?? [];
    this.#printErrors(suggestion === undefined ? [message] : [message, suggestion]);
  }

  /** @throws OperatingError EINVAL if standard output is a terminal */
  refuseBinaryOnTerminal(hint: string): void {
    if (this.out.isTTY === true) refuse('EINVAL', 'binary data is not written to a terminal', hint);
  }

  /**
   * Prints an error: its message, the disk and path unless they appear twice already, and the remedy. For a bug it
   * prints the stack.
   */
  error(thrown: unknown): void {
    const red = this.#errorColours.red('ostraka:');
    if (!(thrown instanceof OperatingError)) {
      this.#printErrors([`${red} internal error: ${String(thrown)}`, ...stackFrames(thrown)]);
      return;
    }
    const { message, disk, path, hint } = thrown;
    const lines = [`${red} ${message}`];
    const told = `${message} ${hint ?? ''}`;
    const showsPath = path !== undefined && path !== disk && mentions(told, path) < 2;
    if (disk !== undefined && mentions(showsPath ? `${told} ${path}` : told, disk) < 2) lines.push(`  disk: ${disk}`);
    if (showsPath) lines.push(`  path: ${path}`);
    if (hint !== undefined) lines.push(`  what to do: ${hint}`);
    this.#printErrors(lines);
  }

  /** In a pipe a sentence stays on one line, so that grep finds it. */
  #wrapLines(text: string, indent: number): string[] {
    return this.out.isTTY === true
      ? wrapWords(render(text), terminalColumns(this.out, this.env) - indent)
      : [render(text)];
  }

  #write(sink: TextSink, text: string): void {
    if (text !== '') {
      this.endProgress();
      this.#beforeText?.();
    }
    sink.write(text);
  }

  #printErrors(lines: readonly string[]): void {
    this.#write(this.errors, lines.map((line) => `${render(line)}\n`).join(''));
  }

  #printRendered(lines: readonly string[]): void {
    if (!this.wantsJson) this.#write(this.out, lines.map((line) => `${line}\n`).join(''));
  }
}

/** Returns the lines of a stack trace after the error's message, which may itself have several lines. */
function stackFrames(thrown: unknown): string[] {
  if (!(thrown instanceof Error)) return [];
  const { stack = '', message } = thrown;
  const messageEnd = stack.indexOf(message) + message.length;
  return stack.slice(messageEnd).split('\n').slice(1);
}

/** What stands before and after a path in a sentence, unless it is only a part of another path. */
const BEFORE_PATH = /(^|[\s'"(])$/;
const AFTER_PATH = /^($|[\s'"):,;/]|\.( |$))/;

/** Counts how often the text names a path, or a file below it. */
function mentions(text: string, path: string): number {
  const pieces = text.split(path);
  const whole = pieces.slice(1).filter((after, i) => BEFORE_PATH.test(pieces[i] ?? '') && AFTER_PATH.test(after));
  return whole.length;
}

/** Converts paths from the index's form (one character for each byte) to text with a leading slash. */
export function typedPaths(paths: readonly string[]): string[] {
  return paths.map((path) => `/${decodeName(Buffer.from(path, 'latin1'))}`);
}
