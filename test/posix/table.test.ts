/** Checks that the README of each binding lists exactly the differences from ext4 that the suite expects. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package-root.js';
import { ostrakaExceptions } from './exceptions.js';
import { fuseNativeExceptions } from './fuse-native-exceptions.js';

const pages = [
  { page: 'src/frontend/fuse/README.md', exceptions: ostrakaExceptions },
  { page: 'src/frontend/fuse-native/README.md', exceptions: fuseNativeExceptions },
];

/** Returns the list items of a Markdown section, each unwrapped to one line. */
function listItems(markdown: string, heading: string): string[] {
  const section = markdown.split(/^## /m).find((each) => each.startsWith(`${heading}\n`)) ?? '';
  const lines = section.replace(/\n +/g, ' ').split('\n');
  return lines.filter((line) => line.startsWith('- '));
}

for (const { page, exceptions } of pages) {
  t.test(`the list of differences in ${page}`, async (t) => {
    const listed = listItems(await readFile(join(packageRoot, page), 'utf8'), 'Differences from ext4');
    const wanted = exceptions.map(({ operation, does, reason }) => `- **${operation}:** ${does} ${reason}`);
    t.same(listed, wanted, 'each exception of the suite is an item, and nothing else is');
  });
}
