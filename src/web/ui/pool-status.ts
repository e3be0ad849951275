/** The pool's status, which the shell polls for an operator and shares with every page. */
import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { DiskReport, PoolHealth, ShownDiskState, StatusReport } from '../../admin/monitoring/api/status-report.js';
import type { ClusterStatus } from '../../admin/monitoring/api/whole-cluster.js';
import type { Tone } from './indicators.js';
import type { LoadedData } from './load.js';

/** The context through which the shell shares the pool's status. */
export const PoolStatus = createContext<LoadedData<StatusReport>>({
  data: undefined,
  error: undefined,
  reload: () => undefined,
});

/** Returns the pool's status, which the shell polls. An S3 user never gets data. */
export function usePoolStatus(): LoadedData<StatusReport> {
  return useContext(PoolStatus);
}

/** The context that holds the status of the whole cluster. Only the operator of a cluster has it. */
export const WholeStatus = createContext<LoadedData<ClusterStatus | undefined> | undefined>(undefined);

export const useIsCluster = (): boolean => useContext(WholeStatus) !== undefined;

/** Returns a function that converts a typed path, which may be one of the mount, into a path from the pool's root. */
export function usePoolPath(): (typed: string) => string {
  const mountpoint = usePoolStatus().data?.mountpoint ?? undefined;
  return (typed) => {
    const path = typed.trim();
    const isInMount = mountpoint !== undefined && `${path}/`.startsWith(`${mountpoint}/`);
    return isInMount ? path.slice(mountpoint.length) || '/' : path;
  };
}

interface Look {
  readonly label: string;
  readonly tone: Tone;
}

/** The label and the colour of each state of health. */
export const HEALTH: Readonly<Record<PoolHealth, Look>> = {
  good: { label: 'Healthy', tone: 'good' },
  degraded: { label: 'Degraded', tone: 'warning' },
  endangered: { label: 'Endangered', tone: 'danger' },
  failing: { label: 'Failing', tone: 'danger' },
  unknown: { label: 'Unknown', tone: 'neutral' },
};

const DISK_STATES: Readonly<Record<ShownDiskState, Look>> = {
  online: { label: 'Online', tone: 'good' },
  suspect: { label: 'Suspect', tone: 'warning' },
  offline: { label: 'Offline', tone: 'danger' },
  failed: { label: 'Failed', tone: 'danger' },
  draining: { label: 'Draining', tone: 'info' },
  healing: { label: 'Healing', tone: 'info' },
};

/** Returns the label and the colour of a disk's state. */
export function diskLook(disk: DiskReport): Look {
  if (disk.is_drained === true && disk.state === 'draining') return { label: 'Drained', tone: 'good' };
  return disk.taken_offline === true && disk.state === 'offline'
    ? { label: 'Taken offline', tone: 'warning' }
    : DISK_STATES[disk.state];
}

/** Returns the share of a disk's file system that is used, from 0 to 1. */
export function diskUsedShare({ used_bytes: used, free_bytes: free }: DiskReport): number {
  return used + free === 0 ? 0 : used / (used + free);
}

/** Returns the colour for a share of used space from 0 to 1. */
export function spaceTone(share: number): Tone {
  if (share >= 0.95) return 'danger';
  return share >= 0.85 ? 'warning' : 'info';
}
