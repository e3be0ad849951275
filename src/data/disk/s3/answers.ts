/** Reads the bodies of a store's answers. */
import { Buffer } from 'node:buffer';
import type { IncomingMessage } from 'node:http';
import { systemClock } from '../../../base/async/clock.js';
import { freeChunk } from '../../../base/data/free-chunk.js';
import { KiB } from '../../../base/limits.js';
import { checkCopied } from '../../../base/net/shared-reads.js';
import { readXmlTree } from '../../../base/values/xml-reader.js';
import type { ObjectReadRange } from '../object/object-client.js';
import { StoreError } from './failures.js';
import type { Attempt } from './requests.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** The longest XML answer. A page of a listing with the longest keys takes a third of it. */
const DOCUMENT_BYTES_MAX = 4096 * KiB;

export class AnswerElement {
  constructor(
    readonly name: string,
    readonly text: string,
    readonly children: readonly AnswerElement[],
  ) {}

  all(name: string): AnswerElement[] {
    return this.children.filter((child) => child.name === name);
  }

  first(name: string): AnswerElement | undefined {
    return this.children.find((child) => child.name === name);
  }

  textOf(name: string): string | undefined {
    return this.first(name)?.text;
  }
}

export function parseDateMs(text: string | undefined): number | undefined {
  const ms = Date.parse(text ?? '');
  return Number.isNaN(ms) ? undefined : ms;
}

const makeElement = (name: string, text: string, children: readonly AnswerElement[]): AnswerElement =>
  new AnswerElement(name, text, children);

/**
 * Passes each piece of a body to `take`, until that returns false. A store that meets damage within an object can only
 * close the connection, so that does not make it unreachable. If it is, the next attempt finds that out.
 */
function readPieces(
  answer: IncomingMessage,
  attempt: Attempt,
  disk: string,
  take: (piece: Buffer) => boolean,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const fail = (): void =>
      reject(new StoreError('EIO', 'the answer of the store ended within the object', { disk, transience: 'failed' }));
    if (answer.destroyed) return fail();
    answer.on('end', resolve).on('error', fail);
    answer.on('data', (piece: Buffer) => {
      if (attempt.signal.aborted || answer.destroyed) return;
      checkCopied(piece);
      attempt.received();
      if (take(piece)) return;
      answer.destroy();
      resolve();
    });
  });
}

/** Resolves with undefined if the body is no XML. An empty one counts as an empty element. */
export async function readXmlAnswer(
  answer: IncomingMessage,
  attempt: Attempt,
  disk: string,
): Promise<AnswerElement | undefined> {
  const pieces: Buffer[] = [];
  let bytes = 0;
  await readPieces(answer, attempt, disk, (piece) => {
    pieces.push(piece);
    bytes += piece.length;
    return bytes <= DOCUMENT_BYTES_MAX;
  });
  // A store may send white space while it works, even before the declaration.
  const text = Buffer.concat(pieces).toString().trim();
  if (text === '') return makeElement('', '', []);
  return readXmlTree(Buffer.from(text), makeElement, systemClock).catch(ignoreAsUnknown);
}

/** Returns the content of an object, or a range of it. */
export async function readContent(
  answer: IncomingMessage,
  attempt: Attempt,
  disk: string,
  range?: ObjectReadRange,
): Promise<Buffer> {
  const { 'content-range': sentRange = '', 'content-length': sentBytes = 0 } = answer.headers;
  // A server may ignore the range, and send the whole object.
  let position = Number(/^bytes (\d+)-/.exec(sentRange)?.[1] ?? 0);
  const [start, end] = range === undefined ? [0, Infinity] : [range.offset, range.offset + range.bytes];
  if (position > start) throw new StoreError('EIO', 'the store sent another range than it was asked for', { disk });

  const whole = range?.into ?? Buffer.allocUnsafe(Math.min(range?.bytes ?? 0, Number(sentBytes)));
  const more: Buffer[] = [];
  let filled = 0;
  await readPieces(answer, attempt, disk, (piece) => {
    if (position >= end) return false;
    const isInside = position >= start && position + piece.length <= end;
    const wanted = isInside ? piece : piece.subarray(Math.max(0, start - position), end - position);
    position += piece.length;
    if (more.length > 0 || filled + wanted.length > whole.length) {
      more.push(wanted);
    } else {
      whole.set(wanted, filled);
      filled += wanted.length;
      freeChunk(piece);
    }
    return true;
  });
  return more.length === 0 ? whole.subarray(0, filled) : Buffer.concat([whole.subarray(0, filled), ...more]);
}
