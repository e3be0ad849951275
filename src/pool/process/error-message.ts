/** The form in which an operating error is sent from one process to another. */
import * as v from 'valibot';
import { OperatingError, type ErrnoName } from '../../base/errors.js';

export const errorSchema = v.object({
  code: v.string(),
  message: v.string(),
  disk: v.optional(v.string()),
  path: v.optional(v.string()),
  hint: v.optional(v.string()),
  subcode: v.optional(v.string()),
});

export type ErrorMessage = v.InferOutput<typeof errorSchema>;

export function errorMessage(error: OperatingError): ErrorMessage {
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

export function reviveErrorMessage(message: ErrorMessage): OperatingError {
  const { code, message: text, ...detail } = message;
  return new OperatingError(code as ErrnoName, text, detail);
}
