/**
 * What a node tells the others about itself: the audit logs and the events of the partitions that it leads or has led.
 */
import type { NodeDependencies } from '../partition/node-dependencies.js';
import { systemClock, systemRandom } from '../../../base/async/clock.js';
import { createCipher } from '../../../base/crypto/message-cipher.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { exists } from '../../../base/owned-files.js';
import { partitionName } from '../../../pool/config/partition-name.js';
import { listPartitions } from '../../registry/registry.js';
import { poolPaths } from '../../../pool/config/folders.js';
import { findDefinition, readDefinition } from '../../../pool/config/pool-definition.js';
import { deliveryReport } from '../../../admin/monitoring/alerts/dispatcher.js';
import type { AlertReceiver } from '../../../admin/monitoring/alerts/receivers.js';
import { sendTest } from '../../../admin/monitoring/alerts/send.js';
import type { AuditPositions } from '../../../admin/monitoring/api/audit-page.js';
import type { AlertTest, DeliveryReport, EventReport } from '../../../admin/monitoring/api/event-report.js';
import type { ClusterEvents } from '../../../admin/monitoring/api/whole-cluster.js';
import type { AuditFilter } from '../../../admin/monitoring/audit/filter.js';
import { AuditSearch, type ResumablePage } from '../../../admin/monitoring/audit/search.js';
import {
  eventFile,
  eventsAfter,
  readEventState,
  type EventState,
} from '../../../admin/monitoring/events/event-store.js';
import { partitionKeys } from '../partition/partition-keys.js';
import type { SettingsFollower } from '../partition/shared-settings.js';

/**
 * The peer service through which other nodes ask a node for its audit logs and events. Unlike the other services, a
 * node offers this one whatever it leads.
 */
export const RECORDS_SERVICE = 'records';

export interface NodeRecordsOptions extends Pick<NodeDependencies, 'folders' | 'cluster' | 'view'> {
  readonly keys: PoolKeys | undefined;
  readonly followSettings: SettingsFollower['followSettings'];
}

/** The calls with which other nodes ask a node about its audit logs, events and alerts, or to follow a setting. */
export interface Records extends SettingsFollower {
  /** Lists the partitions of which the node has records. */
  partitions(nothing: undefined): Promise<number[]>;
  audit(wanted: { partition: number; filter: AuditFilter; from: AuditPositions | undefined }): Promise<ResumablePage>;
  events(wanted: {
    partition: number;
    after: ClusterEvents['next'][string] | undefined;
    limit: number;
  }): Promise<{ since: number; items: EventReport[] }>;
  deliveries(wanted: { partition: number; receivers: readonly AlertReceiver[] }): Promise<DeliveryReport[]>;
  test(receivers: readonly AlertReceiver[]): Promise<AlertTest[]>;
}

/** Answers the calls of `Records` from this node's files. */
export function nodeRecords(
  { folders, cluster, keys, view, followSettings }: NodeRecordsOptions,
  stopping: AbortSignal,
): Records {
  const poolOf = (partition: number): string => partitionName(cluster.name, partition);
  const stateOf = async (partition: number): Promise<EventState> =>
    readEventState(folders, await readDefinition(folders, poolOf(partition)));
  const hasRecords = async (pool: string): Promise<boolean> => {
    if (await exists(poolPaths(folders, pool).audit)) return true;
    const definition = await findDefinition(folders, pool);
    return definition !== undefined && exists(eventFile(folders, definition));
  };
  return {
    followSettings,
    async partitions() {
      const found: number[] = [];
      for (const partition of listPartitions(view)) {
        if (await hasRecords(poolOf(partition))) found.push(partition);
      }
      return found;
    },
    audit({ partition, filter, from }) {
      const cipher = createCipher('audit', { keys: partitionKeys(keys, partition), random: systemRandom });
      const search = new AuditSearch(poolPaths(folders, poolOf(partition)).audit, filter, systemClock, cipher);
      return search.resumablePage(from);
    },
    async events({ partition, after, limit }) {
      const state = await stateOf(partition);
      // A history that has begun again has new ids.
      const hasBegunAgain = after !== undefined && after.since !== state.since;
      const afterId = hasBegunAgain ? 0 : after?.id;
      return { since: state.since, items: eventsAfter(state, afterId, limit) };
    },
    async deliveries({ partition, receivers }) {
      const state = await stateOf(partition);
      return receivers.map((receiver) => deliveryReport(state, receiver));
    },
    test: async (receivers) => sendTest(receivers, await readDefinition(folders, cluster.name), 'unknown', stopping),
  };
}
