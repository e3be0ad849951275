/** Finds a host's store among the disks of a partition. */
import type { DiskReport, StatusReport } from '../../admin/monitoring/api/status-report.js';
import type { HostRecord } from './hosts.js';

export const STORE_BUCKET = 'shards';

/** A store that was replaced in place shares its address with its successor, which comes later. */
export const storesIn = ({ disks }: Pick<StatusReport, 'disks'>, { id }: Pick<HostRecord, 'id'>): DiskReport[] =>
  disks.filter(({ path }) => path.startsWith(`s3://${STORE_BUCKET}/${id}/`));

export const storeIn = (status: Pick<StatusReport, 'disks'>, host: Pick<HostRecord, 'id'>): DiskReport | undefined =>
  storesIn(status, host).at(-1);
