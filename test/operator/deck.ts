/** Gives each operation of the admin table that changes something its actions, or a reason for having none. */
import { operations, type Verb } from '../../src/admin/operations.js';
import type { Action } from './action.js';
import { applyActions } from './actions/apply.js';
import { backupAccidents } from './actions/backup-accidents.js';
import { backupActions } from './actions/backups.js';
import { bucketActions } from './actions/buckets.js';
import { diskActions } from './actions/disks.js';
import { fileActions } from './actions/files.js';
import { jobActions } from './actions/jobs.js';
import { keyActions } from './actions/keys.js';
import { monitoringActions } from './actions/monitoring.js';
import { roleActions } from './actions/roles.js';
import { ruleActions } from './actions/rules.js';
import { serverActions } from './actions/servers.js';
import { snapshotActions } from './actions/snapshots.js';
import { streamActions } from './actions/streams.js';
import { targetActions } from './actions/targets.js';
import { userActions } from './actions/users.js';

export const actions: readonly Action[] = [
  ...userActions,
  ...keyActions,
  ...roleActions,
  ...bucketActions,
  ...ruleActions,
  ...targetActions,
  ...fileActions,
  ...snapshotActions,
  ...backupActions,
  ...backupAccidents,
  ...streamActions,
  ...diskActions,
  ...jobActions,
  ...serverActions,
  ...monitoringActions,
  ...applyActions,
];

interface Exemption {
  readonly operations: readonly Verb[];
  readonly reason: string;
}

export const exemptions: readonly Exemption[] = [
  {
    operations: ['bucket-move', 'bucket-split'],
    reason: 'They move keys between the partitions of a cluster, and this pool has no partitions.',
  },
  {
    operations: ['snapshot-schedule-default', 'alert-add-all', 'alert-set-all', 'alert-remove-all', 'alert-test-all'],
    reason: "They work on what the nodes of a cluster share in etcd, and a single machine's daemon refuses them.",
  },
  {
    operations: ['disk-smart-type'],
    reason: 'It tells smartctl how to reach a drive behind a USB bridge, and these disks are directories.',
  },
  {
    operations: ['clock-trust'],
    reason: "It has an effect only after the clock has leapt by 30 days, and this daemon uses the machine's clock.",
  },
];

export const changingOperations = operations.all
  .filter(({ changes }) => changes !== false)
  .map(({ name }) => name as Verb);

export const actionsOf = (verb: Verb): Action[] => actions.filter((action) => action.operations.includes(verb));

/** Some commands change a file of the machine without an operation, or only make a claim. */
const withoutOperation = actions.filter((action) => action.operations.length === 0);

/** Histories draw from these. */
export const deck: readonly Action[] = [...new Set(changingOperations.flatMap(actionsOf)), ...withoutOperation];
