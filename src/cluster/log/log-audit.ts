/** Verifies a partition's index for scrub and check: the working replica, the log in etcd, and every copy of the checkpoints. */
import { asOperatingError, isErrno, OperatingError } from '../../base/errors.js';
import { afterRepair, failureOf, outcomeOf, type AuditedPart, type AuditOptions } from '../../quorum/api/audit.js';
import { originPoint, ownPoint } from '../../quorum/api/point.js';
import type { Pause } from '../../quorum/api/state-machine.js';
import { followsPoint } from '../../quorum/format/record.js';
import { readManifest, readPart, withStore } from './checkpoint-objects.js';
import type { Checkpointer, CheckpointerOptions } from './checkpointer.js';
import { decodeBatch, logPoint, readLog, type Checkpoint } from './layout.js';

async function verifyLog(options: CheckpointerOptions, pause: Pause): Promise<string | undefined> {
  const end = (await readLog(options)).head.point.position;
  for (let point = originPoint; point.position < end;) {
    const { batches, checkpoints } = await readLog(options, point.position);
    if (checkpoints.base !== null && checkpoints.base.point.position > point.position) {
      point = logPoint(checkpoints.base.point);
      continue;
    }
    const before = point.position;
    for (const batch of batches) {
      try {
        for (const record of decodeBatch(batch, options.ciphers.log)) {
          if (record.position <= point.position) continue;
          if (!followsPoint(record, point)) return `the log in etcd does not continue after entry ${point.position}`;
          point = ownPoint(record.point);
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
  { name, parts }: Checkpoint,
  address: string,
  pause: Pause,
): Promise<string | undefined> {
  try {
    await withStore(options.connect, address, async (client) => {
      await readManifest(client, name);
      for (let part = 0; part < parts; part++) await pause((await readPart(client, name, part)).length);
    });
    return undefined;
  } catch (thrown) {
    if (!isErrno(thrown, 'ENOENT') && !isErrno(thrown, 'EBADMSG')) throw thrown;
    // A newer checkpoint may have replaced this one meanwhile.
    const { base, newest } = (await readLog(options)).checkpoints;
    return [base?.name, newest?.name].includes(name) ? `checkpoint ${name}: ${asOperatingError(thrown).message}` : undefined;
  }
}

async function verifyShared(options: CheckpointerOptions, witness: number, pause: Pause): Promise<AuditedPart[]> {
  const { disks } = options;
  const log = await outcomeOf(() => verifyLog(options, pause));
  const parts: AuditedPart[] = [{ part: 'log', disk: witness, ...log }];
  const failure = await failureOf(async () => {
    const { base, newest } = (await readLog(options)).checkpoints;
    // Until the first checkpoint, the log is the whole index.
    if (newest === null) return void parts.push({ part: 'replica', disk: witness, ...log });
    for (const checkpoint of base === null || base.name === newest.name ? [newest] : [newest, base])
      for (const { number, directory, state } of disks.membership.members) {
        if (state === 'failed' || !checkpoint.stores.includes(directory)) continue;
        const outcome = await outcomeOf(() => {
          if (disks.disk(number) === undefined) throw new OperatingError('ENODEV', 'the store is offline');
          return verifyCopy(options, checkpoint, directory, pause);
        });
        parts.push({ part: 'replica', disk: number, ...outcome });
      }
  });
  return failure === undefined ? parts : [...parts, { part: 'replica', disk: witness, state: 'unverified', message: failure }];
}

/** A new checkpoint repairs any damage, because it replaces the earlier ones and the log. */
export async function auditLog(
  options: CheckpointerOptions,
  checkpointer: Checkpointer,
  witness: number,
  { repair, logs, pause }: AuditOptions,
): Promise<AuditedPart[]> {
  const working: AuditedPart = { part: 'working-replica', disk: null, ...(await outcomeOf(() => options.replica.verify(pause))) };
  if (!logs && working.state !== 'damaged') return [working];
  const parts = await verifyShared(options, witness, pause);
  if (!repair || working.state !== 'verified' || !parts.some(({ state }) => state === 'damaged')) return [...parts, working];
  const failure = await failureOf(() => checkpointer.take({ alone: true }));
  const left = (await verifyShared(options, witness, pause)).find(({ state }) => state !== 'verified');
  const again = left ?? { state: failure === undefined ? 'verified' : 'damaged', message: null };
  return [...parts.map((part) => (part.state === 'damaged' ? { ...part, ...afterRepair(part, again, failure) } : part)), working];
}
