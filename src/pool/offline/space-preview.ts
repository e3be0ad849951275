/** The answer of `init --dry-run` and `disk add --dry-run`. The field names are stable. */
import * as v from 'valibot';
import { about, count, flag, text, texts, type Infer } from '../../base/data/schemas.js';
import { formatCode } from '../../base/values/code.js';
import type { Forecast, ForecastDisk, CodeOnGroup } from '../../data/storage/disks/forecast.js';

export const spacePreviewSchema = v.object({
  codes: v.array(
    v.object({
      code: text,
      group: about('Null stands for all disks.', v.nullable(text)),
      chosen: about('The pool or one of its classes has this code on these disks.', flag),
      usable_bytes: about('The size that df would show.', count),
      usable_bytes_before: about('The same without the new disk. Null unless the code is in use.', v.nullable(count)),
      free_bytes: about('An estimate of the room for new data, without a rebalance or a conversion.', count),
      unusable_bytes: about('The space on the disks that this code can never fill.', count),
    }),
  ),
  warnings: texts,
});
/** The space that some disks would give with the chosen code, and with other codes. */
export type SpacePreview = Infer<typeof spacePreviewSchema>;

/** Compares the chosen layouts with the sensible ones on all disks and on each of the groups. */
export function previewCodes(
  after: Forecast,
  chosen: readonly CodeOnGroup[],
  groups: readonly string[],
  before?: Forecast,
): SpacePreview['codes'] {
  return [...new Set(['', ...groups, ...chosen.map(({ group }) => group)])].flatMap((group) => {
    const layouts = [...after.sensible(group), ...chosen.filter((each) => each.group === group)].sort(
      (a, b) => a.m - b.m || a.k - b.k,
    );
    return [...new Map(layouts.map((layout) => [formatCode(layout), layout]))].map(([code, layout]) => {
      const { usableBytes, freeBytes } = after.space(layout);
      return {
        code,
        group: group || null,
        chosen: chosen.includes(layout),
        usable_bytes: usableBytes,
        usable_bytes_before: before && chosen.includes(layout) ? before.space(layout).usableBytes : null,
        free_bytes: freeBytes,
        unusable_bytes: after.unusableBytes([layout], group),
      };
    });
  });
}

/** Warns if the figures rest on a size that is unknown. */
export function sizeWarnings(disks: readonly Pick<ForecastDisk, 'nominal'>[]): string[] {
  if (disks.every(({ nominal }) => nominal === undefined)) return [];
  return ['a store reports no size, so the real space is unknown. Give its size in its address, such as size=2T.'];
}
