/** Tests that the file of `ostraka apply` is refused early and briefly if it exceeds a limit or is full of mistakes. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { readConfig } from '../../src/cli/commands/apply/config-file.js';
import { Output } from '../../src/cli/shared/output.js';

const folder = t.testdir();

/** Returns the messages about a file, whether it is refused as a whole or not. */
async function messagesOf(text: string): Promise<{ isRefused: boolean; lines: string[] }> {
  const file = join(folder, 'file');
  await writeFile(file, text);
  let printed = '';
  const sink = {
    write(piece: string): boolean {
      printed += piece;
      return true;
    },
  };
  try {
    await readConfig(new Output(sink, sink, {}), file, {});
    return { isRefused: false, lines: [] };
  } catch (thrown) {
    if ((thrown as { code?: string }).code !== 'EINVAL') throw thrown;
    return { isRefused: true, lines: printed.trimEnd().split('\n') };
  }
}

const numbered = (count: number, line: (at: number) => string): string =>
  Array.from({ length: count }, (_, at) => line(at)).join('');

t.test('a file beyond a limit is refused with its cause', async (t) => {
  const nested = (inner: string): string => `${'['.repeat(20)}${inner}${']'.repeat(20)}`;
  const cases: [text: string, cause: RegExp][] = [
    [`users: ${'['.repeat(500_000)}`, /nested more than 32 deep/],
    ['- '.repeat(500_000), /nested more than 32 deep/],
    [`users: &a ${nested('a')}\ngroups: ${nested('*a')}`, /nested more than 32 deep/],
    [`users: [${'a,'.repeat(200_000)}]`, /more than 300000 words/],
    [`users: &a ${'a'.repeat(500_000)}\ngroups: [${'*a,'.repeat(100)}]`, /too much text/],
    [`users: {${'a'.repeat(2000)}: b}`, /a name may have 1024 characters/],
  ];
  for (const [text, cause] of cases) {
    const { isRefused, lines } = await messagesOf(text);
    t.ok(isRefused);
    t.match(lines.join('\n'), cause);
  }
});

t.test('only the first mistakes are reported', async (t) => {
  for (const line of ['  - ]\n', '  - "\\q"\n']) {
    t.match(await messagesOf(`users:\n${line.repeat(5000)}`), { isRefused: true, lines: { length: 20 } }, line.trim());
  }
  const { isRefused, lines } = await messagesOf(`users:\n${numbered(20_000, (at) => `  u${at}: 1\n`)}`);
  t.match([isRefused, lines.length, lines.at(-1)], [true, 101, /and at least 9901 more/]);
  t.match(await messagesOf(`name: ${'a'.repeat(100_000)}`), { lines: [/^.{1,1200}Give up to 64 letters/] });
});

t.test('the policies of a file have a common limit', async (t) => {
  const Statement = { Effect: 'Deny', Action: 's3:*', Resource: '*' };
  await writeFile(join(folder, 'long'), JSON.stringify({ Statement }).padEnd(20_000));
  const { lines } = await messagesOf(`policies:\n${numbered(900, (at) => `  p${at}: long\n`)}`);
  t.match(lines[0], /more than 16 MiB together/);
});
