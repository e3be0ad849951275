/**
 * The command's output. Results go to standard output, warnings and errors to standard error. Colours are used only on a terminal, and
 * never with NO_COLOR.
 */
import { Buffer } from 'node:buffer';
import Table from 'cli-table3';
import pc from 'picocolors';
import { OperatingError } from '../../base/errors.js';

export interface TextSink {
  write(text: string): unknown;
  readonly isTTY?: boolean | undefined;
}

type Colours = ReturnType<typeof pc.createColors>;

function coloursFor(sink: TextSink, env: NodeJS.ProcessEnv): Colours {
  return pc.createColors(sink.isTTY === true && (env.NO_COLOR ?? '') === '' && env.TERM !== 'dumb');
}

// eslint-disable-next-line no-control-regex -- control characters are what it matches
const CONTROLS = /\x1b(?!\[[\d;]*m)|[\x00-\x08\x0b-\x1a\x1c-\x1f\x7f-\x9f]/g;

/** File and pool names may contain terminal control characters. On a terminal, all but colour sequences are escaped. */
function write(sink: TextSink, text: string): void {
  const shown = (found: string): string => `\\x${found.charCodeAt(0).toString(16).padStart(2, '0')}`;
  sink.write(sink.isTTY === true ? text.replace(CONTROLS, shown) : text);
}

export class Output {
  readonly colours: Colours;
  readonly #errorColours: Colours;

  constructor(
    private readonly out: TextSink = process.stdout,
    private readonly errors: TextSink = process.stderr,
    env: NodeJS.ProcessEnv = process.env,
  ) {
    this.colours = coloursFor(out, env);
    this.#errorColours = coloursFor(errors, env);
  }

  line(text = ''): void {
    write(this.out, text + '\n');
  }

  json(value: unknown): void {
    this.line(JSON.stringify(value, undefined, 2));
  }

  /** Prints progress. It goes to standard error, so that results can be piped. */
  note(text: string): void {
    write(this.errors, `${text}\n`);
  }

  warning(text: string): void {
    write(this.errors, `${this.#errorColours.yellow('warning:')} ${text}\n`);
  }

  /**
   * Prints a table with headings and no borders.
   * @param right the indexes of the right-aligned columns
   */
  table(head: readonly string[], rows: readonly (readonly string[])[], right: readonly number[] = []): void {
    const none = {
      top: '',
      'top-mid': '',
      'top-left': '',
      'top-right': '',
      bottom: '',
      'bottom-mid': '',
      'bottom-left': '',
      'bottom-right': '',
    };
    const table = new Table({
      head: head.map((text) => this.colours.bold(text)),
      colAligns: head.map((_, i) => (right.includes(i) ? 'right' : 'left')),
      chars: { ...none, left: '', 'left-mid': '', mid: '', 'mid-mid': '', right: '', 'right-mid': '', middle: '  ' },
      style: { head: [], border: [], 'padding-left': 0, 'padding-right': 0 },
    });
    for (const row of rows) table.push([...row]);
    this.line(
      table
        .toString()
        .split('\n')
        .map((line) => line.trimEnd())
        .join('\n'),
    );
  }

  /** Prints an error: its message, the disk and path concerned, and the remedy. For a bug it prints the stack. */
  error(thrown: unknown): void {
    const red = this.#errorColours.red('ostraka:');
    if (!(thrown instanceof OperatingError)) {
      write(this.errors, `${red} internal error: ${thrown instanceof Error ? (thrown.stack ?? thrown.message) : String(thrown)}\n`);
      return;
    }
    const lines = [`${red} ${thrown.message}`];
    if (thrown.disk !== undefined) lines.push(`  disk: ${thrown.disk}`);
    if (thrown.path !== undefined && thrown.path !== thrown.disk) lines.push(`  path: ${thrown.path}`);
    if (thrown.hint !== undefined) lines.push(`  what to do: ${thrown.hint}`);
    write(this.errors, lines.join('\n') + '\n');
  }
}

/** Converts paths from the index's form (one character for each byte) to UTF-8 text with a leading slash. */
export function typedPaths(paths: readonly string[]): string[] {
  return paths.map((path) => `/${Buffer.from(path, 'latin1').toString('utf8')}`);
}

/** 1536 → "1.5 KiB". */
export function formatBytes(bytes: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let value = bytes;
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit++;
  }
  const digits = unit === 0 || value >= 100 ? 0 : 1;
  return `${value.toFixed(digits)} ${units[unit] ?? ''}`;
}

/** Formats a disk's fill level as a percentage, or as a dash if it is unknown. */
export function formatLevel(level: number | null): string {
  return level === null ? '-' : `${(level * 100).toFixed(1)} %`;
}
