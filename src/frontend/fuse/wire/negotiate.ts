/**
 * Negotiates the protocol version and flags for INIT. These are pure functions. ../README.md gives the reason for each
 * flag.
 */
import { FUSE_IO_BYTES_MAX, MiB } from '../../../base/limits.js';
import { FUSE_BACKGROUND_MAX } from '../../limits.js';
import type { InitIn } from './decode.js';
import type { InitOut } from './encode.js';
import { deriveKernelFeatures, type KernelFeatures } from './kernel-features.js';
import { FUSE_MAJOR, FUSE_MINOR_MAX, FUSE_MINOR_MIN, InitFlag, type InitFlagName, PAGE_BYTES } from './protocol.js';

/**
 * A larger read cache allows one request for each FUSE_BACKGROUND_CACHE_BYTES, up to this many. A stream has up to
 * eight in flight. With too few, the kernel drops the pages of its read-ahead and allocates them again, which doubles a
 * reader's processor time.
 */
const FUSE_BACKGROUND_LARGE_MAX = 96;
const FUSE_BACKGROUND_CACHE_BYTES = 4 * MiB;

/** The outcome of a successful negotiation. */
export interface Negotiated {
  readonly major: number;
  readonly minor: number;
  /** The kernel's own newest minor version. */
  readonly kernelMinor: number;
  /** The flags that we accepted. */
  readonly names: readonly InitFlagName[];
  /** The flags that the kernel offered and we declined. */
  readonly left: readonly InitFlagName[];
  readonly kernel: KernelFeatures;
}

/** The flags that we accept if the kernel offers them. All others are declined. */
const WANTED: ReadonlySet<InitFlagName> = new Set<InitFlagName>([
  'ASYNC_READ',
  'EXPORT_SUPPORT',
  'BIG_WRITES',
  'DONT_MASK',
  'DO_READDIRPLUS',
  'READDIRPLUS_AUTO',
  'PARALLEL_DIROPS',
  'POSIX_ACL',
  'ABORT_ERROR',
  'MAX_PAGES',
  'CACHE_SYMLINKS',
  'EXPLICIT_INVAL_DATA',
  'HANDLE_KILLPRIV_V2',
  'SETXATTR_EXT',
  'INIT_EXT',
  'SECURITY_CTX',
  'DIRECT_IO_ALLOW_MMAP',
]);

/**
 * On a mount whose files change on other machines too, the kernel does not own their locks. It checks a file's
 * attributes before it uses the cached pages.
 */
const WANTED_SHARED: ReadonlySet<InitFlagName> = new Set<InitFlagName>([
  ...[...WANTED].filter((name) => !['EXPLICIT_INVAL_DATA', 'DO_READDIRPLUS', 'READDIRPLUS_AUTO'].includes(name)),
  'AUTO_INVAL_DATA',
  'POSIX_LOCKS',
  'FLOCK_LOCKS',
]);

/**
 * The outcome of an INIT request. `again`: the kernel has a newer major version and will send INIT again with ours.
 * `refused`: the kernel is too old.
 */
export type Negotiation =
  | { readonly kind: 'agreed'; readonly negotiated: Negotiated; readonly reply: InitOut }
  | { readonly kind: 'again' | 'refused' };

const flagNames = Object.keys(InitFlag) as InitFlagName[];

/** Names of the flags in INIT's two words. */
function named(flags: number, flags2: number): InitFlagName[] {
  return flagNames.filter((name) => {
    const bit = InitFlag[name];
    return bit < 32 ? ((flags >>> bit) & 1) === 1 : ((flags2 >>> (bit - 32)) & 1) === 1;
  });
}

/** The inverse of `named`. */
function words(names: readonly InitFlagName[]): { flags: number; flags2: number } {
  let flags = 0;
  let flags2 = 0;
  for (const name of names) {
    const bit = InitFlag[name];
    if (bit < 32) flags |= 1 << bit;
    else flags2 |= 1 << (bit - 32);
  }
  return { flags: flags >>> 0, flags2: flags2 >>> 0 };
}

/**
 * Encodes the outcome as six numbers: our minor version, the kernel's, two words of accepted flags and two of declined
 * flags.
 */
export function encodeNegotiated({ minor, kernelMinor, names, left }: Negotiated): number[] {
  const taken = words(names);
  const others = words(left);
  return [minor, kernelMinor, taken.flags, taken.flags2, others.flags, others.flags2];
}

/** The inverse of `encodeNegotiated`. */
export function decodeNegotiated([
  minor = 0,
  kernelMinor = 0,
  flags = 0,
  flags2 = 0,
  leftFlags = 0,
  leftFlags2 = 0,
]: readonly number[]): Negotiated {
  return agreed(minor, kernelMinor, named(flags, flags2), named(leftFlags, leftFlags2));
}

function agreed(
  minor: number,
  kernelMinor: number,
  names: readonly InitFlagName[],
  left: readonly InitFlagName[],
): Negotiated {
  return { major: FUSE_MAJOR, minor, kernelMinor, names, left, kernel: deriveKernelFeatures(minor, names, left) };
}

/** The options of a mount that change its flags and limits. See `FuseMountOptions`. */
export type FlagOptions = Readonly<Partial<Record<'isShared' | 'idMap', boolean | undefined>>> & {
  readonly readCacheBytes?: number | undefined;
};

function wantedFlags(kernel: KernelFeatures, options: FlagOptions): Set<InitFlagName> {
  const wanted = new Set(options.isShared === true ? WANTED_SHARED : WANTED);
  if (options.idMap === true) wanted.add('ALLOW_IDMAP');
  if (!kernel.sendsContexts) wanted.delete('SECURITY_CTX');
  return wanted;
}

/**
 * Chooses the version and the flags with which to answer the kernel's INIT.
 * @param minorMax the newest minor version to use; tests lower it to make a new kernel behave like an old one
 */
export function negotiate(offer: InitIn, minorMax = FUSE_MINOR_MAX, options: FlagOptions = {}): Negotiation {
  if (offer.major > FUSE_MAJOR) return { kind: 'again' };
  if (offer.major < FUSE_MAJOR || offer.minor < FUSE_MINOR_MIN) return { kind: 'refused' };
  const minor = Math.min(offer.minor, minorMax);
  // The second word is valid only if the first has INIT_EXT.
  const extended = ((offer.flags >>> InitFlag.INIT_EXT) & 1) === 1;
  const offered = named(offer.flags, extended ? offer.flags2 : 0);
  const wanted = wantedFlags(deriveKernelFeatures(minor, [], offered), options);
  const names = offered.filter((name) => wanted.has(name));
  const left = offered.filter((name) => !wanted.has(name));
  const affordable = Math.floor((options.readCacheBytes ?? 0) / FUSE_BACKGROUND_CACHE_BYTES);
  const maxBackground = Math.max(FUSE_BACKGROUND_MAX, Math.min(FUSE_BACKGROUND_LARGE_MAX, affordable));
  return {
    kind: 'agreed',
    negotiated: agreed(minor, offer.minor, names, left),
    reply: {
      major: FUSE_MAJOR,
      minor,
      maxReadaheadBytes: FUSE_IO_BYTES_MAX,
      ...words(names),
      maxBackground,
      congestionThreshold: Math.floor((maxBackground * 3) / 4),
      maxWriteBytes: FUSE_IO_BYTES_MAX,
      maxPages: FUSE_IO_BYTES_MAX / PAGE_BYTES,
    },
  };
}
