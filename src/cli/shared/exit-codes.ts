/** The exit codes of `ostraka`, as `ostraka --help` lists them, and the mapping from errors to exit codes. */
import { CommanderError } from 'commander';
import { asOperatingError, OperatingError } from '../../base/errors.js';

export const exitCodes = {
  ok: { code: 0, meaning: 'success' },
  failed: { code: 1, meaning: 'the command failed; the message gives the reason' },
  usage: { code: 2, meaning: 'invalid command line: an unknown option, or an invalid name or value' },
  missing: { code: 3, meaning: 'a named pool, path or directory does not exist, or is of the wrong kind' },
  refused: { code: 4, meaning: 'refused to protect data: in use, not empty, mounted, or in another pool' },
  disks: { code: 5, meaning: 'a problem with the disks: too few, damaged, full or unreadable' },
  permission: { code: 6, meaning: 'permission denied' },
  found: { code: 7, meaning: 'check, doctor or status --check found a fault or a risk that remains' },
  repaired: { code: 8, meaning: 'check found faults and repaired all of them' },
  denied: { code: 9, meaning: 'policy test found that the request would be denied' },
  incomplete: { code: 10, meaning: 'a migration, copy, restore or apply left out the items that it lists' },
  internal: { code: 70, meaning: 'a bug in Ostraka; please report it' },
} as const;

const byErrno: Readonly<Partial<Record<string, keyof typeof exitCodes>>> = {
  EINVAL: 'usage',
  ENAMETOOLONG: 'usage',
  ENOENT: 'missing',
  ENOTDIR: 'missing',
  ENOTCONN: 'missing',
  EEXIST: 'refused',
  EBUSY: 'refused',
  ENOTEMPTY: 'refused',
  EALREADY: 'refused',
  ENOSPC: 'disks',
  EIO: 'disks',
  EROFS: 'disks',
  ENXIO: 'disks',
  ENODEV: 'disks',
  ESTALE: 'disks',
  EBADMSG: 'disks',
  EACCES: 'permission',
  EPERM: 'permission',
};

/** The reason why a check could not find a pool healthy. */
class CheckFailed extends OperatingError {}

/**
 * Returns a rejection handler for a request for the health. With `--check`, a cluster that gives no answer counts as
 * unhealthy.
 */
export function failsCheck(checks: boolean): (thrown: unknown) => never {
  return (thrown) => {
    const error = asOperatingError(thrown);
    throw checks && error.code !== 'EINVAL' ? new CheckFailed(error.code, error.message, error) : error;
  };
}

class TransferRefused extends OperatingError {}

/**
 * Returns a rejection handler for a transfer. With these codes the receiver has refused it, whereas they otherwise
 * point at the disks.
 */
export function refusesTransfer(codes: readonly string[]): (thrown: unknown) => never {
  return (thrown) => {
    const error = asOperatingError(thrown);
    throw codes.includes(error.code) ? new TransferRefused(error.code, error.message, error) : error;
  };
}

/** Returns the exit code for anything that a verb threw. */
export function chooseExitCode(thrown: unknown): number {
  if (thrown instanceof CommanderError) return thrown.exitCode === 0 ? exitCodes.ok.code : exitCodes.usage.code;
  if (thrown instanceof CheckFailed) return exitCodes.found.code;
  if (thrown instanceof TransferRefused) return exitCodes.refused.code;
  if (thrown instanceof OperatingError) return exitCodes[byErrno[thrown.code] ?? 'failed'].code;
  return exitCodes.internal.code;
}

export function exitCodeHelp(): string {
  const lines = Object.values(exitCodes).map(({ code, meaning }) => `  ${String(code).padStart(2)}  ${meaning}`);
  return `\nExit codes:\n${lines.join('\n')}\n`;
}
