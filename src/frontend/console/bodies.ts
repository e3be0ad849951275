/** Reads the body of a request to the console. */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { crashOnBug, OperatingError } from '../../base/errors.js';
import { REQUEST_DEPTH_MAX } from '../../base/limits.js';
import { isPlainJson } from '../../base/values/json-shape.js';
import type { ApplicationRequest } from '../s3/api/application.js';

export async function* streamRequestBody(request: ApplicationRequest): AsyncGenerator<Uint8Array, void, undefined> {
  for (let piece = await request.next(); piece !== undefined; piece = await request.next()) yield piece;
}

/** Node throws a TypeError for a path with a NUL, and a URIError for a lone surrogate. */
const isSafeText = (text: string): boolean => !/[\0\p{Surrogate}]/u.test(text);

/** Reads a JSON body, and validates it against a schema. @throws OperatingError EINVAL, E2BIG */
export async function readJsonBody<Schema extends v.GenericSchema>(
  request: ApplicationRequest,
  schema: Schema,
  bytesMax: number,
): Promise<v.InferOutput<Schema>> {
  if (request.headers.get('content-type')?.split(';')[0]?.trim() !== 'application/json') {
    throw new OperatingError('EINVAL', 'the body must have the type application/json');
  }
  if (request.bodyBytes > bytesMax) {
    throw new OperatingError('E2BIG', `the body needs a Content-Length of at most ${bytesMax} bytes`);
  }
  const data = Buffer.alloc(request.bodyBytes);
  let filled = 0;
  for await (const piece of streamRequestBody(request)) {
    data.set(piece, filled);
    filled += piece.length;
  }
  let value: unknown;
  try {
    value = JSON.parse(data.toString());
  } catch (error) {
    crashOnBug(error);
    throw new OperatingError('EINVAL', 'the body is not valid JSON');
  }
  if (!isPlainJson(value, REQUEST_DEPTH_MAX, isSafeText)) {
    throw new OperatingError('EINVAL', 'the request contains a NUL or invalid Unicode, or is nested too deeply');
  }
  const parsed = v.safeParse(schema, value);
  if (parsed.success) return parsed.output;
  throw new OperatingError('EINVAL', `the request is not valid at "${v.getDotPath(parsed.issues[0]) ?? 'its top'}"`);
}
