/**
 * How a pool's daemon serves S3. The settings name an address and files of one machine, so they are in the pool's
 * definition and do not travel with the disks.
 */
import { readFile, stat } from 'node:fs/promises';
import { isIP } from 'node:net';
import { isAbsolute } from 'node:path';
import * as v from 'valibot';
import { integer } from '../../base/data/schemas.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { asUtf8 } from '../../base/values/text.js';
import { LIMIT_NAMES, limitMax, type LimitName } from '../../frontend/s3/api/load.js';
import { parseNetwork } from '../../frontend/s3/policy/scalars.js';

export const DEFAULT_LISTEN = '127.0.0.1:9000';
/**
 * Returns the S3 server's default address, which OSTRAKA_LISTEN overrides. A container's image sets that variable,
 * because nothing reaches its loopback address.
 */
export const s3Listen = (): string => process.env.OSTRAKA_LISTEN || DEFAULT_LISTEN;
export const DEFAULT_REGION = 'us-east-1';

/** The most S3 workers. Each worker takes about 50 MiB, and more than this many would wait for the daemon. */
export const WORKERS_MAX = 32;

const PORT_MAX = 65_535;
/** A certificate chain takes a few KiB. */
const PEM_BYTES_MAX = 1 * MiB;
const HOST_NAME = /^(?=.{1,253}$)[a-z\d]([a-z\d-]*[a-z\d])?(\.[a-z\d]([a-z\d-]*[a-z\d])?)*$/;
const REGION = /^[\w-]{1,64}$/;

/**
 * Whether a text is a DNS name. The last label of a name is never a number, so a mistyped address is not taken for a
 * name.
 */
export const isHostName = (text: string): boolean => HOST_NAME.test(text) && !/(^|\.)\d+$/.test(text);
const isHost = (text: string): boolean => isIP(text) !== 0 || isHostName(text);
const path = v.pipe(v.string(), v.check(isAbsolute, 'not an absolute path'));
const network = v.pipe(
  v.string(),
  v.check((text) => parseNetwork(text) !== undefined, 'not an address or a network'),
);
const limitSchema = (name: LimitName): v.OptionalSchema<v.GenericSchema<unknown, number>, undefined> =>
  v.optional(integer(1, limitMax(name)));
const limitEntries = Object.fromEntries(LIMIT_NAMES.map((name) => [name, limitSchema(name)])) as Record<
  LimitName,
  ReturnType<typeof limitSchema>
>;

export const s3SettingsSchema = v.strictObject({
  host: v.pipe(v.string(), v.check(isHost, 'not an address or a host name')),
  port: integer(0, PORT_MAX),
  tls: v.optional(v.strictObject({ cert: path, key: path })),
  domain: v.optional(v.pipe(v.string(), v.check(isHostName, 'not a host name'))),
  region: v.pipe(v.string(), v.regex(REGION)),
  signatureV2: v.boolean(),
  compat: v.optional(v.literal('minio')),
  blockPublicAccess: v.optional(v.boolean()),
  publicAcls: v.optional(v.boolean()),
  limits: v.optional(v.strictObject(limitEntries)),
  trustedProxies: v.optional(v.array(network)),
  workers: v.optional(integer(1, WORKERS_MAX)),
});

export type S3Settings = v.InferOutput<typeof s3SettingsSchema>;

export const DEFAULT_WEBSITE_LISTEN = '127.0.0.1:9002';

/** Where the websites of buckets are served. Their limits, proxies and blocks are those of the S3 server. */
export const websiteSettingsSchema = v.pick(s3SettingsSchema, ['host', 'port', 'tls', 'domain']);
export type WebsiteSettings = v.InferOutput<typeof websiteSettingsSchema>;

/** The address and the certificate of a server. The S3 server and the console both have these settings. */
export type Listening = Pick<S3Settings, 'host' | 'port' | 'tls'>;

/**
 * Parses HOST:PORT, [IPV6]:PORT, :PORT for all IPv4 addresses, or PORT for the loopback address.
 * @throws OperatingError EINVAL
 */
export function parseListen(text: string): Pick<S3Settings, 'host' | 'port'> {
  const [, bracketed, plain, port] = /^(?:(?:\[(.+)\]|([^:]*)):)?(\d{1,5})$/.exec(text.trim()) ?? [];
  const host = (bracketed ?? (plain === '' ? '0.0.0.0' : plain) ?? '127.0.0.1').toLowerCase();
  if (port !== undefined && Number(port) <= PORT_MAX && isHost(host)) return { host, port: Number(port) };
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for --listen`, {
    hint: `Give an address and a port from 0 to ${PORT_MAX}, such as ${DEFAULT_LISTEN}, 0.0.0.0:9000 or [::]:9000.`,
  });
}

export function formatListen({ host, port }: Pick<S3Settings, 'host' | 'port'>): string {
  return `${host.includes(':') ? `[${host}]` : host}:${port}`;
}

/** Returns the value of `--domain` in lower case, without a final dot. @throws OperatingError EINVAL */
export function parseDomain(text: string): string {
  const name = text.trim().toLowerCase().replace(/\.$/, '');
  if (isHostName(name)) return name;
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for --domain`, {
    hint: 'Give a host name without a scheme or a port, such as s3.example.com.',
  });
}

/** Checks the value of `--region`, and returns it. @throws OperatingError EINVAL */
export function parseRegion(text: string): string {
  if (REGION.test(text)) return text;
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for --region`, {
    hint: `Give 1 to 64 letters, digits, hyphens and underscores, such as ${DEFAULT_REGION}.`,
  });
}

/** Returns whether other machines could read the requests. */
export function isExposed({ host, tls }: Listening): boolean {
  return tls === undefined && !/^(127(\.\d+){3}|::1|localhost)$/.test(host);
}

async function readPem(file: string): Promise<Buffer> {
  try {
    const found = await stat(file);
    if (found.isFile() && found.size > 0 && found.size <= PEM_BYTES_MAX) return asUtf8(await readFile(file));
  } catch (error) {
    throw asOperatingError(error, {
      path: file,
      hint: "The pool's daemon must be able to read the certificate and its key.",
    });
  }
  throw new OperatingError('EINVAL', 'this is not a PEM file', { path: file });
}

/**
 * Checks that a server could use its TLS certificate, if it has one.
 * @throws OperatingError if the certificate or its key cannot be read, or if they do not belong together
 */
export async function checkCertificate({ tls }: Listening): Promise<void> {
  if (tls === undefined) return;
  const cert = await readPem(tls.cert);
  const key = await readPem(tls.key);
  const { createSecureContext } = await import('node:tls');
  try {
    createSecureContext({ cert, key });
  } catch (error) {
    throw new OperatingError(
      'EINVAL',
      `the certificate and its key cannot be used: ${asOperatingError(error).message}`,
      {
        path: tls.cert,
        hint: 'Give the certificate chain with --cert and its unencrypted private key with --key, both in PEM.',
      },
    );
  }
}
