/** Parses the `-o` options of `ostraka mount`, which are separated by commas as in mount(8). */
import { release } from 'node:os';
import { OperatingError } from '../../base/errors.js';
import { BINDINGS, type Binding } from '../../frontend/api/mount.js';

export interface MountOptions {
  readonly readOnly: boolean;
  /** Files that may have wrong content can be read. The mount is read-only then. */
  readonly salvage: boolean;
  /**
   * Other users may use the mount, subject to the kernel's permission checks. If undefined, they may when root mounts.
   */
  readonly allowOther: boolean | undefined;
  /** The mount point may have content, which the mount hides. */
  readonly nonEmpty: boolean;
  readonly noExec: boolean;
  readonly noAtime: boolean;
  /** Set-user-ID and set-group-ID bits and file capabilities take effect, if root mounts. */
  readonly setId: boolean;
  /** Device nodes can be opened, if root mounts. */
  readonly devices: boolean;
  /** Directories of the mount can be the source of id-mapped mounts. */
  readonly idMap: boolean;
  /** The FUSE binding, which carries requests between the kernel and the daemon. */
  readonly binding: Binding;
  /** The key file of an encrypted pool. The command reads it, not the daemon. */
  readonly keyFile?: string;
}

const BINDING = 'binding=';
const KEY_FILE = /^key[-_]?file=(?:"(.+)"|(.+))$/s;

const EFFECTIVE = /^(ro|rw|nonempty|salvage|idmap|(no)?(allow_other|exec|atime|suid|dev)|users?|owner|group)$/;
/** Options that ask for what is always so. */
const ALWAYS_SO =
  /^(defaults|default_permissions|async|acl|user_xattr|writethrough|barrier(=1)?|no(relatime|strictatime|diratime|lazytime|iversion|mand|discard))$/;
/** Options for mount(8), systemd and other programs that read fstab(5). */
const FOR_OTHERS =
  /^((no)?auto|nofail|_netdev|no(users?|owner|group)|silent|loud|(user|u?helper|comment)=.*|[xX]-[\w.-]+(=.*)?)$/;

/** Options that are accepted, but do not do what they ask for. Each group has its reason. */
const WITHOUT_EFFECT: readonly (readonly [RegExp, string])[] = [
  [/^(rel|strict|dir)?atime$/, 'reading never updates access times'],
  [/^errors=(continue|remount-ro|panic)$/, 'a pool repairs what it can, and reports other errors to the program'],
  [/^(noacl|nouser_xattr)$/, 'ACLs and extended attributes cannot be turned off'],
  [/^commit=\d+$/, 'use the setting commit-interval instead'],
  [
    /^(discard|nobarrier|barrier=0|data=(ordered|writeback|journal))$/,
    "it belongs in the options of the disks' own file systems",
  ],
  [/^(lazytime|iversion|mand)$/, 'Ostraka does not implement it'],
];

/** Options that are refused, because a user relies on them for safety. Each group has its remedy. */
const REFUSED: readonly (readonly [RegExp, string])[] = [
  [/^(dir)?sync$/, 'To make close and rename wait for the disks, use the setting durability=close.'],
  [/^([ug]id|[udf]mask|mode)=/, 'A pool stores owners and permissions. Change them with chown and chmod.'],
];

/** The supported options, as a text for the user. */
export const mountOptionNames =
  'ro, rw, allow_other, noallow_other, nonempty, noexec, noatime, suid, dev, idmap, salvage, binding=NAME, key-file=FILE';

/** Splits lists into single options. As in fstab(5), a comma between double quotes belongs to the value. */
export function splitMountOptions(lists: readonly string[]): string[] {
  return lists
    .flatMap((list) => list.match(/(?:"[^"]*"|[^,])+/g) ?? [])
    .flatMap((name) => (name.trim() === '' ? [] : [name.trim()]));
}

/** Returns whether an option is supported, or accepted and ignored. */
export function isKnownMountOption(name: string): boolean {
  if (BINDINGS.some((binding) => name === `${BINDING}${binding}`)) return true;
  return [EFFECTIVE, KEY_FILE, ALWAYS_SO, FOR_OTHERS, ...WITHOUT_EFFECT.map(([pattern]) => pattern)].some((pattern) =>
    pattern.test(name),
  );
}

function refuseUnknown(name: string): never {
  if (name.startsWith(BINDING)) {
    throw new OperatingError('EINVAL', `"${name.slice(BINDING.length)}" is not a binding`, {
      hint: `Bindings are ${BINDINGS.join(', ')}.`,
    });
  }
  throw new OperatingError('EINVAL', `"${name}" is not a supported mount option`, {
    hint: REFUSED.find(([pattern]) => pattern.test(name))?.[1] ?? `Options are ${mountOptionNames}.`,
  });
}

/** Returns the options that mount(8) derives from one that lets users mount. */
function implied(name: string): string[] {
  if (name === 'user' || name === 'users') return ['noexec', 'nosuid', 'nodev'];
  return name === 'owner' || name === 'group' ? ['nosuid', 'nodev'] : [name];
}

/**
 * Parses the values of `-o`. Of two opposite options, the later one wins.
 * @throws OperatingError EINVAL on an option that is not known.
 */
export function parseMountOptions(lists: readonly string[]): MountOptions {
  const names = splitMountOptions(lists).flatMap(implied);
  for (const name of names) {
    if (!isKnownMountOption(name)) refuseUnknown(name);
  }
  /** Of two opposite options, the later one wins. */
  const either = (yes: string, no: string): boolean | undefined =>
    names.includes(yes) || names.includes(no) ? names.lastIndexOf(yes) > names.lastIndexOf(no) : undefined;
  const keyFile = KEY_FILE.exec(names.findLast((name) => KEY_FILE.test(name)) ?? '');
  return {
    ...(keyFile !== null && { keyFile: keyFile[1] ?? keyFile[2] ?? '' }),
    readOnly: names.includes('salvage') || (either('ro', 'rw') ?? false),
    salvage: names.includes('salvage'),
    allowOther: either('allow_other', 'noallow_other'),
    nonEmpty: names.includes('nonempty'),
    noExec: either('noexec', 'exec') ?? false,
    // Reads never update access times, so the mount shows noatime by default.
    noAtime: either('noatime', 'atime') ?? true,
    setId: either('suid', 'nosuid') ?? false,
    devices: either('dev', 'nodev') ?? false,
    idMap: names.includes('idmap'),
    binding:
      BINDINGS.find((binding) => `${BINDING}${binding}` === names.findLast((name) => name.startsWith(BINDING))) ??
      'channel',
  };
}

/**
 * Returns one sentence for each option that will not do what it asks for.
 * @param byMount8 mount(8) will read the options
 * @throws OperatingError as `parseMountOptions` does
 */
export function mountOptionWarnings(
  lists: readonly string[],
  { root, byMount8 }: { root: boolean; byMount8: boolean },
): string[] {
  const { setId, devices, binding } = parseMountOptions(lists);
  const reasonFor = (name: string): string | undefined => {
    if (!root && ((name === 'suid' && setId) || (name === 'dev' && devices))) return 'only root can turn it on';
    if (name === 'acl' && binding === 'fuse-native') return 'the binding fuse-native has no ACLs';
    if (name === 'idmap' && binding === 'fuse-native') return 'the binding fuse-native does not support it';
    if (name === 'idmap' && release().localeCompare('6.12', 'en', { numeric: true }) < 0) return 'it needs Linux 6.12';
    if (!byMount8 && /^[xX]-mount\./.test(name)) return 'only mount(8) acts on it';
    return WITHOUT_EFFECT.find(([pattern]) => pattern.test(name))?.[1];
  };
  return [...new Set(splitMountOptions(lists))].flatMap((name) => {
    const reason = reasonFor(name);
    return reason === undefined ? [] : [`the mount option "${name}" has no effect: ${reason}.`];
  });
}
