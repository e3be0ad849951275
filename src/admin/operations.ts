/** The table of all operations, and the types of their requests and answers. README.md says how to add one. */
import type * as v from 'valibot';
import type { Infer, Frozen } from '../base/data/schemas.js';
import { accessOperations } from './access/operations.js';
import { groupOperations } from './accounts/groups.js';
import { keyOperations } from './accounts/keys.js';
import { policyOperations } from './accounts/policies.js';
import { roleOperations } from './accounts/roles.js';
import { userOperations } from './accounts/users.js';
import type { AdminOperation } from './api/operation.js';
import { OperationTable } from './api/table.js';
import { applyOperations } from './apply/operations.js';
import { backupOperations } from './backups/operations.js';
import { bucketOperations } from './buckets/operations.js';
import { classOperations } from './classes/operations.js';
import { diskOperations } from './disks/operations.js';
import { doctorOperations } from './doctor/operations.js';
import { encryptionOperations } from './encryption/operations.js';
import { whereOperation } from './files/where.js';
import { jobOperations } from './jobs/operations.js';
import { lifecycleOperations } from './lifecycle/operations.js';
import { lockOperations } from './locks/operations.js';
import { lostOperations } from './lost/operations.js';
import { migrationOperations } from './migration/operations.js';
import { alertOperations } from './reports/alerts.js';
import { monitoringOperations } from './reports/operations.js';
import { quotaOperations } from './quotas/operations.js';
import { serviceOperations } from './service/operations.js';
import { serverOperations } from './service/server.js';
import { wholeClusterOperations } from './service/whole-cluster.js';
import { historyOperations } from './snapshots/history.js';
import { snapshotOperations } from './snapshots/operations.js';
import { purgeOperations } from './snapshots/purge.js';
import { ssoOperations } from './sso/operations.js';
import { targetOperations } from './targets/operations.js';
import { tokenOperations } from './tokens/operations.js';
import { uploadOperations } from './uploads/operations.js';
import { versionOperations } from './versions/operations.js';
import { websiteOperations } from './websites/operations.js';

const ALL = [
  ...serviceOperations,
  ...serverOperations,
  ...monitoringOperations,
  ...alertOperations,
  ...doctorOperations,
  ...wholeClusterOperations,
  ...diskOperations,
  ...jobOperations,
  ...lostOperations,
  ...classOperations,
  ...quotaOperations,
  ...lockOperations,
  whereOperation,
  ...snapshotOperations,
  ...historyOperations,
  ...purgeOperations,
  ...backupOperations,
  ...userOperations,
  ...groupOperations,
  ...roleOperations,
  ...ssoOperations,
  ...policyOperations,
  ...keyOperations,
  ...applyOperations,
  ...accessOperations,
  ...bucketOperations,
  ...versionOperations,
  ...lifecycleOperations,
  ...websiteOperations,
  ...targetOperations,
  ...uploadOperations,
  ...migrationOperations,
  ...encryptionOperations,
  ...tokenOperations,
];

export const operations = new OperationTable<AdminOperation>(ALL);

type ByVerb = { [Each in (typeof ALL)[number] as Each['name']]: Each };
/** The name of an operation. */
export type Verb = keyof ByVerb;

/** A request of an operation, in which the fields with a default may be left out. */
export type ControlRequest<V extends Verb = Verb> = { [Each in V]: { readonly verb: Each } & InputOf<Each> }[V];

/** The fields of such a request. */
export type InputOf<V extends Verb> = Frozen<Input<ByVerb[V]['request']>>;
type Input<Request extends v.ObjectEntries> = v.InferInput<v.StrictObjectSchema<Request, undefined>>;

/** The type of an operation's answer. */
export type AnswerOf<V extends Verb> = Infer<ByVerb[V]['answer']>;

/** Sends a request, and resolves with its answer. @throws OperatingError */
export type Requester = <R extends ControlRequest>(request: R) => Promise<AnswerOf<R['verb']>>;

/** A connection to a daemon, over its control socket or over HTTP. */
export interface DaemonClient {
  /** The path that the user typed, for the audit log. */
  path?: string | undefined;
  readonly request: Requester;
  close(): void;
}
