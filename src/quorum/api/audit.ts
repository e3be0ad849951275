/** What `QuorumLog.audit` is asked, and what it answers. */
import { OperatingError } from '../../base/errors.js';
import type { Pause } from './state-machine.js';

export interface AuditOptions {
  readonly repair: boolean;
  /** Also logs, marks and promises. A start has just read these. */
  readonly logs: boolean;
  readonly pause: Pause;
}

/** repaired: it was damaged and is intact now; damaged: it still is; unverified: it could not be read to the end, for a reason other than damage. */
export type AuditState = 'verified' | 'repaired' | 'damaged' | 'unverified';

export interface AuditedPart {
  /** log: a voter's log files, mark and promise. */
  readonly part: 'replica' | 'working-replica' | 'log';
  /** The voter's number; null for the working replica. */
  readonly disk: number | null;
  readonly state: AuditState;
  /** What is or was wrong; null if it is verified. */
  readonly message: string | null;
}

export type Outcome = Pick<AuditedPart, 'state' | 'message'>;

/** Runs a verification that resolves with a description of the damage, or undefined. */
export async function outcomeOf(verify: () => Promise<string | undefined>): Promise<Outcome> {
  try {
    const damage = await verify();
    return damage === undefined ? { state: 'verified', message: null } : { state: 'damaged', message: damage };
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    return { state: 'unverified', message: error.message };
  }
}

/** Runs a repair. Resolves with the reason if it fails. */
export async function failureOf(action: () => Promise<unknown>): Promise<string | undefined> {
  try {
    await action();
    return undefined;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    return error.message;
  }
}

/** Combines what was found with what the verification after the repair says. */
export function afterRepair(found: Outcome, again: Outcome, failure: string | undefined): Outcome {
  if (again.state === 'verified') return { ...found, state: 'repaired' };
  return { ...found, message: `${found.message ?? ''}; the repair failed: ${failure ?? again.message ?? ''}` };
}
