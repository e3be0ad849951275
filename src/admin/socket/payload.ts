/**
 * Sends the bytes of a stream over the control socket without encoding them. If a request or an answer has bytes in its field `data`, its
 * line has their number in `payload` instead, and they follow the line.
 */
import { Buffer } from 'node:buffer';
import type { MessageStream } from '../../base/async/message-stream.js';
import { refuse } from '../../base/errors.js';
import { fieldsOf } from '../../monitoring/audit/filter.js';

/** Returns the message for the line, and the bytes that follow it. */
export function splitPayload(message: unknown): [line: unknown, ...payload: Buffer[]] {
  const { data } = fieldsOf(message);
  return Buffer.isBuffer(data) ? [{ ...fieldsOf(message), data: undefined, payload: data.length }, data] : [message];
}

/** Reads the bytes that follow a line, and returns the whole message. @throws OperatingError */
export async function joinPayload(line: unknown, messages: MessageStream): Promise<unknown> {
  if (fieldsOf(line).payload === undefined) return line;
  const { payload, ...rest } = fieldsOf(line);
  if (typeof payload !== 'number' || !Number.isInteger(payload) || payload < 0) refuse('EPROTO', 'the size of a payload is not valid');
  return { ...rest, data: await messages.readBytes(payload) };
}
