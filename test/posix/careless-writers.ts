/** Runs e2e/programs/careless.py, whose writers check neither close nor fsync, and compares what they have written. */
import { randomInt } from 'node:crypto';
import { mkdir, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Test } from 'tap';
import { packageRoot } from '../../src/base/package-root.js';
import { run } from '../support/run.js';

const PROGRAM = join(packageRoot, 'test/e2e/programs/careless.py');
const LIMIT_MS = 2_400_000;

export const seed = Number(process.env.OSTRAKA_SEED ?? randomInt(1_000_000));

/** Fills and empties `directory`, and leaves in `model` what it must hold. */
export async function writeCarelessly(t: Test, directory: string, model: string, rounds: number): Promise<void> {
  await mkdir(model, { recursive: true });
  const args = [PROGRAM, directory, model, String(seed), String(rounds)];
  const { stdout } = await run('python3', args, { limitMs: LIMIT_MS });
  const { refusals, problems } = JSON.parse(stdout) as { refusals: number; problems: string[] };
  t.same(problems, [], `OSTRAKA_SEED=${seed}`);
  t.ok(refusals > 0, `${refusals} writes were refused`);
}

/** Returns the files of `model` that `directory` has with another content. */
export async function findDifferences(directory: string, model: string): Promise<string[]> {
  const different: string[] = [];
  for (const name of await readdir(model)) {
    const wanted = await readFile(join(model, name));
    if (!wanted.equals(await readFile(join(directory, name)))) different.push(name);
  }
  return different;
}
