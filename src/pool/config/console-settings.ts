/**
 * How a pool's daemon serves the console. Like the S3 settings, these belong to one machine and are in the pool's
 * definition.
 */
import * as v from 'valibot';
import { s3SettingsSchema } from './s3-settings.js';

export const DEFAULT_CONSOLE_LISTEN = '127.0.0.1:9001';
/** Returns the console's default address, which OSTRAKA_CONSOLE overrides. */
export const consoleListen = (): string => process.env.OSTRAKA_CONSOLE || DEFAULT_CONSOLE_LISTEN;

const { host, port, tls, domain, trustedProxies } = s3SettingsSchema.entries;

export const consoleSettingsSchema = v.strictObject({
  host,
  port,
  tls,
  domains: v.optional(v.array(domain.wrapped)),
  trustedProxies,
  /** The token itself is not stored. */
  metricsTokenSha256: v.optional(v.pipe(v.string(), v.regex(/^[\da-f]{64}$/))),
});

export type ConsoleSettings = v.InferOutput<typeof consoleSettingsSchema>;
