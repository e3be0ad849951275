/** Checks what a command has claimed. */
import { constants } from 'node:os';
import { inspect, isDeepStrictEqual } from 'node:util';
import { expect, Violation } from '../simulation/violation.js';
import { until } from '../support/pool.js';

/** Only a hang takes this long, even on a loaded machine. */
export const HANG_MS = 300_000;

export function claim(what: string, found: unknown, wanted: unknown = true): void {
  const describe = (): string => `${what}: expected ${inspect(wanted)}, but found ${inspect(found)}`;
  expect(isDeepStrictEqual(found, wanted), 'I15 claim', describe);
}

/** Waits for a claim that background work fulfils. */
export async function eventually(what: string, holds: () => Promise<boolean>): Promise<void> {
  await until(what, holds, HANG_MS).catch((error: unknown) => {
    throw new Violation('I15 claim', String(error));
  });
}

/** Node has no code for some errors, such as EDQUOT. */
function errnoName({ errno }: NodeJS.ErrnoException): string | undefined {
  return Object.entries(constants.errno).find(([, number]) => -number === errno)?.[0];
}

/** Returns the code of the error with which `work` fails, or "done". */
export function outcomeOf(work: Promise<unknown>): Promise<string> {
  return work.then(
    () => 'done',
    (error: NodeJS.ErrnoException) => errnoName(error) ?? error.code ?? String(error),
  );
}
