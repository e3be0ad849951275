/**
 * The one form in which an operating error is sent to another process or thread. A protocol may add fields of its own,
 * and a reader ignores those that it does not know.
 */
import * as v from 'valibot';
import { OperatingError, type ErrnoName } from './errors.js';

export const serialisedErrorSchema = v.object({
  code: v.string(),
  message: v.string(),
  disk: v.optional(v.string()),
  path: v.optional(v.string()),
  hint: v.optional(v.string()),
  subcode: v.optional(v.string()),
});

/** The fields of an `OperatingError` as plain data. */
export type SerialisedError = v.InferOutput<typeof serialisedErrorSchema>;

/** Converts an error to plain data, without its cause and its stack. */
export function serialiseError(error: OperatingError): SerialisedError {
  const { code, message, disk, path, hint, subcode } = error;
  return {
    code,
    message,
    ...(disk !== undefined && { disk }),
    ...(path !== undefined && { path }),
    ...(hint !== undefined && { hint }),
    ...(subcode !== undefined && { subcode }),
  };
}

/** Reverses `serialiseError`. */
export function reviveError({ code, message, disk, path, hint, subcode }: SerialisedError): OperatingError {
  return new OperatingError(code as ErrnoName, message, { disk, path, hint, subcode });
}
