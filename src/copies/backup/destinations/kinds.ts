/** Says what each kind of destination needs, offers and refuses. The address alone tells the kind. */
import { refuse } from '../../../base/errors.js';
import { isSshAddress } from '../ssh/address.js';

/** The properties in which a mirror and a repository differ. */
export interface DestinationKind {
  readonly name: 'mirror' | 'repository';
  /** True if the destination has a header, and opens only with a key that is derived from that. */
  readonly needsKey: boolean;
  readonly hasParity: boolean;
  /** True if the destination lists files without sending their data. */
  readonly listsNamesAlone: boolean;
  /** True if the connection is one stream, which cannot go on after a transfer that was left or broken. */
  readonly isSession: boolean;
  /** The address of a cluster's backup does not open, so nobody can take it for the backup of one pool. */
  readonly refusesClusterAddress: boolean;
}

const MIRROR: DestinationKind = {
  name: 'mirror',
  needsKey: false,
  hasParity: false,
  listsNamesAlone: false,
  isSession: true,
  refusesClusterAddress: false,
};

const REPOSITORY: DestinationKind = {
  name: 'repository',
  needsKey: true,
  hasParity: true,
  listsNamesAlone: true,
  isSession: false,
  refusesClusterAddress: true,
};

export const destinationKind = (address: string): DestinationKind => (isSshAddress(address) ? MIRROR : REPOSITORY);

/** What a command or a request gives to a destination. */
interface Given {
  /** The value of `--backup-key-file`. */
  readonly keyFile?: string | undefined;
  /** Keys, headers and credentials, in any form. An undefined one was not given. */
  readonly secrets?: readonly unknown[];
  readonly parityPercent?: number | undefined;
}

/**
 * Refuses keys and parity for a kind of destination that has none.
 * @throws OperatingError EINVAL if the kind has no use for something that was given
 */
export function refuseUnused(kind: DestinationKind, { keyFile, secrets = [], parityPercent = 0 }: Given): void {
  if (!kind.needsKey && keyFile !== undefined) {
    refuse(
      'EINVAL',
      '--backup-key-file belongs only with an s3:// address or a directory',
      'ssh encrypts the transfer. To encrypt the copy, encrypt the other pool.',
    );
  }
  if (!kind.needsKey && secrets.some((each) => each !== undefined)) refuse('EINVAL', 'only a repository has keys');
  if (!kind.hasParity && parityPercent > 0) {
    refuse('EINVAL', 'only a repository has parity', 'The other pool has its own code and scrubs.');
  }
}
