/** Finds a host's store among the disks of a partition. */
import type { DiskReport, StatusReport } from '../../admin/monitoring/api/status-report.js';
import type { HostRecord } from './hosts.js';

export const STORE_BUCKET = 'shards';

export const isHostStore = (address: string, hostId: string): boolean =>
  address.startsWith(`s3://${STORE_BUCKET}/${hostId}/`);

/**
 * Returns the disks of a partition that are the store of a host. A store that was replaced in place shares its address
 * with its successor, which comes later.
 */
export const listHostStores = ({ disks }: Pick<StatusReport, 'disks'>, { id }: Pick<HostRecord, 'id'>): DiskReport[] =>
  disks.filter(({ path }) => isHostStore(path, id));

export const findHostStore = (
  status: Pick<StatusReport, 'disks'>,
  host: Pick<HostRecord, 'id'>,
): DiskReport | undefined => listHostStores(status, host).at(-1);
