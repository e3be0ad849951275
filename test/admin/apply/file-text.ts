/** Reads the text of a file as `ostraka apply` does, without a file. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { FileContents } from '../../../src/admin/apply/entries.js';
import { readConfig } from '../../../src/cli/commands/apply/config-file.js';
import { fileContents } from '../../../src/cli/commands/apply/file-entries.js';
import { Output } from '../../../src/cli/shared/output.js';

/** The variables that a file may name in `secret-env`. */
export const SECRETS = Object.fromEntries(['S0', 'S1', 'S2'].map((name) => [name, `dummy-secret-${name}`]));

export async function contentsOf(text: string): Promise<FileContents> {
  const folder = await mkdtemp(join(tmpdir(), 'ostraka-apply-'));
  const sink = { write: () => true };
  try {
    await writeFile(join(folder, 'file'), text);
    const config = await readConfig(new Output(sink, sink, {}), join(folder, 'file'), SECRETS);
    return fileContents(config, undefined);
  } finally {
    await rm(folder, { recursive: true });
  }
}
