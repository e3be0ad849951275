/**
 * Declares the options of the three servers once, for `enable`, `set` and `ostraka server`, and converts between those
 * options and settings.
 */
import { resolve } from 'node:path';
import { refuse } from '../../../base/errors.js';
import { parseCount } from '../../../base/values/number.js';
import { LIMIT_NAMES, limitMax, type LimitName } from '../../../frontend/s3/api/load.js';
import { parseNetwork } from '../../../frontend/s3/policy/scalars.js';
import type { ConsoleSettings } from '../../../pool/config/console-settings.js';
import {
  DEFAULT_REGION,
  formatListen,
  parseDomain,
  parseListen,
  parseRegion,
  WORKERS_MAX,
  type Listening,
  type S3Settings,
} from '../../../pool/config/s3-settings.js';
import type { ServerChange } from '../../../pool/config/server-change.js';
import { refuseValue, repeated, type Given } from '../../shared/parameters.js';
import { unsetKeys, type UNSET } from '../../shared/single-changes.js';
import { present } from '../../shared/values.js';

const LISTENING = {
  '--listen <ADDRESS:PORT>': 'where to listen',
  '--cert <FILE>': 'serve HTTPS with this certificate chain, in PEM; it is reloaded when it changes',
  '--key <FILE>': "the certificate's private key, in PEM",
  '--plain-http': 'turn HTTPS off',
} as const;

const PROXIES = {
  '--trusted-proxy <CIDR>': repeated('believe X-Forwarded-For and X-Forwarded-Proto from these addresses, or "none"'),
} as const;

export const S3_OPTIONS = {
  ...LISTENING,
  '--domain <NAME>': 'also accept requests to the host BUCKET.NAME, or "none"',
  '--region <NAME>': `the region, which is ${DEFAULT_REGION} by default`,
  '--signature-v2': 'also accept the obsolete Signature Version 2',
  '--no-signature-v2': 'undo --signature-v2',
  '--compat <SERVER>': 'use the defaults of "minio", or of "none"',
  '--block-public-access': 'refuse and ignore public ACLs and bucket policies in all buckets',
  '--no-block-public-access': 'undo --block-public-access',
  '--public-acls': 'let ACLs such as public-read take effect in all buckets',
  '--no-public-acls': 'undo --public-acls',
  '--limit <NAME=COUNT>': repeated('change a limit on connections, requests or their rate; COUNT may be "default"'),
  '--workers <COUNT>': 'the processes that serve requests; "default" is one for every two processors, and at most 8',
  ...PROXIES,
} as const;

export const CONSOLE_OPTIONS = {
  ...LISTENING,
  '--domain <NAME>': repeated('accept this host name besides addresses and localhost, or "none"'),
  ...PROXIES,
} as const;

export const WEBSITE_OPTIONS = {
  ...LISTENING,
  '--domain <NAME>': 'serve each website at the host BUCKET.NAME, or "none"',
} as const;

type Certificate = Pick<Given<typeof LISTENING>, 'cert' | 'key'>;

/** Returns a name as the command line spells it, with hyphens for underscores. */
export const spelled = (name: string): string => name.replaceAll('_', '-');
const isWord = (text: string, word: string): boolean => text.trim().toLowerCase() === word;

/** Returns null for the word that removes the setting. */
function valueOf<T>(text: string | undefined, removal: string, parse: (text: string) => T): T | null | undefined {
  if (text === undefined) return undefined;
  return isWord(text, removal) ? null : parse(text);
}

function listOf(
  option: string,
  texts: readonly string[] | undefined,
  parse: (text: string) => string,
): string[] | null | undefined {
  if (texts === undefined) return undefined;
  if (!texts.some((text) => isWord(text, 'none'))) return texts.map(parse);
  return texts.length === 1 ? null : refuse('EINVAL', `${option} none cannot be combined with other values`);
}

function tlsOf({ cert, key }: Certificate): Listening['tls'] {
  if (cert === undefined && key === undefined) return undefined;
  if (cert === undefined || key === undefined) {
    refuse('EINVAL', '--cert and --key must be given together', 'If one file holds both, give it twice.');
  }
  return { cert: resolve(cert), key: resolve(key) };
}

/** Parses the address and the certificate with which a server listens. @throws OperatingError EINVAL */
export function parseListening(given: Certificate & { readonly listen: string }): Listening {
  const tls = tlsOf(given);
  const address = parseListen(given.listen);
  return tls === undefined ? address : { ...address, tls };
}

function listeningChange(given: Given<typeof LISTENING>): ServerChange {
  const tls = tlsOf(given);
  if (given.plainHttp && tls !== undefined) refuse('EINVAL', '--plain-http cannot be combined with --cert');
  const address = given.listen === undefined ? {} : parseListen(given.listen);
  return { ...address, tls: given.plainHttp ? null : tls };
}

/** Converts the options of the S3 server into a change of its settings. @throws OperatingError EINVAL */
export function s3Change(given: Given<typeof S3_OPTIONS>): ServerChange {
  return {
    ...websiteChange(given),
    region: given.region === undefined ? undefined : parseRegion(given.region),
    signatureV2: given.signatureV2,
    compat: valueOf(given.compat, 'none', parseCompat),
    blockPublicAccess: given.blockPublicAccess === false ? null : given.blockPublicAccess,
    publicAcls: given.publicAcls === false ? null : given.publicAcls,
    limits: given.limit === undefined ? undefined : parseLimits(given.limit),
    trustedProxies: listOf('--trusted-proxy', given.trustedProxy, parseProxy),
    workers: valueOf(given.workers, 'default', parseWorkers),
  };
}

/** Converts the options of the console into a change of its settings. @throws OperatingError EINVAL */
export function consoleChange(given: Given<typeof CONSOLE_OPTIONS>): ServerChange {
  return {
    ...listeningChange(given),
    domains: listOf('--domain', given.domain, parseDomain),
    trustedProxies: listOf('--trusted-proxy', given.trustedProxy, parseProxy),
  };
}

/** Converts the options of the server of websites into a change of its settings. @throws OperatingError EINVAL */
export function websiteChange(given: Given<typeof WEBSITE_OPTIONS>): ServerChange {
  return { ...listeningChange(given), domain: valueOf(given.domain, 'none', parseDomain) };
}

/** For each option that `--unset` can name, the options that remove it. */
export const WEBSITE_REMOVALS = { cert: { plainHttp: true }, domain: { domain: 'none' } } as const;
const PROXY_REMOVAL = { trustedProxy: { trustedProxy: ['none'] } };
export const CONSOLE_REMOVALS = { ...WEBSITE_REMOVALS, ...PROXY_REMOVAL, domain: { domain: ['none'] } };
export const S3_REMOVALS = {
  ...WEBSITE_REMOVALS,
  ...PROXY_REMOVAL,
  region: { region: DEFAULT_REGION },
  signatureV2: { signatureV2: false },
  compat: { compat: 'none' },
  blockPublicAccess: { blockPublicAccess: false },
  publicAcls: { publicAcls: false },
  limit: { limit: LIMIT_NAMES.map((name) => `${name}=default`) },
  workers: { workers: 'default' },
};

/** Returns the given options, together with those that remove what `--unset` names. @throws OperatingError EINVAL */
export function withRemovals<T extends Given<typeof UNSET>>(
  given: T,
  removals: Record<string, NoInfer<Partial<T>>>,
): T {
  const keys = unsetKeys(Object.keys(removals), given, given.unset);
  return keys.reduce((options, key) => ({ ...options, ...removals[key] }), given);
}

/** The settings of any of the three servers. */
export type AnySettings = Listening & Partial<S3Settings & ConsoleSettings>;

/** Returns the options that would give a new server these settings. */
export function asOptions(settings: AnySettings): string[] {
  const { tls, domain, domains = [], region = DEFAULT_REGION, compat, limits = {}, workers } = settings;
  return present(
    `--listen ${formatListen(settings)}`,
    tls !== undefined && `--cert ${tls.cert} --key ${tls.key}`,
    ...present(domain, ...domains).map((name) => `--domain ${name}`),
    region !== DEFAULT_REGION && `--region ${region}`,
    settings.signatureV2 === true && '--signature-v2',
    compat !== undefined && `--compat ${compat}`,
    settings.blockPublicAccess === true && '--block-public-access',
    settings.publicAcls === true && '--public-acls',
    ...Object.entries(limits).map(([name, count]) => `--limit ${spelled(name)}=${count}`),
    workers !== undefined && `--workers ${workers}`,
    ...(settings.trustedProxies ?? []).map((network) => `--trusted-proxy ${network}`),
  );
}

/** Parses arguments of the form NAME=COUNT. Null stands for the default. @throws OperatingError EINVAL */
export function parseLimits(texts: readonly string[]): Partial<Record<LimitName, number | null>> {
  const limits: Partial<Record<LimitName, number | null>> = {};
  for (const text of texts) {
    const [, given = '', value = ''] = /^([^=]*)=(.*)$/.exec(text) ?? [];
    const name = LIMIT_NAMES.find((each) => isWord(spelled(given), spelled(each)));
    if (name === undefined) {
      refuseValue('--limit', text, `Give NAME=COUNT, where NAME is one of ${LIMIT_NAMES.map(spelled).join(', ')}.`);
    }
    const count = isWord(value, 'default') ? null : (parseCount(value) ?? 0);
    if (count !== null && (count < 1 || count > limitMax(name))) {
      refuseValue('--limit', text, `Give ${spelled(name)} a count from 1 to ${limitMax(name)}, or "default".`);
    }
    limits[name] = count;
  }
  return limits;
}

function parseCompat(text: string): 'minio' {
  return isWord(text, 'minio') ? 'minio' : refuseValue('--compat', text, 'Give "minio" or "none".');
}

function parseWorkers(text: string): number {
  const count = parseCount(text) ?? 0;
  if (count >= 1 && count <= WORKERS_MAX) return count;
  return refuseValue('--workers', text, `Give a number from 1 to ${WORKERS_MAX}, or "default".`);
}

export function parseProxy(text: string): string {
  if (parseNetwork(text.trim()) !== undefined) return text.trim();
  return refuseValue(
    '--trusted-proxy',
    text,
    'Give an address or a network, such as 127.0.0.1, 10.0.0.0/8 or fd00::/8.',
  );
}
