/** Words the use of a pool's space and the result of a compact run, for the command and the console. */
import { formatBytes } from '../../../base/values/readable.js';
import type { CompactResult } from '../../../engine/durability/space/compact.js';
import type { SpaceReport } from './space-report.js';

export function spaceUseText(space: SpaceReport): string {
  const parts = [
    `${formatBytes(space.live_bytes)} live`,
    `${formatBytes(space.history_bytes)} history`,
    `${formatBytes(space.other_bytes)} other`,
    `${formatBytes(space.reclaimable_bytes)} reclaimable`,
    `${formatBytes(space.free_bytes)} free now`,
  ];
  return `${parts.join(', ')}${space.measuring ? ' (still measuring)' : ''}`;
}

export function compactSentences({ freedBytes, copiedBytes, leftBytes }: CompactResult): string[] {
  const outcome =
    freedBytes === 0
      ? 'Compact freed no space.'
      : `Compact freed ${formatBytes(freedBytes)} and copied ${formatBytes(copiedBytes)} for that.`;
  return leftBytes === 0 ? [outcome] : [outcome, `${formatBytes(leftBytes)} is left for later.`];
}
