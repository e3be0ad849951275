/**
 * What sets a pool of `ostraka server` apart: its machine may be replaced at any time, so its state directory is on one
 * of its disks, and the index has a copy of the settings that other pools keep only on the machine.
 */
import * as v from 'valibot';
import { about, text, type Infer } from '../../base/data/schemas.js';
import { DEFAULT_CONSOLE_LISTEN, type ConsoleSettings } from './console-settings.js';
import { DEFAULT_REGION, s3SettingsSchema, type S3Settings, parseListen } from './s3-settings.js';
import { serverChangeSchema, withServerChange } from './server-change.js';

export const serverSettingsSchema = v.strictObject({
  /** The directory that replaces the user's state directory for this pool. */
  stateFolder: text,
  /** Set if this machine has taken over the settings from the index, and its own are now the newer ones. */
  restored: v.optional(v.literal(true)),
});

const address = v.pick(s3SettingsSchema, ['host', 'port']);

export const serverOptionsSchema = v.strictObject({
  listen: address,
  console: about('Null turns the console off.', v.nullable(address)),
  tls: about(
    'Null turns HTTPS off. Without it, both servers keep what they had.',
    v.nullish(s3SettingsSchema.entries.tls.wrapped),
  ),
  changes: v.optional(v.strictObject({ s3: serverChangeSchema, console: serverChangeSchema })),
});
export type ServerOptions = Infer<typeof serverOptionsSchema>;

interface Servers {
  readonly s3?: S3Settings | undefined;
  readonly console?: ConsoleSettings | undefined;
}

/** Applies the command line to the settings of both servers, and keeps the rest of them. */
export function withServerOptions(
  before: Servers,
  { listen, console, tls, changes }: ServerOptions,
): { s3: S3Settings; console: ConsoleSettings } {
  const s3: S3Settings = { region: DEFAULT_REGION, signatureV2: false, ...before.s3, ...listen };
  const web: ConsoleSettings = { ...parseListen(DEFAULT_CONSOLE_LISTEN), ...before.console, ...console };
  return {
    s3: withServerChange(withServerChange(s3, { tls }), changes?.s3 ?? {}),
    console: withServerChange(withServerChange(web, { tls }), changes?.console ?? {}),
  };
}
