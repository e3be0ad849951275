/** Prints the answer of `init --dry-run` and `disk add --dry-run`. */
import type { SpacePreview } from '../../pool/offline/space-preview.js';
import type { Output } from '../shared/output.js';
import { formatSize } from '../shared/values.js';

export const DRY_RUN_HELP = 'show the usable space with each sensible code, and change nothing';

export function printSpacePreview(output: Output, pool: string, { codes, warnings }: SpacePreview): void {
  output.result({ pool, dry_run: true, codes, warnings });
  const rows = codes.map(({ code, group, chosen, usable_bytes_before: before, ...space }) => {
    const sizes = [space.usable_bytes, space.free_bytes, space.unusable_bytes].map(formatSize);
    let note = '';
    if (before !== null) note = `in use, now ${formatSize(before)}`;
    else if (chosen) note = 'chosen';
    return [code, group ?? 'all', ...sizes, note];
  });
  output.table(['CODE', 'DISKS', 'USABLE', 'FREE', 'UNUSABLE', 'NOTE'], rows, [2, 3, 4]);
  output.warnings(warnings);
  output.line('This was a dry run. Nothing was changed.');
}
