/**
 * The messages between a node and the daemon of a partition, over Node's IPC channel. The node stops the daemon with
 * SIGTERM.
 */
import * as v from 'valibot';
import { serialisedErrorSchema } from '../../../base/serialised-error.js';

/** The node's only message, which tells a daemon the partition to lead. `revision` identifies the leadership. */
export const assignmentSchema = v.object({ pool: v.string(), revision: v.number() });

/** The node's message that tells a daemon which partition to lead. */
export type Assignment = v.InferOutput<typeof assignmentSchema>;

/** The daemon reports this often that its event loop runs. */
export const HEARTBEAT_MS = 500;
/** How often the daemon reports that its event loop runs, until the process has a partition. */
export const STANDBY_HEARTBEAT_MS = 5000;

/** The argument with which a waiting daemon also loads the AWS SDK. */
export const WITH_SDK = 'with-sdk';

/** The exit status with which a daemon asks the node for another one under the same leadership. */
export const EXIT_REOPEN = 75;

/** A message from the daemon of a partition to its node. */
export const partitionMessageSchema = v.union([
  v.object({ heartbeat: v.literal(true) }),
  v.object({ ready: v.literal(true) }),
  v.object({ error: serialisedErrorSchema }),
]);

export type PartitionMessage = v.InferOutput<typeof partitionMessageSchema>;
