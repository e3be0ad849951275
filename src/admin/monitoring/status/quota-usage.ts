/** Describes the usage of all quotas of a pool. It reads only what is in memory. */
import { parseQuotaOwner, type QuotaRow } from '../../../metadata/index/schema/quota-row.js';
import type { MetadataStore } from '../../../engine/namespace/transactions/metadata-store.js';
import { isCounting } from '../../../engine/namespace/transactions/owner-quotas.js';
import type { QuotaCount } from '../../../engine/namespace/transactions/quotas.js';
import type { QuotasStatus, QuotaUsage } from '../api/quota-report.js';
import { isNearlyFull, quotaUsedShare, type QuotaFigures } from '../api/quota-share.js';
import { STATUS_QUOTAS_MAX } from '../limits.js';

type QuotaSource = Pick<MetadataStore, 'quotas' | 'ownerQuotas' | 'buckets'>;

export function quotaFigures(
  { bytesMax, inodesMax }: Pick<QuotaRow, 'bytesMax' | 'inodesMax'>,
  { bytes, inodes }: QuotaCount,
): QuotaFigures {
  return { bytes_used: bytes, bytes_limit: bytesMax ?? null, inodes_used: inodes, inodes_limit: inodesMax ?? null };
}

function described(
  holder: Pick<QuotaUsage, 'kind' | 'name' | 'id'>,
  counts: boolean,
  figures: QuotaFigures,
): QuotaUsage {
  return { ...holder, state: counts ? 'counting' : 'active', ...figures, nearly_full: isNearlyFull(figures) };
}

/**
 * Returns the usage of every quota of a directory, a bucket or an owner.
 * @param scope whether an owner's usage includes what the other partitions of a cluster have last reported
 */
export function quotaUsage({ quotas, ownerQuotas, buckets }: QuotaSource, scope: 'localUsage' | 'usage'): QuotaUsage[] {
  const ofDirectories = quotas.all().flatMap(([directory, row]) => {
    const bucket = buckets.get(directory)?.name;
    const holder = {
      kind: bucket === undefined ? 'directory' : 'bucket',
      name: bucket ?? String(directory),
      id: directory,
    } as const;
    return row.state === 'clearing'
      ? []
      : described(holder, row.state === 'counting', quotaFigures(row, quotas.totalUsage(directory, row)));
  });
  const ofOwners = [...ownerQuotas.rows].map(([owner, row]) => {
    const { kind, name } = parseQuotaOwner(owner);
    const id = kind === 'user' ? row.countEnd : Number(name);
    return described({ kind, name, id }, isCounting(row), quotaFigures(row, ownerQuotas[scope](owner)));
  });
  return [...ofDirectories, ...ofOwners];
}

/** Returns the field `quotas` of the status. The status of a pool without quotas has no such field. */
export function reportQuotas(source: QuotaSource): { readonly quotas?: QuotasStatus } {
  const all = quotaUsage(source, 'usage').sort((a, b) => quotaUsedShare(b) - quotaUsedShare(a));
  if (all.length === 0) return {};
  return {
    quotas: {
      count: all.length,
      nearly_full: all.filter(isNearlyFull).length,
      fullest: all.slice(0, STATUS_QUOTAS_MAX),
    },
  };
}
