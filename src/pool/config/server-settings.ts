/**
 * What sets a pool of `ostraka server` apart: its machine may be replaced at any time, so its state directory is on one
 * of its disks, and the index has a copy of the settings that other pools keep only on the machine.
 */
import * as v from 'valibot';
import { about, text, type Infer } from '../../base/data/schemas.js';
import type { ConsoleSettings } from './console-settings.js';
import { DEFAULT_REGION, s3SettingsSchema, type S3Settings } from './s3-settings.js';

export const serverSettingsSchema = v.strictObject({
  /** It replaces the user's state directory for this pool. */
  stateFolder: text,
  /** This machine has taken over the settings from the index, and its own are now the newer ones. */
  restored: v.optional(v.literal(true)),
});

const address = v.pick(s3SettingsSchema, ['host', 'port']);

export const serverOptionsSchema = v.strictObject({
  listen: address,
  console: address,
  tls: about(
    'Null turns HTTPS off. Without it, both servers keep what they had.',
    v.nullish(s3SettingsSchema.entries.tls.wrapped),
  ),
});
export type ServerOptions = Infer<typeof serverOptionsSchema>;

interface Servers {
  readonly s3?: S3Settings | undefined;
  readonly console?: ConsoleSettings | undefined;
}

/** Applies the command line to the settings of both servers, and keeps the rest of them. */
export function withServerOptions(
  before: Servers,
  { listen, console, tls }: ServerOptions,
): { s3: S3Settings; console: ConsoleSettings } {
  const apply = <T extends Pick<S3Settings, 'tls'>>({ tls: old, ...rest }: T) => {
    const chosen = tls === undefined ? old : tls;
    return { ...rest, ...(chosen && { tls: chosen }) };
  };
  return {
    s3: apply({ region: DEFAULT_REGION, signatureV2: false, ...before.s3, ...listen }),
    console: apply({ ...before.console, ...console }),
  };
}
