/** Reads untrusted XML within limits, and without blocking the event loop. Only the five predefined entities exist. */
import { Buffer, isUtf8 } from 'node:buffer';
import { XmlElement as ParsedElement, XmlError, XmlText, parseXml } from '@rgrove/parse-xml';
import type { Clock } from '../async/clock.js';
import { OperatingError } from '../errors.js';
import { KiB } from '../limits.js';

/** The deepest nesting of elements. The parser recurses, and no S3 schema is deeper than 8. */
const XML_DEPTH_MAX = 16;
/** The most elements in a document, which bounds its tree to a few MiB. A list of 10,000 parts has at most 50,001. */
const XML_ELEMENTS_MAX = 65_536;
/** A document is parsed in batches of about this many characters, each of which takes about a millisecond. */
const XML_BATCH_CHARS = 16 * KiB;
/**
 * The longest child of the root element, since a child is parsed in one piece. The largest real one is a set of 50
 * tags.
 */
const XML_CHILD_CHARS_MAX = 128 * KiB;

/* eslint-disable no-control-regex */
/**
 * What the parser refuses or what must be hidden from it (see `protect`). A CDATA section is matched since it has no
 * references.
 */
const TO_PROTECT =
  /<!\[CDATA\[[^]*?(?:\]\]>|$)|&#(?:x([\da-fA-F]+)|(\d+));|[\x00-\x08\x0b\x0c\x0e-\x1f\ufdd0\ufffe\uffff]/g;
const PROTECTED = /[\x00-\x08\x0b\x0c\x0e-\x1f\ufdd0\ufffe\uffff]/g;
/* eslint-enable no-control-regex */

/** An element of a parsed document. Namespaces and attributes are dropped. */
export interface XmlNode<Child> {
  readonly name: string;
  readonly text: string;
  readonly children: readonly Child[];
}

type MakeElement<T> = (name: string, text: string, children: readonly T[]) => T;

const malformed = (reason: string): OperatingError => new OperatingError('EBADMSG', reason);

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

function convert<T>(parsed: ParsedElement, make: MakeElement<T>): T {
  let text = '';
  const children: T[] = [];
  for (const child of parsed.children) {
    if (child instanceof ParsedElement) children.push(convert(child, make));
    else if (child instanceof XmlText) text += child.text;
  }
  return make(parsed.name.slice(parsed.name.indexOf(':') + 1), restore(text), children);
}

function parseBatch(batch: string): ParsedElement {
  // The parser would normalise line breaks in quadratic time.
  const text = protect(batch.replace(/\r\n?/g, '\n'));
  try {
    const { root } = parseXml(text);
    if (root === null) throw malformed('it has no root element');
    return root;
  } catch (error) {
    if (error instanceof XmlError) throw malformed(error.message.replace(/ \(line \d+[^]*/, ''));
    throw error;
  }
}

/**
 * Returns the root element.
 * @param roots the names that it may have, of which the result has the first; by default any
 * @throws OperatingError EBADMSG
 */
export async function readXmlTree<T extends XmlNode<T>>(
  bytes: Uint8Array,
  make: MakeElement<T>,
  clock: Pick<Clock, 'yield'>,
  roots?: readonly string[],
): Promise<T> {
  if (!isUtf8(bytes)) throw malformed('it is not in UTF-8');
  const parts: T[] = [];
  for (const batch of batches(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString())) {
    if (parts.length > 0) await clock.yield();
    const part = convert(parseBatch(batch), make);
    if (roots?.includes(part.name) === false) throw malformed(`the root element must be ${roots[0]}`);
    parts.push(part);
  }
  const text = parts.map((part) => part.text).join('');
  const children = parts.flatMap((part) => part.children);
  return make(roots?.[0] ?? parts[0]?.name ?? '', text, children);
}
