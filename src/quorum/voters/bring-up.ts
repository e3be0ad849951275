/** Brings the voters of a new leadership up, all at the same time. */
import type { Disk } from '../../disk/device/disk.js';
import type { PreparedVoter, VoterLink } from './voter-link.js';

export interface VotersToBringUp {
  readonly disks: ReadonlyMap<number, Disk>;
  readonly prepared: ReadonlyMap<number, PreparedVoter>;
  /** Voters that are waited for in any case, because they need no copy of a replica. */
  readonly quick: ReadonlySet<number>;
}

/** Resolves when the quick voters are settled, and a majority is online or all are settled. */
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
