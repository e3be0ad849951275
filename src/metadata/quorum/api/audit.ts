/** The options and results of `QuorumLog.audit`, and helpers that build the results. */
import { OperatingError } from '../../../base/errors.js';
import type { VerificationPause } from './state-machine.js';

export interface AuditOptions {
  readonly repair: boolean;
  /**
   * Also verifies log files, marks and promises. This is unnecessary right after the log was opened, because opening
   * reads them.
   */
  readonly logs: boolean;
  readonly pause: VerificationPause;
}

/**
 * The result for one part.
 * - repaired: the part was damaged and is intact now.
 * - damaged: the part is still damaged.
 * - unverified: the part could not be read to the end, for a reason other than damage.
 */
export type AuditState = 'verified' | 'repaired' | 'damaged' | 'unverified';

/** The result of auditing one replica, or one voter's log. */
export interface AuditedPart {
  /** `log` stands for a voter's log files, mark and promise. */
  readonly part: 'replica' | 'working-replica' | 'log';
  /** The voter's number; null for the working replica. */
  readonly disk: number | null;
  readonly state: AuditState;
  /** Describes the problem that was found. Null if the state is `verified`. */
  readonly message: string | null;
}

export type AuditOutcome = Pick<AuditedPart, 'state' | 'message'>;

/** Runs a verification that resolves with a description of the damage, or undefined. */
export async function runVerification(verify: () => Promise<string | undefined>): Promise<AuditOutcome> {
  try {
    const damage = await verify();
    return damage === undefined ? { state: 'verified', message: null } : { state: 'damaged', message: damage };
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    return { state: 'unverified', message: error.message };
  }
}

/** Runs a repair. Resolves with the reason if it fails. */
export async function attemptRepair(action: () => Promise<unknown>): Promise<string | undefined> {
  try {
    await action();
    return undefined;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    return error.message;
  }
}

/** Combines the original finding with the result of the verification that followed the repair. */
export function afterRepair(found: AuditOutcome, again: AuditOutcome, failure: string | undefined): AuditOutcome {
  if (again.state === 'verified') return { ...found, state: 'repaired' };
  return { ...found, message: `${found.message ?? ''}; the repair failed: ${failure ?? again.message ?? ''}` };
}
