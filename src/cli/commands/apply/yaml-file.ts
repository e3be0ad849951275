/**
 * Reads a YAML file into values that know their lines, and collects the mistakes that its readers find. Every scalar
 * stays text, so that a user called 007 or "no" keeps that name.
 */
import { isAlias, isMap, isNode, isScalar, isSeq, LineCounter } from 'yaml';
import { FILE_ENTRIES_MAX } from '../../../admin/limits.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { abridged } from '../../../base/printable.js';
import { present } from '../../shared/values.js';
import { parseYamlSyntax, YAML_DEPTH_MAX } from './yaml-syntax.js';

/** Aliases of aliases could otherwise make a small file stand for billions of values. */
const VALUES_MAX = 200_000;
/** A long text counts as one more value for each this many characters. */
const VALUE_CHARS = 64;
/** Each mistake below a name repeats it. YAML allows no longer name on the line of its value. */
const NAME_CHARS_MAX = 1024;

/** What an alias stands for. */
interface Anchor {
  readonly content: Value['content'];
  readonly values: number;
  /** The depth of the content. */
  readonly levels: number;
}

/** A YAML scalar, list or map, with its line. */
export interface Value {
  /** For the value of a field, the line of its name. */
  readonly line: number;
  readonly content: string | Value[] | Map<string, Value>;
}

/** An error in the file, with its line. */
export interface Mistake {
  readonly line: number;
  readonly message: string;
}

/** A parsed value, with its line. */
export interface Located<T> {
  readonly line: number;
  readonly value: T;
}

/** Converts the value of the field `name`. @throws OperatingError, which becomes a mistake in the value's line */
export type YamlValueReader<T> = (value: Value, name: string) => T | Promise<T>;
/** The fields of a map, each as its reader has converted it. */
export type YamlFields<Readers> = {
  readonly [Name in keyof Readers]?: Readers[Name] extends (...given: never) => infer T ? Located<Awaited<T>> : never;
};

export function readYamlText({ content }: Value): string {
  if (typeof content !== 'string') refuse('EINVAL', 'expected a single value');
  return content === '' ? refuse('EINVAL', 'the value is missing') : content;
}

/** Returns the items of a list. A single value counts as a list of one. */
export const readYamlItems = (value: Value): Value[] => (Array.isArray(value.content) ? value.content : [value]);

export function toPlainValue({ content }: Value): unknown {
  if (typeof content === 'string') return content;
  if (Array.isArray(content)) return content.map(toPlainValue);
  return Object.fromEntries([...content].map(([name, value]) => [name, toPlainValue(value)]));
}

/** Returns the message, the path and the hint of an error as sentences. */
export function errorSentences(thrown: unknown): string {
  const { message, path, hint } = asOperatingError(thrown);
  const cause = message.replace(/\.$/, '');
  return present(path === undefined ? `${cause}.` : `${cause} (${path}).`, hint).join(' ');
}

export class YamlFile {
  readonly mistakes: Mistake[] = [];
  /** The value of the whole document, which is empty if the text is not YAML. */
  readonly root: Value = { line: 1, content: '' };
  readonly #lines = new LineCounter();
  readonly #anchors = new Map<string, Anchor>();
  #values = 0;
  /** The greatest depth within the node that is being converted. */
  #deepest = 0;

  constructor(text: string) {
    const { root, problems } = parseYamlSyntax(text.replace(/\r\n?/g, '\n'), this.#lines);
    for (const { offset, message } of problems) this.note(this.#lines.linePos(offset).line, message);
    if (this.mistakes.length === 0) this.root = this.#convert(root, this.#lineOf(root, 1), 0);
  }

  /** True once the file has so many mistakes that it is not read further. */
  get isAbandoned(): boolean {
    return this.mistakes.length > FILE_ENTRIES_MAX;
  }

  note(line: number, text: string): void {
    if (this.isAbandoned) return;
    const message = abridged(text);
    const isRepeated = this.mistakes.at(-1)?.line === line && this.mistakes.at(-1)?.message === message;
    if (!isRepeated) this.mistakes.push({ line, message });
  }

  /** Reads a mapping whose names the user chooses. An entry with a mistake is left out. */
  async entries<T>({ content, line }: Value, read: YamlValueReader<T>): Promise<Map<string, Located<T>>> {
    const found = new Map<string, Located<T>>();
    if (!(content instanceof Map)) {
      if (content !== '') this.note(line, 'expected lines of the form "name: value", without a dash before them.');
      return found;
    }
    for (const [name, each] of content) {
      if (this.isAbandoned) break;
      try {
        found.set(name, { line: each.line, value: await read(each, name) });
      } catch (thrown) {
        this.note(each.line, `${name}: ${errorSentences(thrown)}`);
      }
    }
    return found;
  }

  /** Reads a mapping with known names, all of which are optional. */
  async fields<Readers extends Record<string, YamlValueReader<unknown>>>(
    value: Value,
    readers: Readers,
  ): Promise<YamlFields<Readers>> {
    const known = new Map(Object.entries(readers));
    const found = await this.entries(value, (each, name) => {
      const read =
        known.get(name) ?? refuse('EINVAL', 'there is no such field', `Use ${[...known.keys()].join(', ')}.`);
      return read(each, name);
    });
    return Object.fromEntries(found) as YamlFields<Readers>;
  }

  #lineOf(node: unknown, fallback: number): number {
    return isNode(node) && node.range ? this.#lines.linePos(node.range[0]).line : fallback;
  }

  /** @param depth the number of lists and maps around the node */
  #convert(node: unknown, line: number, depth: number): Value {
    const before = { values: this.#values, deepest: this.#deepest };
    this.#deepest = depth;
    const content = this.#contentOf(node, line, depth);
    this.#values += typeof content === 'string' && !isAlias(node) ? 1 + Math.floor(content.length / VALUE_CHARS) : 1;
    if (isNode(node) && node.anchor !== undefined) {
      this.#anchors.set(node.anchor, { content, values: this.#values - before.values, levels: this.#deepest - depth });
    }
    this.#deepest = Math.max(this.#deepest, before.deepest);
    return { line, content };
  }

  #contentOf(node: unknown, line: number, depth: number): Value['content'] {
    if (isAlias(node)) return this.#resolve(node.source, line, depth);
    if (isSeq(node)) return node.items.map((item) => this.#convert(item, this.#lineOf(item, line), depth + 1));
    if (!isMap(node)) return isScalar(node) && typeof node.value === 'string' ? node.value : '';

    const fields = new Map<string, Value>();
    for (const { key, value } of node.items) {
      const keyLine = this.#lineOf(key, line);
      // A name is always text, even IAM's condition operator Null.
      const name = isScalar(key) && key.value === null ? key.source : this.#convert(key, keyLine, depth + 1).content;
      if (typeof name !== 'string' || name === '') this.note(keyLine, 'expected a name before the colon.');
      else if (name.length > NAME_CHARS_MAX) this.note(keyLine, `a name may have ${NAME_CHARS_MAX} characters.`);
      else if (fields.has(name)) this.note(keyLine, `${name}: it is already given in line ${fields.get(name)?.line}.`);
      else fields.set(name, this.#convert(value, keyLine, depth + 1));
    }
    return fields;
  }

  #resolve(alias: string, line: number, depth: number): Value['content'] {
    const anchor = this.#anchors.get(alias);
    if (anchor === undefined) {
      this.note(line, 'no anchor of this name comes before. Put quotes around a text that begins with *.');
      return '';
    }
    if (depth + anchor.levels > YAML_DEPTH_MAX) {
      this.note(line, `the values are nested more than ${YAML_DEPTH_MAX} deep.`);
      return '';
    }
    this.#deepest = depth + anchor.levels;
    this.#values += anchor.values;
    if (this.#values <= VALUES_MAX) return anchor.content;
    this.note(line, `the aliases stand for more than ${VALUES_MAX} values, or for too much text.`);
    return '';
  }
}
