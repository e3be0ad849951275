/**
 * Verifies a partition's index for scrub and check: the working replica, the log in etcd, and every copy of the
 * checkpoints.
 */
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import {
  afterRepair,
  attemptRepair,
  runVerification,
  type AuditedPart,
  type AuditOptions,
} from '../../metadata/quorum/api/audit.js';
import { originLogPoint, copyLogPoint } from '../../metadata/quorum/api/log-point.js';
import type { VerificationPause } from '../../metadata/quorum/api/state-machine.js';
import { followsLogPoint } from '../../metadata/quorum/format/record.js';
import { readCheckpointManifest, readPart, withStore } from './checkpoint-objects.js';
import {
  hasRun,
  incompleteError,
  isCheckpointComplete,
  keptCheckpointRuns,
  checkpointPosition,
  readCheckpoint,
} from './checkpoint-record.js';
import type { Checkpointer, CheckpointerOptions } from './checkpointer.js';
import { decodeBatch, logPoint, readLog, type CheckpointRun } from './layout.js';

/**
 * How often a scrub turns to the replacements of a store's runs. Without increments each new run replaces all, so it
 * might never end.
 */
const AUDIT_ROUNDS_MAX = 8;

async function verifyLog(options: CheckpointerOptions, pause: VerificationPause): Promise<string | undefined> {
  const end = (await readLog(options)).head.point.position;
  for (let point = originLogPoint; point.position < end;) {
    const { batches } = await readLog(options, point.position);
    const checkpoint = await readCheckpoint(options);
    if (!isCheckpointComplete(checkpoint)) return incompleteError().message;
    if (checkpoint.trimmed !== null && checkpoint.trimmed.point.position > point.position) {
      point = logPoint(checkpoint.trimmed.point);
      continue;
    }
    const before = point.position;
    for (const batch of batches) {
      try {
        for (const record of decodeBatch(batch, options.ciphers.log)) {
          if (record.position <= point.position) continue;
          if (!followsLogPoint(record, point)) return `the log in etcd does not continue after entry ${point.position}`;
          point = copyLogPoint(record.point);
        }
      } catch (thrown) {
        return asOperatingError(thrown).message;
      }
      await pause(batch.value.length);
    }
    if (point.position === before) return `the log in etcd lacks entry ${before + 1}`;
  }
  return undefined;
}

async function verifyCopy(
  options: CheckpointerOptions,
  { name, parts }: CheckpointRun,
  address: string,
  pause: VerificationPause,
): Promise<string | undefined> {
  try {
    await withStore(options.connect, address, async (client) => {
      await readCheckpointManifest(client, name);
      for (let part = 0; part < parts; part++) await pause((await readPart(client, name, part)).length);
    });
    return undefined;
  } catch (thrown) {
    if (!isErrno(thrown, 'ENOENT') && !isErrno(thrown, 'EBADMSG')) throw thrown;
    return `checkpoint ${name}: ${asOperatingError(thrown).message}`;
  }
}

/**
 * Verifies a store's runs up to a position. If one is deleted before it was read, its replacement is verified instead.
 * @throws OperatingError EAGAIN if that keeps happening (I8)
 */
async function verifyCopies(
  options: CheckpointerOptions,
  end: number,
  address: string,
  pause: VerificationPause,
): Promise<string | undefined> {
  const verified: CheckpointRun[] = [];
  for (let round = 0; round < AUDIT_ROUNDS_MAX; round++) {
    const runs = keptCheckpointRuns(await readCheckpoint(options));
    const left = runs.filter(
      (run) => run.stores.includes(address) && (run.from?.position ?? 0) < end && !hasRun(verified, run),
    );
    for (const run of left) {
      const damage = await verifyCopy(options, run, address, pause);
      if (damage === undefined) verified.push(run);
      else if (hasRun(keptCheckpointRuns(await readCheckpoint(options)), run)) return damage;
    }
    if (left.every((run) => hasRun(verified, run))) return undefined;
  }
  throw new OperatingError('EAGAIN', 'its checkpoints were replaced faster than they could be read');
}

async function verifyShared(
  options: CheckpointerOptions,
  witness: number,
  pause: VerificationPause,
): Promise<AuditedPart[]> {
  const { disks } = options;
  const log = await runVerification(() => verifyLog(options, pause));
  const parts: AuditedPart[] = [{ part: 'log', disk: witness, ...log }];
  const failure = await attemptRepair(async () => {
    const checkpoint = await readCheckpoint(options);
    // Until the first checkpoint, the log is the whole index.
    if (checkpoint.runs.length === 0) {
      parts.push({ part: 'replica', disk: witness, ...log });
      return;
    }
    for (const { number, directory, state } of disks.membership.members) {
      if (state === 'failed' || !keptCheckpointRuns(checkpoint).some(({ stores }) => stores.includes(directory))) {
        continue;
      }
      const outcome = await runVerification(() => {
        if (disks.disk(number) === undefined) throw new OperatingError('ENODEV', 'the store is offline');
        return verifyCopies(options, checkpointPosition(checkpoint), directory, pause);
      });
      parts.push({ part: 'replica', disk: number, ...outcome });
    }
  });
  return failure === undefined
    ? parts
    : [...parts, { part: 'replica', disk: witness, state: 'unverified', message: failure }];
}

/**
 * Verifies the parts of a partition's index, and repairs them on request. A full run repairs any damage, because it
 * replaces all others and the log.
 */
export async function auditLog(
  options: CheckpointerOptions,
  checkpointer: Checkpointer,
  witness: number,
  { repair, logs, pause }: AuditOptions,
): Promise<AuditedPart[]> {
  const working: AuditedPart = {
    part: 'working-replica',
    disk: null,
    ...(await runVerification(() => options.replica.verify(pause))),
  };
  if (!logs && working.state !== 'damaged') return [working];
  const parts = await verifyShared(options, witness, pause);
  if (!repair || working.state !== 'verified' || !parts.some(({ state }) => state === 'damaged')) {
    return [...parts, working];
  }
  const failure = await attemptRepair(() => checkpointer.takeFull({ alone: true }));
  const left = (await verifyShared(options, witness, pause)).find(({ state }) => state !== 'verified');
  const again = left ?? { state: failure === undefined ? 'verified' : 'damaged', message: null };
  return [
    ...parts.map((part) => (part.state === 'damaged' ? { ...part, ...afterRepair(part, again, failure) } : part)),
    working,
  ];
}
