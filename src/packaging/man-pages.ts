/**
 * Generates the man pages from the command tree: ostraka(1), a page for each verb with its sub-commands, and
 * mount.ostraka(8).
 */
import type { Command } from 'commander';
import { must } from '../base/assert.js';
import { exitCodes } from '../cli/shared/exit-codes.js';

export interface ManPage {
  /** Such as "ostraka-mount.1". */
  readonly file: string;
  /** The other file names of the page. */
  readonly links: readonly string[];
  readonly text: string;
}

/** Escapes text for roff. A hyphen becomes the ASCII character, so that an option can be searched for and copied. */
export function roff(text: string): string {
  const special: Readonly<Record<string, string>> = {
    '\\': '\\e',
    '-': '\\-',
    "'": '\\(aq',
    '"': '\\(dq',
    '`': '\\(ga',
    '~': '\\(ti',
    '^': '\\(ha',
  };
  const unicode = (character: string): string =>
    `\\[u${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0')}]`;
  return text.replace(/[\\\-'"`~^]|[^\n -~]/gu, (found) => special[found] ?? unicode(found)).replace(/^\./gm, '\\&.');
}

function sentence(text: string): string {
  return roff(text.charAt(0).toUpperCase() + text.slice(1) + (text.endsWith('.') ? '' : '.'));
}

function item(term: string, description: string): string[] {
  return ['.TP', `\\fB${roff(term)}\\fR`, roff(description)];
}

function section(macro: '.SH' | '.SS', heading: string, body: readonly string[]): string[] {
  return body.length === 0 ? [] : [`${macro} "${roff(heading)}"`, ...body.slice(body[0] === '.PP' ? 1 : 0)];
}

/** The sub-commands that the help lists, without commander's own `help`. */
export function listSubcommands(command: Command): Command[] {
  const visible = command.createHelp().visibleCommands(command);
  return command.commands.filter((child) => visible.includes(child));
}

export function fullCommandName(command: Command): string {
  return command.parent === null ? command.name() : `${fullCommandName(command.parent)} ${command.name()}`;
}

/** Returns the text that the help prints after the options. commander offers it only as a part of the help's output. */
export function textAfterHelp(command: Command): string {
  const help = command.configureHelp();
  const output = command.configureOutput();
  let text = '';
  command.configureHelp({ formatHelp: () => '' }).configureOutput({ writeOut: (part) => (text += part) });
  command.outputHelp();
  command.configureHelp(help).configureOutput(output);
  return text;
}

interface Notes {
  readonly prose: string[];
  /** The indented blocks that follow a heading such as "Example:". */
  readonly blocks: ReadonlyMap<string, string[]>;
}

/** .EE turns hyphenation on again, which would split option names. */
function verbatim(lines: readonly string[]): string[] {
  return ['.PP', '.EX', ...lines.map((line) => roff(line.replace(/^ {2}/, ''))), '.EE', '.nh'];
}

function notesOf(command: Command): Notes {
  const prose: string[] = [];
  const blocks = new Map<string, string[]>();
  for (const paragraph of textAfterHelp(command).split(/\n{2,}/)) {
    const lines = paragraph.split('\n').filter((line) => line !== '');
    const [first = '', ...rest] = lines;
    const heading = /^(\w+(?: \w+)?):$/.exec(first)?.[1];
    if (heading !== undefined) blocks.getOrInsert(heading, []).push(...verbatim(rest));
    else if (lines.some((line) => line.startsWith(' '))) prose.push(...verbatim(lines));
    else if (lines.length > 0) prose.push('.PP', ...lines.map(roff));
  }
  return { prose, blocks };
}

/** Returns what follows the command's name on a command line. */
export function commandUsage(command: Command): string {
  return [command.usage(), ...command.options.filter(({ mandatory }) => mandatory).map(({ flags }) => flags)].join(' ');
}

function synopsis(command: Command, name = fullCommandName(command)): string[] {
  return ['.PP', `\\fB${roff(name)}\\fR ${roff(commandUsage(command))}`];
}

/** Returns the arguments and options, each with its description. */
export function describeParameters(command: Command): (readonly [string, string])[] {
  const help = command.createHelp();
  return [
    ...help.visibleArguments(command).map((each) => [help.argumentTerm(each), help.argumentDescription(each)] as const),
    ...help
      .visibleOptions(command)
      .map((each) => [each.flags, help.optionDescription(each).replace(' (default: [])', '')] as const),
  ];
}

function parameters(command: Command): string[] {
  return describeParameters(command).flatMap(([term, meaning]) => item(term, meaning));
}

function description(command: Command, { prose }: Notes): string[] {
  const aliases = command.aliases().length === 0 ? [] : [`Other names: ${roff(command.aliases().join(', '))}.`];
  return [sentence(command.description()), ...aliases, ...prose];
}

export function listDescendants(command: Command): Command[] {
  return listSubcommands(command).flatMap((child) => [child, ...listDescendants(child)]);
}

/** Describes a command as a part of another command's page. */
function subsection(command: Command, name = fullCommandName(command)): string[] {
  const notes = notesOf(command);
  const blocks = [...notes.blocks].flatMap(([heading, block]) => ['.PP', `${roff(heading)}:`, ...block]);
  return section('.SS', name, [...description(command, notes), ...parameters(command), ...blocks]);
}

function references(pages: readonly string[]): string[] {
  return pages.map((page, i) => `.BR ${roff(page).replace('(', ' (')}${i < pages.length - 1 ? ',' : ''}`);
}

function page(name: string, manSection: number, summary: string, title: string, body: readonly string[]): string {
  const head = [
    `.TH "${roff(name.toUpperCase())}" ${manSection} ${title}`,
    '.nh',
    '.ad l',
    '.SH NAME',
    `${roff(name)} \\- ${roff(summary)}`,
  ];
  return `${[...head, ...body].join('\n')}\n`;
}

function verbPage(verb: Command, title: string): ManPage {
  const notes = notesOf(verb);
  const children = listDescendants(verb);
  const text = page(`ostraka-${verb.name()}`, 1, verb.description().replace(/(;| \().*/, ''), title, [
    ...section(
      '.SH',
      'SYNOPSIS',
      (children.length > 0 ? children : [verb]).flatMap((each) => synopsis(each)),
    ),
    ...section('.SH', 'DESCRIPTION', description(verb, notes)),
    ...section('.SH', 'OPTIONS', parameters(verb)),
    ...section(
      '.SH',
      'COMMANDS',
      children.flatMap((child) => subsection(child)),
    ),
    ...[...notes.blocks].flatMap(([heading, block]) => section('.SH', heading.toUpperCase(), block)),
    ...section('.SH', 'SEE ALSO', references(['ostraka(1)'])),
  ]);
  return { file: `ostraka-${verb.name()}.1`, links: verb.aliases().map((alias) => `ostraka-${alias}.1`), text };
}

function mainPage(program: Command, title: string): ManPage {
  const notes = notesOf(program);
  const text = page('ostraka', 1, 'a file system on several disks that survives disk failures', title, [
    ...section('.SH', 'SYNOPSIS', synopsis(program)),
    ...section('.SH', 'DESCRIPTION', description(program, notes)),
    ...section(
      '.SH',
      'COMMANDS',
      listSubcommands(program).flatMap((verb) => item(`ostraka-${verb.name()}(1)`, verb.description())),
    ),
    ...section('.SH', 'OPTIONS', parameters(program)),
    ...section(
      '.SH',
      'EXIT STATUS',
      Object.values(exitCodes).flatMap(({ code, meaning }) => item(String(code), meaning)),
    ),
    ...section('.SH', 'ENVIRONMENT', [
      ...item(
        'OSTRAKA_CONFIG_DIR',
        'the directory of pool definitions (default: /etc/ostraka for root, otherwise ~/.config/ostraka)',
      ),
      ...item(
        'OSTRAKA_STATE_DIR',
        'the directory of logs and local state (default: /var/lib/ostraka for root, otherwise ~/.local/state/ostraka)',
      ),
      ...item(
        'OSTRAKA_RUN_DIR',
        'the directory of sockets (default: /run/ostraka for root, otherwise $XDG_RUNTIME_DIR/ostraka)',
      ),
      ...item('OSTRAKA_TOKEN', 'the token for --endpoint'),
      ...item('NO_COLOR', 'turns colours off'),
    ]),
    ...section('.SH', 'EXAMPLE', notes.blocks.get('Example') ?? []),
    ...section('.SH', 'SEE ALSO', [
      ...references(['mount.ostraka(8)']),
      '.PP',
      'The manual is in /usr/share/doc/ostraka.',
    ]),
  ]);
  return { file: 'ostraka.1', links: [], text };
}

function helperPage(program: Command, title: string): ManPage {
  const helpers = Object.entries({ 'mount.ostraka': 'mount-helper', 'umount.ostraka': 'unmount-helper' }).map(
    ([name, verb]) =>
      [
        must(
          program.commands.find((each) => each.name() === verb),
          `there is no verb ${verb}`,
        ),
        name,
      ] as const,
  );
  const text = page('mount.ostraka', 8, 'mount and unmount an Ostraka pool for mount(8) and umount(8)', title, [
    ...section(
      '.SH',
      'SYNOPSIS',
      helpers.flatMap(([verb, name]) => synopsis(verb, name)),
    ),
    ...section('.SH', 'DESCRIPTION', [
      roff('NAME is a pool, and DIR is its mount point. "ostraka systemd fstab" prints the line for /etc/fstab.'),
      ...helpers.flatMap(([verb, name]) => subsection(verb, name)),
    ]),
    ...section('.SH', 'EXIT STATUS', [
      ...item('0', 'success'),
      ...item('32', 'the pool could not be mounted or unmounted'),
    ]),
    ...section('.SH', 'SEE ALSO', references(['ostraka-mount(1)', 'ostraka-systemd(1)', 'fstab(5)', 'mount(8)'])),
  ]);
  return {
    file: 'mount.ostraka.8',
    links: [
      'mount.fuse.ostraka.8',
      'mount.fuseblk.ostraka.8',
      'umount.ostraka.8',
      'umount.fuse.ostraka.8',
      'umount.fuseblk.ostraka.8',
    ],
    text,
  };
}

/**
 * Returns all man pages.
 * @param date the date in the pages' footer
 */
export function manPages(program: Command, date: Date): ManPage[] {
  const title = `${date.toISOString().slice(0, 10)} "Ostraka ${roff(program.version() ?? '')}" "Ostraka Manual"`;
  return [
    mainPage(program, title),
    ...listSubcommands(program).map((verb) => verbPage(verb, title)),
    helperPage(program, title),
  ];
}
