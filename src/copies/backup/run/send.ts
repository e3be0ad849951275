/** The third phase of a run: transfers a snapshot, as changes since a base if it can. */
import type { Buffer } from 'node:buffer';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { chosenPaths } from '../../../engine/namespace/api/included-paths.js';
import type { KeptState, PoolOutgoing } from '../../../engine/namespace/api/mirrors.js';
import type { MissingFiles } from '../../../engine/namespace/api/missing-files.js';
import { isPresentState } from '../../../engine/namespace/api/present-files.js';
import type { Snapshot } from '../../../engine/namespace/api/snapshots.js';
import type { BackupReport } from '../common/backup-report.js';
import { collectDefinitions } from '../common/carried-definitions.js';
import { massChangeText } from '../common/damage-text.js';
import { digestExclusions, carriesAccounts } from '../common/definitions.js';
import { shown, stored } from '../common/backup-context.js';
import type { BackupDelivery } from '../destinations/destination.js';
import { pump } from '../transfer/pump.js';
import type { Compared } from './compare.js';
import { expire } from './expire.js';
import { destinationKind } from '../destinations/kinds.js';
import type { BackupRun } from './run.js';
import { collectPackEvidence } from './verification.js';
import { ignoreOptionalStep } from '../../../base/expected-errors.js';

/** The failures after which a transfer is tried once more. */
export interface AllowedRetries {
  /** A repository may have the base from another pool, or of a directory that was replaced. */
  readonly withoutBase: boolean;
  /** A full repository has room again once it has freed the data of a transfer that was given up. */
  readonly afterExpiry: boolean;
}

/** The outcome of a run's transfer. */
export interface Sent {
  readonly base: KeptState | undefined;
  /** The state that was sent, with the snapshot that holds it. Undefined for the present files. */
  readonly kept: KeptState | undefined;
  readonly outgoing: PoolOutgoing;
  readonly delivery: BackupDelivery;
  /** What the destination is known to lack. */
  readonly missing: MissingFiles;
  readonly report: NonNullable<BackupReport['last_good']>;
}

export function createRunOutgoing(run: BackupRun, snapshot: Snapshot, base?: KeptState): Promise<PoolOutgoing> {
  const { backupContext, backup } = run;
  return backupContext.mirrors.outgoing({
    pool: backupContext.id,
    snapshot,
    path: stored(backup.path),
    included: backup.included?.map(stored),
    skipsAbsent: true,
    exclusions: run.exclusionsAt(snapshot),
    baseExclusions: base && run.exclusionsAt(base.snapshot),
    since: base?.snapshot,
    missing: run.missingOf(base),
    // Only a mirror shows its files to the users of another machine.
    staysPrivate: destinationKind(backup.target.address).name === 'mirror',
  });
}

/** Sends the snapshot to the destination as a new point. `first` is the base of the first attempt. */
export async function sendPoint(
  run: BackupRun,
  compared: Compared,
  first: KeptState | undefined,
  allowed: AllowedRetries,
): Promise<Sent> {
  const { backupContext, destination } = run;
  const { snapshot } = compared;
  const states = await backupContext.statesOf(run.backup);
  const kept = states.find((each) => each.snapshot.id === snapshot.id);
  let base = first;
  let retries = allowed;
  for (;;) {
    // The directory may have been replaced since the base.
    const increment = base && (await createRunOutgoing(run, snapshot, base).catch(ignoreOptionalStep));
    const outgoing = increment ?? (await createRunOutgoing(run, snapshot));
    if (kept === undefined && !isPresentState(snapshot)) {
      refuse('ENOTDIR', `${shown(run.backup.path)} is not a directory any more`);
    }
    const delivery = await describeDelivery(run, compared, outgoing, base);
    const bytesBefore = destination.sentBytes;
    try {
      const missing = await deliver(run, outgoing, delivery);
      const report = {
        at: snapshot.created.seconds,
        finished_at: backupContext.clock.now().seconds,
        sent_bytes: destination.sentBytes - bytesBefore,
        is_full: increment === undefined,
      };
      return { base, kept, outgoing, delivery, missing, report };
    } catch (thrown) {
      const error = asOperatingError(thrown);
      if (error.code === 'ESTALE' && increment !== undefined && retries.withoutBase) {
        base = undefined;
        continue;
      }
      if (error.code !== 'ENOSPC') throw error;
      // A lower --keep is the way to make room.
      await expire(run, { ...delivery, needsRoom: true }).catch(ignoreOptionalStep);
      if (!retries.afterExpiry) refuseFull(run, error);
      retries = { ...retries, afterExpiry: false };
    }
  }
}

/** Returns what the destination is known to lack. */
async function deliver(run: BackupRun, outgoing: PoolOutgoing, delivery: BackupDelivery): Promise<MissingFiles> {
  try {
    const delivered = await pump(outgoing, await run.destination.incoming(delivery), 'sending', run.work);
    run.count(delivered);
    return delivered.missing ?? outgoing.missing;
  } catch (thrown) {
    // The destination has published the state, and only its answer was lost.
    if (asOperatingError(thrown).code !== 'EALREADY') throw thrown;
    return outgoing.missing;
  }
}

/** The usual advice for a full destination would give up the points from before a mass change. */
function refuseFull({ backupContext, backup: { name, massChange } }: BackupRun, error: Error): never {
  const hint = massChangeText({ name, mass_change: massChange?.report }, backupContext.name);
  if (hint === undefined) throw error;
  refuse('ENOSPC', `${error.message}, after most files have changed`, hint);
}

async function describeDelivery(
  run: BackupRun,
  { snapshot, absentPaths, keepsAll, guard }: Compared,
  { transfer }: PoolOutgoing,
  base: KeptState | undefined,
): Promise<BackupDelivery> {
  const { backupContext, backup, work, notes } = run;
  // A mirror has no changes of its own to return, and must not make its source read-only.
  const isReturn = base?.isReceived === true && (await backupContext.mirrors.at(stored(backup.path))) === undefined;
  const included = backup.included?.filter((rest) => !absentPaths.includes(shown([...backup.path, ...rest])));
  const exclusionsId = digestExclusions(run.exclusionsAt(snapshot));
  return {
    transfer,
    paths: included && chosenPaths({ path: backup.path, included }).map(shown),
    exclusionsId,
    unconfirmedSince: backup.massChange?.report.since,
    evidence: collectPackEvidence(backup),
    force: work.force,
    isReturn,
    keepsAll,
    expiresOthers: backup.expiresOthers,
    accounts: carriesAccounts(backup) ? await exportAccounts(run) : undefined,
    definitions: await collectDefinitions(backupContext, { ...backup, included, guard, exclusionsId }, snapshot, notes),
    keep: keepsAll ? undefined : backup.keep,
  };
}

/** Lost secrets must not hold up the files. */
function exportAccounts({ backupContext, notes }: BackupRun): Promise<Buffer | undefined> {
  return backupContext.exportAccounts().catch((thrown: unknown) => {
    notes.add(`The accounts were left out, because ${asOperatingError(thrown).message}.`);
    return undefined;
  });
}
