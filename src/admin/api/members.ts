/** What the operations on disks, storage classes and jobs share. */
import { OperatingError } from '../../base/errors.js';
import type { PoolMember } from '../../data/disk/identity/membership.js';
import { type MembershipChanger, findMember } from '../../pool/members/membership-changer.js';
import type { Pool } from '../../pool/pool.js';
import type { OperationContext } from './operation-context.js';

/** How long a request waits for the probe of the disks. It proceeds without a disk that hangs. */
const PROBE_LIMIT_MS = 5000;

/** Probes the disks, because a request often comes right after the operator has unplugged or reconnected one. */
export async function probeDisksNow({ pool, clock }: Pick<OperationContext, 'pool' | 'clock'>): Promise<void> {
  await Promise.race([pool.diskSet.probeNow(), clock.sleep(PROBE_LIMIT_MS)]);
}

/**
 * Returns the service that changes the pool's members, which a read-only pool lacks.
 * @param refusal says what cannot be done
 * @throws OperatingError EROFS
 */
export function requireMembershipChanger(
  { members, readOnlyReason }: Pool,
  refusal: string,
  hint = 'It was mounted read-only.',
): MembershipChanger {
  if (members !== undefined) return members;
  throw new OperatingError('EROFS', `${refusal} while the pool is read-only`, { hint: readOnlyReason ?? hint });
}

/**
 * Returns the member of the pool that the operator has named.
 * @param name a disk's path, its number or a prefix of its id
 * @throws OperatingError
 */
export function memberNamed({ diskSet }: Pool, name: string): PoolMember {
  return findMember(diskSet.membership, name, (number) => diskSet.disk(number)?.directory);
}
