/** The control requests of `ostraka console`, and their answers, whose field names are stable. */
import * as v from 'valibot';
import { consoleSettingsSchema, type ConsoleSettings } from '../../config/console-settings.js';
import { formatListen } from '../../config/s3-settings.js';

export const consoleRequestSchemas = [
  /** Applies and stores the settings. Without them it disables the console. → ConsoleReport or null */
  v.strictObject({ verb: v.literal('console'), settings: v.optional(consoleSettingsSchema) }),
  /** → LoginReport */
  v.strictObject({ verb: v.literal('console-login') }),
  /** Only a node of a cluster answers this. → ClusterReport */
  v.strictObject({ verb: v.literal('cluster-report') }),
  /** A node asks its partitions' daemons for this. → the text of /metrics */
  v.strictObject({ verb: v.literal('metrics') }),
] as const;

export interface ConsoleReport {
  /** With the real port. Null while no server runs. */
  readonly url: string | null;
  /** Why the server could not start. The daemon keeps trying. */
  readonly error: string | null;
  readonly listen: string;
  readonly cert: string | null;
  readonly key: string | null;
  readonly domains: readonly string[];
  readonly trusted_proxies: readonly string[];
  /** Whether a token for /metrics exists. */
  readonly metrics_token: boolean;
}

export interface LoginReport {
  readonly url: string;
  /** Seconds since 1970. */
  readonly expires_at: number;
}

/** Returns null if the console is not enabled. */
export function consoleReport(settings: ConsoleSettings | undefined, url?: string, error?: string): ConsoleReport | null {
  if (settings === undefined) return null;
  const { tls, domains = [], trustedProxies = [], metricsTokenSha256 } = settings;
  return {
    url: url ?? null,
    error: error ?? null,
    listen: formatListen(settings),
    cert: tls?.cert ?? null,
    key: tls?.key ?? null,
    domains,
    trusted_proxies: trustedProxies,
    metrics_token: metricsTokenSha256 !== undefined,
  };
}
