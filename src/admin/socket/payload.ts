/**
 * Sends the bytes of a stream over the control socket without encoding them. If a request or an answer has buffers in
 * its field `data`, its line has their total size in `payload` instead, and the bytes follow the line.
 */
import type { Buffer } from 'node:buffer';
import type { MessageStream } from '../../base/async/message-stream.js';
import { totalLength } from '../../base/data/bytes.js';
import { refuse } from '../../base/errors.js';
import { asFields } from '../monitoring/audit/filter.js';
import { isPieces } from '../../copies/backup/transfer/byte-pipe.js';

/** Returns the message for the line, and the bytes that follow it. */
export function splitPayload(message: unknown): { line: unknown; payload: Buffer[] } {
  const { data } = asFields(message);
  if (!isPieces(data) || data.length === 0) return { line: message, payload: [] };
  return { line: { ...asFields(message), data: undefined, payload: totalLength(data) }, payload: data };
}

/** Reads the bytes that follow a line, and returns the whole message. @throws OperatingError */
export async function joinPayload(line: unknown, messages: MessageStream): Promise<unknown> {
  if (asFields(line).payload === undefined) return line;
  const { payload, ...rest } = asFields(line);
  if (typeof payload !== 'number' || !Number.isInteger(payload) || payload < 0) {
    refuse('EPROTO', 'the size of a payload is not valid');
  }
  return { ...rest, data: await messages.readPieces(payload) };
}
