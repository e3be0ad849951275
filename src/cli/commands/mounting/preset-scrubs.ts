/**
 * Carries out the part of `systemd install --scrub off` that concerns the daemon. The monthly scrubs with which a new
 * pool begins end too, but an interval that the operator has set stays (I20).
 */
import { asOperatingError } from '../../../base/errors.js';
import { readDefinition } from '../../../pool/config/pool-definition.js';
import type { CommandContext } from '../../shared/context.js';
import { withPool, type PoolWork } from '../../shared/with-pool.js';

/** Turns off the scrubs that the pool's preset interval starts. It warns if the daemon may go on scrubbing. */
export async function endPresetScrubs(context: CommandContext, pool: string): Promise<void> {
  const { folders, output } = context;
  const { settings, synced, cluster } = await readDefinition(folders, pool);
  // A pool gets its first settings when it is first opened.
  const isKnownOff = synced !== undefined && (settings.scrubIntervalMs ?? 0) === 0;
  if (isKnownOff) return;

  const advice = `To end them: ostraka settings ${pool} scrub-interval=off`;
  if (cluster !== undefined) {
    output.warning(`the setting scrub-interval of each partition may still start scrubs. ${advice}`);
    return;
  }

  const work: PoolWork<void> = async (client) => {
    const { days, is_preset: isPreset } = await client.request({ verb: 'scrub-schedule' });
    if (isPreset === true) {
      await client.request({ verb: 'scrub-schedule', days: 0 });
      output.note('The setting scrub-interval is now off, so nothing scrubs the pool.');
    } else if (days > 0) {
      output.warning(`the setting scrub-interval=${days}d still starts scrubs. ${advice}`);
    }
  };
  try {
    await withPool(context, pool, 'systemd install', work, { showsProgress: false });
  } catch (thrown) {
    const { message } = asOperatingError(thrown);
    output.warning(`the setting scrub-interval may still start scrubs (${message}). ${advice}`);
  }
}
