/** Works out whether the hosts that stay can hold the data of one that goes. */
import type { StatusReport } from '../../admin/monitoring/api/status-report.js';
import { POOL_FREE_BYTES_MIN } from '../../admin/monitoring/limits.js';
import type { DaemonClient } from '../../admin/operations.js';
import { onHost } from '../../admin/partition-answers.js';
import { must } from '../../base/assert.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import { type Code, parseCode } from '../../base/values/code.js';
import { formatBytes } from '../../base/values/readable.js';
import { Forecast, type ForecastDisk } from '../../data/storage/disks/forecast.js';
import { checkCodeFitsDisks } from '../../pool/config/code.js';
import { findHostStore } from '../registry/host-stores.js';
import { type HostRecord, presentHosts } from '../registry/hosts.js';
import type { HostConnection } from './machine/connection.js';
import { askPool } from './machine/pools.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** The hosts that stay need this much room for each byte of data, so that they are not full when one has retired. */
const RETIREMENT_MARGIN = 1.05;
export const ROOM_HINT = 'Add disks or a host, or delete data, and run the command again.';

/** The partitions count their shards only from time to time, so the store is asked first. */
async function shardBytesOn(
  { host }: HostConnection,
  partitions: readonly StatusReport[],
  other: HostRecord,
): Promise<number> {
  const ask = (client: DaemonClient): Promise<StatusReport> => onHost(client, other.name).request({ verb: 'status' });
  const store = await askPool(host, host.cluster, ask).catch(ignoreAsUnknown);
  return store?.used_bytes ?? partitions.reduce((sum, each) => sum + (findHostStore(each, other)?.shard_bytes ?? 0), 0);
}

/**
 * Checks that the cluster still survives the loss of a zone without the host `name`.
 * @throws OperatingError EINVAL if a zone would hold more shards of a blob than the code can lose
 */
export function checkZones(code: Code, staying: readonly Pick<HostRecord, 'zone'>[], name: string): void {
  // The partitions refuse too few stores in their own words.
  if (staying.length < code.k + code.m) return;
  const zones = staying.map(({ zone }) => zone);
  try {
    checkCodeFitsDisks(code, zones);
  } catch (thrown) {
    refuse(
      'EINVAL',
      `without "${name}", the cluster would not survive the loss of a zone: ${asOperatingError(thrown).message}`,
      'Nothing was changed. Join a host in another zone first, or add --force.',
    );
  }
}

/**
 * Checks that the other hosts have room for the data of `old`. The figures are in the terms of the standard class.
 * @throws OperatingError ENOSPC, EBUSY
 */
export async function checkHostRoom(
  connection: HostConnection,
  partitions: readonly StatusReport[],
  old: HostRecord,
): Promise<void> {
  const first = must(partitions[0], 'a cluster has a partition');
  const code = parseCode(first.code);
  const { list, states } = await connection.hosts();
  const staying: ForecastDisk[] = [];
  let shardBytes = 0;
  for (const each of presentHosts(list)) {
    const store = findHostStore(first, each);
    if (store === undefined) continue;
    const ownBytes = await shardBytesOn(connection, partitions, each);
    shardBytes += ownBytes;
    if (each.id === old.id || each.state !== 'active') continue;
    // A new leader may not have reached the store yet.
    if (!store.present && states.get(each.id)?.health === 'good') {
      refuse('EBUSY', `the store of "${each.name}" is not online yet`);
    }
    staying.push({
      directory: store.path,
      zone: each.zone,
      group: '',
      active: true,
      totalBytes: store.size_bytes,
      freeBytes: store.present ? store.free_bytes + ownBytes : 0,
    });
  }
  // The partitions refuse too few stores in their own words.
  if (staying.length < code.k + code.m) return;
  const dataBytes = Math.round((shardBytes * code.k) / (code.k + code.m));
  const { freeBytes: roomBytes } = new Forecast(staying).space({ ...code, group: '' });
  if (roomBytes >= dataBytes * RETIREMENT_MARGIN + POOL_FREE_BYTES_MIN) return;
  refuse(
    'ENOSPC',
    `without "${old.name}" the cluster would be full: it holds ${formatBytes(dataBytes)}, and the other running hosts have room for ${formatBytes(roomBytes)}`,
    `Nothing was changed. ${ROOM_HINT}`,
  );
}
