/** Parses the `-o` options of `ostraka mount`, which are separated by commas as in mount(8). */
import { OperatingError } from '../../base/errors.js';
import { BINDINGS, type Binding } from '../../frontend/api/mount.js';

export interface MountOptions {
  readonly readOnly: boolean;
  /** Files that may have wrong content can be read. The mount is read-only then. */
  readonly salvage: boolean;
  /** Other users may use the mount, subject to the kernel's permission checks. If undefined, they may when root mounts. */
  readonly allowOther: boolean | undefined;
  /** The mount point may have content, which the mount hides. */
  readonly nonEmpty: boolean;
  readonly noExec: boolean;
  readonly noAtime: boolean;
  /** The FUSE binding, which carries requests between the kernel and the daemon. */
  readonly binding: Binding;
}

const BINDING = 'binding=';

const KNOWN: ReadonlySet<string> = new Set([
  ...BINDINGS.map((binding) => `${BINDING}${binding}`),
  'ro',
  'rw',
  'allow_other',
  'noallow_other',
  'nonempty',
  'noexec',
  'exec',
  'noatime',
  'atime',
  'salvage',
]);

/**
 * Options that are accepted and ignored. They are meant for other programs, or concern behaviour that is fixed: device files, set-user-ID
 * programs and access times.
 */
const WITHOUT_EFFECT =
  /^(defaults|default_permissions|(no)?suid|(no)?dev|async|(no)?relatime|strictatime|(no)?diratime|(no)?lazytime|(no)?auto|nofail|_netdev|x-[\w.-]+(=.*)?)$/;

export const mountOptionNames = 'ro, rw, allow_other, noallow_other, nonempty, noexec, noatime, salvage, binding=NAME';

/** Returns whether an option is supported, or accepted and ignored. */
export function isKnownMountOption(name: string): boolean {
  return KNOWN.has(name) || WITHOUT_EFFECT.test(name);
}

/** @throws OperatingError EINVAL on an option that is not known. */
export function parseMountOptions(lists: readonly string[]): MountOptions {
  const names = lists.flatMap((list) => list.split(',')).filter((name) => name !== '');
  for (const name of names)
    if (!isKnownMountOption(name) && name.startsWith(BINDING))
      throw new OperatingError('EINVAL', `"${name.slice(BINDING.length)}" is not a binding`, {
        hint: `Bindings are ${BINDINGS.join(', ')}.`,
      });
    else if (!isKnownMountOption(name))
      throw new OperatingError('EINVAL', `"${name}" is not a supported mount option`, { hint: `Options are ${mountOptionNames}.` });
  /** Of two opposite options, the later one wins. */
  const either = (yes: string, no: string): boolean | undefined =>
    names.includes(yes) || names.includes(no) ? names.lastIndexOf(yes) > names.lastIndexOf(no) : undefined;
  return {
    readOnly: names.includes('salvage') || (either('ro', 'rw') ?? false),
    salvage: names.includes('salvage'),
    allowOther: either('allow_other', 'noallow_other'),
    nonEmpty: names.includes('nonempty'),
    noExec: either('noexec', 'exec') ?? false,
    // Reads never update access times, so the mount shows noatime by default.
    noAtime: either('noatime', 'atime') ?? true,
    binding: BINDINGS.find((binding) => `${BINDING}${binding}` === names.findLast((name) => name.startsWith(BINDING))) ?? 'channel',
  };
}
