/**
 * Compares the table of operations with the requests of release 0.2.0, which programs and running commands still send.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { ACCESS } from '../../src/admin/api/operation.js';
import { operations } from '../../src/admin/operations.js';
import { packageRoot } from '../../src/base/package-root.js';

/** Each line has a verb, who could send it, and its fields. A question mark follows an optional field. */
const lines = (await readFile(join(packageRoot, 'test/golden/requests-0.2.0.txt'), 'utf8')).trim().split('\n');

/** The console has gained a page for these. */
const NOW_IN_CONSOLE = ['quota-set', 'quota-clear', 'quota-list', 'alert-test'];

t.test('each released request is accepted with the same fields, and by the console as before', async (t) => {
  t.ok(lines.length > 80, `${lines.length} requests`);
  for (const [verb, sender, ...fields] of lines.map((line) => line.split(' '))) {
    const { request = {}, access } = operations.get(verb) ?? {};
    const required = Object.entries(request).flatMap(([name, { type }]) =>
      type === 'optional' || type === 'nullish' ? [] : name,
    );
    const found = {
      console: access && ACCESS[access].console,
      unknown: fields.filter((field) => !(field.replace('?', '') in request)),
      newlyRequired: required.filter((name) => !fields.includes(name)),
    };
    t.strictSame(
      found,
      { console: sender === 'console' || NOW_IN_CONSOLE.includes(verb ?? ''), unknown: [], newlyRequired: [] },
      String(verb),
    );
  }
});
