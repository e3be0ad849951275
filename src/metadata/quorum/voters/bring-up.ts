/** Brings the voters of a new leadership up to date, concurrently. */
import type { Disk } from '../../../data/disk/device/disk.js';
import type { PreparedVoter, VoterLink } from './voter-link.js';

export interface VotersToBringUp {
  readonly disks: ReadonlyMap<number, Disk>;
  readonly prepared: ReadonlyMap<number, PreparedVoter>;
  /** The voters that need no copy of a replica. The caller always waits for these. */
  readonly quick: ReadonlySet<number>;
}

/**
 * Resolves once every quick voter is online or has failed, and either a majority is online or no attempt is still
 * running.
 */
export async function bringUpAll(
  links: readonly VoterLink[],
  { disks, prepared, quick }: VotersToBringUp,
  hasMajority: () => boolean,
): Promise<void> {
  const quickOnes: Promise<void>[] = [];
  let open = 0;
  let wake = (): void => undefined;
  for (const link of links) {
    const disk = disks.get(link.number);
    if (disk === undefined) continue;
    open++;
    const settled = link.setDisk(disk, prepared.get(link.number)).finally(() => {
      open--;
      wake();
    });
    if (quick.has(link.number)) quickOnes.push(settled);
  }
  await Promise.all(quickOnes);
  while (open > 0 && !hasMajority()) await new Promise<void>((resolve) => (wake = resolve));
}
