/**
 * The address of a disk in an S3 store: `s3://BUCKET/PREFIX?endpoint=URL`. Definitions and superblocks hold the normal
 * form, so addresses can be compared as text. An address never contains credentials. This file does not load the AWS
 * SDK.
 */
import { isAbsolute, normalize } from 'node:path';
import { crashOnBug, OperatingError } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import { parseDuration } from '../../../base/values/duration.js';
import { parseSize } from '../../../base/values/size.js';
import { TIMEOUT_MS_MAX, TIMEOUT_MS_MIN } from './limits.js';

export interface StoreAddress {
  readonly bucket: string;
  /** The key prefix, without a slash at either end. Empty for a whole bucket. */
  readonly prefix: string;
  /** Undefined for Amazon S3, which `region` then locates. */
  readonly endpoint: string | undefined;
  readonly region: string | undefined;
  /** The profile in AWS's credentials file. */
  readonly profile: string | undefined;
  /** The file of the certificate authorities that the endpoint is checked against. */
  readonly ca: string | undefined;
  /** Whether the bucket is named in the path or in the host name. */
  readonly style: 'path' | 'virtual' | undefined;
  /** How much the pool may store there. S3 cannot report a capacity. */
  readonly sizeBytes: number | undefined;
  /** Replaces the pool's setting `store-timeout`. */
  readonly timeoutMs?: number;
  /** The store is on a host of this cluster, so this host's own files hold the authority and the keys. */
  readonly cluster?: string;
}

const OPTIONS = ['endpoint', 'region', 'profile', 'ca', 'style', 'size', 'timeout', 'cluster'];
/** An S3 key has at most 1,024 bytes, and the disk's own names need room behind the prefix. */
const PREFIX_CHARACTERS_MAX = 512;
const ADDRESS_CHARACTERS_MAX = 2048;
/** A smaller disk could not hold a few segments and a backup of the index. */
const SIZE_BYTES_MIN = 64 * MiB;

const FORM = "Write 's3://BUCKET/PREFIX?endpoint=URL', in quotes.";

/** The messages never repeat the address, because a wrong one may contain a secret. */
function invalid(reason: string, hint = FORM): OperatingError {
  return new OperatingError('EINVAL', `the address of a store ${reason}`, { hint });
}

function containsCredentials(): OperatingError {
  return invalid(
    'must not contain credentials',
    'Put them into ~/.aws/credentials, and name the profile with "&profile=NAME".',
  );
}

/** @throws OperatingError EINVAL */
export function parseStoreAddress(text: string): StoreAddress {
  const [, place, query = ''] = /^s3:\/\/([^?]*)(?:\?(.*))?$/is.exec(text) ?? [];
  if (place === undefined) throw invalid('must begin with "s3://"');
  if (place.includes('@')) throw containsCredentials();
  if (text.length > ADDRESS_CHARACTERS_MAX) throw invalid(`has at most ${ADDRESS_CHARACTERS_MAX} characters`);
  const [bucket = '', ...names] = place.replace(/(?<!\/)\/+$/, '').split('/');
  if (!/^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/.test(bucket)) {
    throw invalid('needs a bucket name of 3 to 63 small letters, digits, dots and dashes');
  }
  const options = parseOptions(query);
  const [endpoint, region, profile, ca, style, size, timeout, cluster] = OPTIONS.map((name) => options.get(name));
  if (endpoint === undefined && region === undefined) {
    throw invalid(
      'needs an endpoint',
      'Add "?endpoint=URL", or "?region=REGION" for Amazon S3, and put the address in quotes.',
    );
  }
  if (region !== undefined && !/^[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?$/i.test(region)) {
    throw invalid('has an invalid region', 'Give one such as "region=eu-west-1".');
  }
  if (profile !== undefined && !/^[\w.@+-]{1,128}$/.test(profile)) {
    throw invalid('has an invalid profile', 'Use letters, digits and the characters . _ @ + -');
  }
  if (style !== undefined && style !== 'path' && style !== 'virtual') {
    throw invalid('has an invalid style', 'Give "style=path" or "style=virtual".');
  }
  if (ca !== undefined && !isAbsolute(ca)) {
    throw invalid('needs an absolute path in "ca"', 'Give one such as "ca=/etc/ssl/store-ca.pem".');
  }
  const url = endpoint === undefined ? undefined : parseEndpoint(endpoint);
  if (ca !== undefined && url?.startsWith('http:') === true) {
    throw invalid('has "ca" but no TLS', 'Give an https:// endpoint.');
  }
  if (cluster !== undefined && (!/^\w[\w.-]*$/.test(cluster) || url?.startsWith('https:') !== true)) {
    throw invalid('has an invalid cluster', 'Give the name of a cluster, and an https:// endpoint.');
  }
  const limits = { sizeBytes: sizeOf(size), ...(timeout !== undefined && { timeoutMs: timeoutOf(timeout) }) };
  return {
    bucket,
    prefix: checkPrefix(names),
    endpoint: url,
    region,
    profile,
    ca: ca && normalize(ca),
    style,
    ...limits,
    ...(cluster && { cluster }),
  };
}

function checkPrefix(names: readonly string[]): string {
  const prefix = names.join('/');
  if (
    names.some((name) => !/^[\w.-]{1,255}$/.test(name) || name === '.' || name === '..') ||
    prefix.length > PREFIX_CHARACTERS_MAX
  ) {
    throw invalid(
      'has an invalid prefix',
      `Use up to ${PREFIX_CHARACTERS_MAX} letters, digits, dots, dashes and underscores, with single slashes between names. Options follow a "?".`,
    );
  }
  return prefix;
}

function parseOptions(query: string): Map<string, string> {
  const options = new Map<string, string>();
  // A plus sign stands for itself here.
  for (const [name, value] of new URLSearchParams(query.replaceAll('+', '%2B'))) {
    if (/key|secret|token|password|credential|signature/i.test(name)) throw containsCredentials();
    if (!OPTIONS.includes(name)) {
      throw invalid(
        `has an unknown option${/^\w{1,16}$/.test(name) ? ` "${name}"` : ''}`,
        `The options are ${OPTIONS.join(', ')}.`,
      );
    }
    if (options.has(name)) throw invalid(`has the option "${name}" twice`);
    if (value === '' || /\p{Cc}/u.test(value)) throw invalid(`has no valid value for "${name}"`);
    options.set(name, value);
  }
  return options;
}

function parseEndpoint(text: string): string {
  if (text.includes('@')) throw containsCredentials();
  const url = /^https?:\/\/[^?#]+$/i.test(text) && URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined) {
    throw invalid(
      'has an invalid endpoint',
      'Give one such as "endpoint=https://s3.example.com:9000". Join options with "&".',
    );
  }
  return url.origin + url.pathname.replace(/(?<!\/)\/+$/, '');
}

function sizeOf(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  const bytes = parseSize(text);
  if (bytes === undefined || bytes < SIZE_BYTES_MIN) {
    throw invalid('has an invalid size', 'Give at least 64M, such as "size=2T".');
  }
  return bytes;
}

function timeoutOf(text: string): number {
  const ms = 1000 * Math.round((parseDuration(text) ?? 0) / 1000);
  if (ms < TIMEOUT_MS_MIN || ms > TIMEOUT_MS_MAX) {
    throw invalid('has an invalid timeout', 'Give 1s to 10min, such as "timeout=30s".');
  }
  return ms;
}

function formatSize(bytes: number): string {
  const power = [5, 4, 3, 2, 1].find((each) => bytes % 1024 ** each === 0) ?? 0;
  return `${bytes / 1024 ** power}${' KMGTP'.charAt(power).trim()}`;
}

function formatStoreAddress({
  bucket,
  prefix,
  endpoint,
  region,
  profile,
  ca,
  style,
  sizeBytes,
  timeoutMs,
  cluster,
}: StoreAddress): string {
  const timeout = timeoutMs === undefined ? undefined : `${timeoutMs / 1000}s`;
  const values = [
    endpoint,
    region,
    profile,
    ca,
    style,
    sizeBytes === undefined ? undefined : formatSize(sizeBytes),
    timeout,
    cluster,
  ];
  const escape = (value: string): string => value.replace(/[^\w.:/@+[\]-]/gu, encodeURIComponent);
  const query = values.flatMap((value, index) =>
    value === undefined ? [] : [`${OPTIONS[index] ?? ''}=${escape(value)}`],
  );
  return `s3://${bucket}${prefix === '' ? '' : `/${prefix}`}?${query.join('&')}`;
}

/** Returns the normal form of an address. @throws OperatingError EINVAL */
export function normaliseStoreAddress(text: string): string {
  return formatStoreAddress(parseStoreAddress(text));
}

export function isValidStoreAddress(text: string): boolean {
  try {
    parseStoreAddress(text);
    return true;
  } catch (thrown) {
    crashOnBug(thrown);
    return false;
  }
}

/**
 * Returns the address of the prefix `name` below `address`.
 * @param shares how many such prefixes divide the address's size
 */
export function subAddress(address: string, name: string, shares = 1): string {
  const { prefix, sizeBytes, ...rest } = parseStoreAddress(address);
  return formatStoreAddress({
    ...rest,
    prefix: checkPrefix([...(prefix === '' ? [] : prefix.split('/')), ...name.split('/')]),
    sizeBytes:
      sizeBytes === undefined ? undefined : Math.max(SIZE_BYTES_MIN, Math.floor(sizeBytes / shares / MiB) * MiB),
  });
}

/** The text with which the place of every object of the store begins. Amazon's bucket names are global. */
function placeOf(address: string): string {
  const { endpoint = '', bucket, prefix } = parseStoreAddress(address);
  return `${endpoint} ${bucket}/${prefix === '' ? '' : `${prefix}/`}`;
}

/** Whether two addresses name the same objects, whatever their other options are. */
export function isSameStore(a: string, b: string): boolean {
  return placeOf(a) === placeOf(b);
}

/** Whether two addresses are the same store, or one lies inside the other. */
export function storesOverlap(a: string, b: string): boolean {
  return placeOf(a).startsWith(placeOf(b)) || placeOf(b).startsWith(placeOf(a));
}
