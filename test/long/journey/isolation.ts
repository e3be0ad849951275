/**
 * Downloads Debian, and then runs the test again in a network of its own. The container shares that network, so the
 * manual's ports are free, and nothing can reach another machine.
 */
import { lacksMailServer } from '../../admin/monitoring/alerts/mail-server.js';
import { cannotBoot, type TreeOptions } from '../../support/container.js';
import { run } from '../../support/run.js';

export const DEBIAN: TreeOptions = { release: 'trixie', packages: ['rsync', 'samba', 'smbclient'] };

async function isolate(): Promise<string | false> {
  const obstacle = (await cannotBoot(DEBIAN)) ?? (await lacksMailServer());
  if (obstacle !== false) return obstacle;
  const { lacksOwnNetwork } = await import('../../support/cluster/rig/own-network.js');
  if (lacksOwnNetwork === false) await run('ip', ['link', 'set', 'lo', 'up']);
  return lacksOwnNetwork;
}

/** The reason to skip the test, or false. */
export const skip = await isolate();
