/** Words the use of a pool's space and the result of a compact run, for the command and the console. */
import { formatBytes } from '../../../base/values/readable.js';
import type { CompactResult } from '../../../engine/durability/space/compact.js';
import type { SpaceReport } from './space-report.js';

/** Space is low below this share of the usable space. */
export const SPACE_LOW_SHARE = 0.1;

export function spaceText(
  usedBytes: number,
  known: { readonly free_bytes: number; readonly usable_bytes: number } | undefined,
): string {
  const used = `${formatBytes(usedBytes)} used`;
  if (known === undefined) return `${used}; the free space is unknown, because a store reports no size`;
  return `${used}, ${formatBytes(known.free_bytes)} free of ${formatBytes(known.usable_bytes)} usable`;
}

export function spaceUseText(space: SpaceReport, isFreeUnknown = false): string {
  const parts = [
    `${formatBytes(space.live_bytes)} live`,
    `${formatBytes(space.history_bytes)} history`,
    `${formatBytes(space.other_bytes)} other`,
    `${formatBytes(space.reclaimable_bytes)} reclaimable`,
  ];
  if (!isFreeUnknown) parts.push(`${formatBytes(space.free_bytes)} free now`);
  return `${parts.join(', ')}${space.measuring ? ' (still measuring)' : ''}`;
}

export function compactSentences({ freedBytes, copiedBytes, leftBytes }: CompactResult): string[] {
  const outcome =
    freedBytes === 0
      ? 'Compact freed no space.'
      : `Compact freed ${formatBytes(freedBytes)} and copied ${formatBytes(copiedBytes)} for that.`;
  return leftBytes === 0 ? [outcome] : [outcome, `${formatBytes(leftBytes)} is left for later.`];
}
