/**
 * Reads a small JSON file that a person may have edited, in the encodings that editors use. Errors name their line and
 * column. This file finds the position itself, because the messages of `JSON.parse` differ between Node versions and
 * often have none.
 */
import { isUtf8, type Buffer } from 'node:buffer';
import { constants, open } from 'node:fs/promises';
import { OperatingError } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { withoutByteOrderMark, decodeUtf16 } from '../../base/values/text.js';

/** The definition of the largest pool is far smaller. */
const FILE_BYTES_MAX = 4 * MiB;
/** Bounds the recursion. */
const DEPTH_MAX = 32;

const SPACE = /[ \t\r\n]*/y;
/** A string up to its closing quote, or up to the first character that it must not contain. */
// eslint-disable-next-line no-control-regex -- JSON forbids them in a string
const OPEN_STRING = /"(?:[^"\\\x00-\x1f]+|\\["\\/bfnrt]|\\u[\da-fA-F]{4}){0,10000}/y;
const LITERAL = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;

/** A parsed JSON file, which can tell where each of its values is. */
export interface JsonFile {
  readonly value: unknown;
  /** Returns "line L, column C" for a path such as "members.0.id", or for its nearest parent that exists. */
  placeOf(path: string): string;
}

/**
 * Reads and parses a regular file.
 * @throws OperatingError EINVAL with the cause alone as its message; and the errors of open(2) as Node throws them
 */
export async function readJsonFile(path: string): Promise<JsonFile> {
  // Without O_NONBLOCK, a FIFO would block the command.
  const handle = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const found = await handle.stat();
    if (!found.isFile()) throw new OperatingError('EINVAL', 'it is not a regular file');
    if (found.size > FILE_BYTES_MAX) {
      throw new OperatingError('EINVAL', `it is larger than ${FILE_BYTES_MAX / MiB} MiB`);
    }
    return parseJsonFile(await handle.readFile());
  } finally {
    await handle.close();
  }
}

/** Decodes and parses the content of a file. @throws OperatingError EINVAL */
export function parseJsonFile(bytes: Buffer): JsonFile {
  const text = decode(bytes);
  const { offsets } = new Scanner(text);
  return {
    value: JSON.parse(text),
    placeOf(path) {
      let known = path;
      while (!offsets.has(known)) known = known.slice(0, Math.max(0, known.lastIndexOf('.')));
      return placeAt(text, offsets.get(known) ?? 0);
    },
  };
}

/** JSON begins with an ASCII character, so a zero byte there shows UTF-16 even without a byte order mark. */
function decode(bytes: Buffer): string {
  const wide = decodeUtf16(bytes);
  if (wide !== undefined) return wide;
  const text = withoutByteOrderMark(bytes.toString('utf8'));
  // A path in another encoding would name a directory that does not exist.
  if (!isUtf8(bytes)) {
    throw new OperatingError('EINVAL', `${placeAt(text, text.indexOf('\uFFFD'))}: the text is not UTF-8`);
  }
  return text;
}

function placeAt(text: string, offset: number): string {
  const lines = text.slice(0, offset).split(/\r\n|\r|\n/);
  return `line ${lines.length}, column ${Array.from(lines.at(-1) ?? '').length + 1}`;
}

/** Checks the syntax, and records where each member begins. The constructor throws at the first error. */
class Scanner {
  readonly offsets = new Map<string, number>([['', 0]]);
  readonly #text: string;
  #at = 0;

  constructor(text: string) {
    this.#text = text;
    this.#value('', 0);
    if (this.#peek() !== undefined) this.#expected('the end of the file');
  }

  #value(path: string, depth: number): void {
    const first = this.#peek();
    if (first === '"') this.#string();
    else if (first === '{' || first === '[') this.#members(path, depth, first === '{' ? '}' : ']');
    else if (!this.#skip(LITERAL)) this.#expected('a value');
  }

  #members(path: string, depth: number, end: '}' | ']'): void {
    if (depth === DEPTH_MAX) this.#fail('the values are nested too deeply');
    this.#at++;
    if (this.#take(end)) return;
    for (let index = 0; ; index++) {
      this.#peek();
      const start = this.#at;
      const member = `${path}${path === '' ? '' : '.'}${end === '}' ? this.#key() : index}`;
      this.offsets.set(member, start);
      this.#value(member, depth + 1);
      if (this.#take(end)) return;
      const comma = this.#at;
      if (!this.#take(',')) this.#expected(`"," or "${end}"`);
      if (this.#peek() === end) this.#fail(`JSON allows no comma before "${end}"`, comma);
    }
  }

  #key(): string {
    if (this.#peek() !== '"') this.#expected('a name in double quotes');
    const key = this.#string();
    if (!this.#take(':')) this.#expected('":"');
    return key;
  }

  #string(): string {
    const start = this.#at;
    this.#skip(OPEN_STRING);
    if (this.#text[this.#at] === '\\') this.#fail('a backslash must be written twice');
    if (this.#text[this.#at] !== '"') this.#expected('a closing double quote');
    const end = this.#at;
    this.#at++;
    return this.#text.slice(start + 1, end);
  }

  #skip(pattern: RegExp): boolean {
    pattern.lastIndex = this.#at;
    const found = pattern.test(this.#text);
    if (found) this.#at = pattern.lastIndex;
    return found;
  }

  /** Skips white space, and returns the next character. */
  #peek(): string | undefined {
    this.#skip(SPACE);
    return this.#text[this.#at];
  }

  #take(character: string): boolean {
    const found = this.#peek() === character;
    if (found) this.#at++;
    return found;
  }

  #expected(what: string): never {
    const rest = this.#text.slice(this.#at, this.#at + 2);
    if (/^(#|\/[/*])/.test(rest)) this.#fail('JSON allows no comments');
    const point = `U+${(rest.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0')}`;
    let found = `the character ${point}`;
    if (rest === '') found = 'the end of the file';
    else if (/^[\r\n]/.test(rest)) found = 'the end of the line';
    else if (rest.startsWith('"')) found = 'a double quote';
    else if (/^[!-~]/.test(rest)) found = `"${rest.slice(0, 1)}"`;
    this.#fail(`expected ${what}, but found ${found}`);
  }

  #fail(reason: string, offset = this.#at): never {
    throw new OperatingError('EINVAL', `${placeAt(this.#text, offset)}: ${reason}`);
  }
}
