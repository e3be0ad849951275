/** Takes commands and configuration from the manual, so that tests run what its readers will. */
import { readSource } from './sources.js';

/** Returns the blocks of one language below a heading of the second level, and throws if there are none. */
export async function codeBlocks(page: string, heading: string, language: string): Promise<string[]> {
  const section = (await readSource(page)).text.split(/^## /m).find((each) => each.startsWith(`${heading}\n`)) ?? '';
  const blocks = [...section.matchAll(/^```(\w+)\n([^]*?)^```/gm)].flatMap(([, name, code = '']) =>
    name === language ? [code] : [],
  );
  if (blocks.length === 0) throw new Error(`${page} has no block of ${language} under "${heading}"`);
  return blocks;
}

/** Replaces the manual's examples, such as paths, with the test's own. */
export function adapted(code: string, replacements: Readonly<Record<string, string>>): string {
  return Object.entries(replacements).reduce((all, [from, to]) => all.replaceAll(from, () => to), code);
}
