/** Formats the generated man pages with groff, and compares them with the command tree. */
import t from 'tap';
import { writeFile } from 'node:fs/promises';
import { Command } from 'commander';
import { must } from '../../src/base/assert.js';
import { buildProgram } from '../../src/cli/program.js';
import { Output } from '../../src/cli/shared/output.js';
import { ownFolders } from '../../src/pool/config/folders.js';
import { manPages, type ManPage } from '../../src/packaging/man-pages.js';
import { Place } from '../cli/place.js';
import { run } from '../support/run.js';

const place = await Place.create(t);
const program = await buildProgram({ folders: ownFolders(), output: new Output() });
const pages = manPages(program, new Date(0));

/** Returns the text on one line, and groff's warnings. */
async function format({ text }: ManPage): Promise<{ shown: string; warnings: string }> {
  await writeFile(place.at('page'), text);
  const { stdout, stderr } = await run('groff', ['-man', '-ww', '-Tutf8', '-P-cbou', place.at('page')]);
  return { shown: stdout.replace(/\s+/g, ' '), warnings: stderr };
}

/** Returns what the page of a command must contain. */
function phrases(command: Command): string[] {
  const options = command.options.filter(({ hidden }) => !hidden);
  return [
    command.description().slice(1),
    ...options.flatMap(({ flags, description }) => [flags, description]),
    ...command.registeredArguments.map((argument) => argument.name()),
    ...command.commands.flatMap(phrases),
  ].map((phrase) => phrase.replace(/\s+/g, ' '));
}

t.test('each verb has a page with its arguments, options and example', async (t) => {
  const index = await format(must(pages[0], 'there are pages'));
  t.match(index, { warnings: /^$/, shown: /EXIT STATUS 0 success/ });
  const visible = program.createHelp().visibleCommands(program);
  for (const verb of program.commands) {
    const page = pages.find(({ file }) => file === `ostraka-${verb.name()}.1`);
    t.equal(page !== undefined, visible.includes(verb), verb.name());
    if (page === undefined) continue;
    const { shown, warnings } = await format(page);
    t.equal(warnings, '');
    t.same(
      phrases(verb).filter((phrase) => !shown.includes(phrase)),
      [],
    );
    t.match(shown, /example.* ostraka /i);
    t.match(index.shown, `ostraka-${verb.name()}(1)`);
  }
  t.match(await format(must(pages.at(-1), 'there are pages')), {
    warnings: /^$/,
    shown: /SYNOPSIS mount\.ostraka .* umount\.ostraka /,
  });
});

t.test('text that means something to roff stays text, and an alias gets a link', async (t) => {
  const text = '.SH \'a\' \\fB "b" `c` ~d ^e --f 4×2…';
  const root = new Command('ostraka');
  for (const helper of ['mount-helper', 'unmount-helper']) root.command(helper, { hidden: true });
  root
    .command('polish')
    .alias('buff')
    .description('polish')
    .option('--cloth', text)
    .addHelpText('after', `\n${text}\n\nExample:\n  ${text}\n`);
  const page = must(manPages(root, new Date(0))[1], 'it has a page');
  const { shown, warnings } = await format(page);
  t.equal(warnings, '');
  t.equal(shown.split(text).length - 1, 3, shown);
  t.same(page.links, ['ostraka-buff.1']);
});
