/** Writes the XML of responses, and reads the XML of requests within the limits. */
import type { Clock } from '../../../base/async/clock.js';
import { asOperatingError } from '../../../base/errors.js';
import { readXmlTree } from '../../../base/values/xml-reader.js';
import { escapeXml } from '../../../base/values/xml-text.js';
import { S3Error } from './errors.js';
import { XML_BYTES_MAX } from './limits.js';

export const XML_DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n';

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
 * Parses a request's document, whose root element must be `root` or `alias`.
 * @throws S3Error MalformedXML, MaxMessageLengthExceeded
 */
export async function readXml(
  bytes: Uint8Array,
  root: string,
  clock: Pick<Clock, 'yield'>,
  alias = root,
): Promise<XmlElement> {
  if (bytes.length > XML_BYTES_MAX) throw new S3Error('MaxMessageLengthExceeded');
  const make = (name: string, text: string, children: readonly XmlElement[]): XmlElement =>
    new XmlElement(name, text, children);
  return readXmlTree(bytes, make, clock, [root, alias]).catch((thrown: unknown) => {
    throw malformed(asOperatingError(thrown).message);
  });
}
