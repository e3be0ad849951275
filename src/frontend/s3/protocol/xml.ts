/** Writes the XML of responses, and reads the XML of requests within the limits. */
import { Buffer, isUtf8 } from 'node:buffer';
import { XmlElement as ParsedElement, XmlError, XmlText, parseXml } from '@rgrove/parse-xml';
import type { Clock } from '../../../base/async/clock.js';
import { S3Error } from './errors.js';
import { XML_BATCH_CHARS, XML_BYTES_MAX, XML_CHILD_CHARS_MAX, XML_DEPTH_MAX, XML_ELEMENTS_MAX } from './limits.js';

export const XML_DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n';

/* eslint-disable no-control-regex */
const NEEDS_ESCAPE = /[\x00-\x1f"&<>\ufffe\uffff]/;
const TO_ESCAPE = new RegExp(NEEDS_ESCAPE, 'g');
/**
 * What the parser refuses or what must be hidden from it (see `protect`). A CDATA section is matched since it has no
 * references.
 */
const TO_PROTECT =
  /<!\[CDATA\[[^]*?(?:\]\]>|$)|&#(?:x([\da-fA-F]+)|(\d+));|[\x00-\x08\x0b\x0c\x0e-\x1f\ufdd0\ufffe\uffff]/g;
const PROTECTED = /[\x00-\x08\x0b\x0c\x0e-\x1f\ufdd0\ufffe\uffff]/g;
/* eslint-enable no-control-regex */
const ENTITIES: Readonly<Record<string, string>> = { '"': '&quot;', '&': '&amp;', '<': '&lt;', '>': '&gt;' };

/**
 * Control characters become character references, as on AWS. XML 1.0 forbids most of them even then, so a client that
 * expects such keys asks for URL encoding.
 */
function escapeXml(text: string): string {
  return NEEDS_ESCAPE.test(text)
    ? text.replace(TO_ESCAPE, (char) => ENTITIES[char] ?? `&#x${char.charCodeAt(0).toString(16)};`)
    : text;
}

/** Returns an element with escaped text, or nothing if the value is undefined. */
export function element(name: string, value: string | number | boolean | undefined): string {
  if (value === undefined) return '';
  return `<${name}>${typeof value === 'string' ? escapeXml(value) : value}</${name}>`;
}

/** Returns an element around XML that `element` and `group` have made. */
export function group(name: string, ...children: readonly string[]): string {
  return `<${name}>${children.join('')}</${name}>`;
}

/** Works like `group`, and returns a document in the S3 namespace. */
export function xmlDocument(root: string, ...children: readonly string[]): string {
  return `${XML_DECLARATION}<${root} xmlns="http://s3.amazonaws.com/doc/2006-03-01/">${children.join('')}</${root}>`;
}

/** An element of a request. Namespaces and attributes are dropped. */
export class XmlElement {
  constructor(
    readonly name: string,
    /** The element's own text, not trimmed. */
    readonly text: string,
    readonly children: readonly XmlElement[],
  ) {}

  all(name: string): XmlElement[] {
    return this.children.filter((child) => child.name === name);
  }

  /** @throws S3Error MalformedXML if there are several */
  optional(name: string): XmlElement | undefined {
    const found = this.all(name);
    if (found.length > 1) throw malformed(`${this.name} has more than one ${name}`);
    return found[0];
  }

  /** @throws S3Error MalformedXML unless there is exactly one */
  required(name: string): XmlElement {
    const found = this.optional(name);
    if (found === undefined) throw malformed(`${this.name} has no ${name}`);
    return found;
  }

  /** Returns the trimmed text. @throws S3Error MalformedXML if it is none of the choices */
  oneOf<T extends string>(choices: readonly T[]): T {
    const choice = choices.find((each) => each === this.text.trim());
    if (choice === undefined) throw malformed(`${this.name} must be ${choices.join(' or ')}`);
    return choice;
  }

  /** Returns this element. @throws S3Error MalformedXML if it has a child with another name */
  only(...names: readonly string[]): this {
    const other = this.children.find((child) => !names.includes(child.name));
    if (other !== undefined) throw malformed(`${this.name} cannot contain ${other.name}`);
    return this;
  }
}

function malformed(reason: string): S3Error {
  return new S3Error('MalformedXML', `The XML is not valid: ${reason.slice(0, 200)}.`);
}

/**
 * A key may contain characters that XML 1.0 forbids. The parser sees each as this noncharacter and four hexadecimal
 * digits.
 */
const MARK = '\ufdd0';

function protect(text: string): string {
  const hide = (chars: string): string =>
    chars.replace(PROTECTED, (char) => MARK + char.charCodeAt(0).toString(16).padStart(4, '0'));
  return text.replace(TO_PROTECT, (match, hex: string | undefined, decimal: string | undefined) => {
    if (hex === undefined && decimal === undefined) return hide(match);
    const code = hex === undefined ? Number(decimal) : parseInt(hex, 16);
    const hidden = code > 0xffff ? '' : hide(String.fromCharCode(code));
    return hidden.length > 1 ? hidden : match;
  });
}

function restore(text: string): string {
  return text.includes(MARK)
    ? text.replace(/\ufdd0(.{4})/g, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)))
    : text;
}

const TAG = /<(\/?)([^\s<>"'/]+)(?:[\s/][^<>"']*(?:(?:"[^"<]*"|'[^'<]*')[^<>"']*){0,16})?>/y;
const SKIPPED = [
  ['<!--', '-->'],
  ['<![CDATA[', ']]>'],
  ['<?', '?>'],
] as const;

/** Returns the end of the comment, CDATA section or processing instruction at `at`. */
function skip(text: string, at: number): number {
  const pair = SKIPPED.find(([open]) => text.startsWith(open, at));
  if (pair === undefined) throw malformed('a document type declaration is not allowed');
  const end = text.indexOf(pair[1], at + pair[0].length);
  if (end < 0) throw malformed(`"${pair[0]}" is not closed`);
  return end + pair[1].length;
}

/**
 * Checks the limits, and cuts a document between the children of its root into small documents with the same root. The
 * parser checks everything else.
 */
function* batches(text: string): Generator<string> {
  let depth = 0;
  let elements = 0;
  let start = 0;
  let boundary = 0;
  let open = '';
  let close = '';
  const checkLength = (end: number): void => {
    if (end - boundary > XML_CHILD_CHARS_MAX) {
      throw malformed(`an element is longer than ${XML_CHILD_CHARS_MAX} characters`);
    }
  };
  for (let at = text.indexOf('<'); at >= 0; at = text.indexOf('<', at)) {
    checkLength(at);
    if (text[at + 1] === '!' || text[at + 1] === '?') {
      at = skip(text, at);
      continue;
    }
    TAG.lastIndex = at;
    const [tag, slash, name] = TAG.exec(text) ?? [];
    if (tag === undefined) throw malformed('a tag is malformed');
    at += tag.length;
    checkLength(at);
    if (slash === '/') {
      depth--;
    } else {
      if (elements === 0) {
        open = `<${name}>`;
        close = `</${name}>`;
      }
      elements++;
      if (elements > XML_ELEMENTS_MAX) throw malformed(`it has more than ${XML_ELEMENTS_MAX} elements`);
      if (depth >= XML_DEPTH_MAX) throw malformed(`it is nested more than ${XML_DEPTH_MAX} deep`);
      if (!tag.endsWith('/>')) depth++;
    }
    if (depth !== 1) continue;
    boundary = at;
    if (at - start < XML_BATCH_CHARS) continue;
    yield (start === 0 ? '' : open) + text.slice(start, at) + close;
    start = at;
  }
  checkLength(text.length);
  yield (start === 0 ? '' : open) + text.slice(start);
}

function convert(parsed: ParsedElement): XmlElement {
  let text = '';
  const children: XmlElement[] = [];
  for (const child of parsed.children) {
    if (child instanceof ParsedElement) children.push(convert(child));
    else if (child instanceof XmlText) text += child.text;
  }
  return new XmlElement(parsed.name.slice(parsed.name.indexOf(':') + 1), restore(text), children);
}

function parseBatch(batch: string): XmlElement {
  // The parser would normalise line breaks in quadratic time.
  const text = protect(batch.replace(/\r\n?/g, '\n'));
  try {
    const { root } = parseXml(text);
    if (root === null) throw malformed('it has no root element');
    return convert(root);
  } catch (error) {
    if (error instanceof XmlError) throw malformed(error.message.replace(/ \(line \d+[^]*/, ''));
    throw error;
  }
}

/**
 * Parses a request's document, whose root element must be `root` or `alias`. Only the five predefined entities exist.
 * @throws S3Error MalformedXML, MaxMessageLengthExceeded
 */
export async function readXml(
  bytes: Uint8Array,
  root: string,
  clock: Pick<Clock, 'yield'>,
  alias = root,
): Promise<XmlElement> {
  if (bytes.length > XML_BYTES_MAX) throw new S3Error('MaxMessageLengthExceeded');
  if (!isUtf8(bytes)) throw malformed('it is not in UTF-8');
  const parts: XmlElement[] = [];
  for (const batch of batches(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString())) {
    if (parts.length > 0) await clock.yield();
    const part = parseBatch(batch);
    if (part.name !== root && part.name !== alias) throw malformed(`the root element must be ${root}`);
    parts.push(part);
  }
  return new XmlElement(
    root,
    parts.map((part) => part.text).join(''),
    parts.flatMap((part) => part.children),
  );
}
