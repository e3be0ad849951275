/**
 * Halts a cluster whose etcd has gone back in time (I14). The registry, the bucket map and the accounts are shared, so
 * evidence from one partition halts all of them. Only `ostraka recover` removes the record.
 */
import { ClusterError } from '../../frontend/s3/api/partition.js';
import { textPrefixEnd, type KeyValueOperation } from '../api/key-value.js';
import { LEADERS_PREFIX, ROLLBACK_KEY } from '../api/keys.js';
import { encodeRegistryRecord, type RollbackRecord } from './records.js';

const HINT =
  'The cluster serves and frees nothing. Start every node, wait until "ostraka cluster status" shows each as halted, ' +
  'stop them all, and run "ostraka recover" on one.';

/**
 * Returns the operations that record a rollback and end every leadership. No node can campaign while the record exists.
 */
export function haltOperations(record: RollbackRecord): KeyValueOperation[] {
  return [
    { put: ROLLBACK_KEY, value: encodeRegistryRecord(record) },
    { delete: LEADERS_PREFIX, end: textPrefixEnd(LEADERS_PREFIX) },
  ];
}

export function rollbackError({ partition, source, position, epoch, revision }: RollbackRecord): ClusterError {
  const lacked = revision === undefined ? `entry ${position} (epoch ${epoch})` : `a change (revision ${revision})`;
  const evidence = `it lacks ${lacked} of partition ${partition}, which ${source} has seen`;
  return new ClusterError('ESTALE', `etcd was rolled back, as by a restore from an older snapshot: ${evidence}`, {
    summary: 'etcd was rolled back to an older state, and the cluster waits for its operator to run "ostraka recover"',
    hint: HINT,
  });
}

/** Returns the cause and the remedy, for a status report. */
export const rollbackProblem = (record: RollbackRecord): string => `${rollbackError(record).message}. ${HINT}`;
