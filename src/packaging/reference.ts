/** Generates the manual's reference pages from the code. A test fails if the committed pages differ. */
import type { Command } from 'commander';
import { buildProgram } from '../cli/program.js';
import { Output } from '../cli/shared/output.js';
import { ownFolders } from '../pool/config/folders.js';
import { defaultSettings, settingKeys, CACHE_FIELDS } from '../pool/config/settings.js';
import { apiPage, clientDeclarations } from './api-reference.js';
import {
  listSubcommands,
  listDescendants,
  fullCommandName,
  describeParameters,
  textAfterHelp,
  commandUsage,
} from './man-pages.js';

/** Matches the descriptions of the options that the page mentions only once. */
const COMMON_OPTION = /^(display help for command|print JSON|unlock an encrypted pool with the key .*)$/;

/** Escapes the characters that Markdown would take for markup. */
function plain(text: string): string {
  return text.replace(/[\\`*_<[|~]/g, '\\$&');
}

function commandSection(command: Command): string[] {
  const parameters = describeParameters(command).filter(([, meaning]) => !COMMON_OPTION.test(meaning));
  const notes = textAfterHelp(command).trim();
  return [
    `${command.parent?.parent ? '###' : '##'} ${fullCommandName(command)}`,
    `\`${fullCommandName(command)} ${commandUsage(command)}\`: ${plain(command.description())}`,
    command.aliases().length === 0 ? '' : `Other names: ${command.aliases().join(', ')}.`,
    parameters.map(([term, meaning]) => `- \`${term}\`: ${plain(meaning)}`).join('\n'),
    notes === '' ? '' : `\`\`\`text\n${notes}\n\`\`\``,
  ];
}

async function commands(): Promise<string[]> {
  const program = await buildProgram({ folders: ownFolders(), output: new Output() });
  return [
    '# Commands',
    'Every command also takes `--help` and [`--json`](../command-line.md#json). The [exit codes](#ostraka) follow this list.',
    'A command that opens a pool takes [`--key-file FILE`](../../guides/encryption.md#giving-the-key) for an encrypted one.',
    listSubcommands(program)
      .map((verb) => `- [\`${verb.name()}\`](#ostraka-${verb.name()}): ${plain(verb.description())}`)
      .join('\n'),
    ...[program, ...listDescendants(program)].flatMap(commandSection),
  ];
}

function settings(): string[] {
  return [
    '# Settings',
    '`ostraka settings POOL KEY=VALUE` [changes a setting](../../start/mounting.md#settings), at once unless noted.',
    ...settingKeys.flatMap((each) => [
      `## ${each.key}`,
      `${plain(each.summary.charAt(0).toUpperCase() + each.summary.slice(1))}.`,
      `Give ${plain(each.values)}. The default is \`${each.format(defaultSettings)}\`.`,
      CACHE_FIELDS.some((field) => field === each.field)
        ? 'The default and the limit [grow with the memory](../../start/planning.md#memory).'
        : '',
      each.live ? '' : 'A change takes effect at the next mount.',
    ]),
  ];
}

/** Each generator returns the paragraphs of its page. */
const generators: Readonly<Record<string, () => string[] | Promise<string[]>>> = { commands, settings, api: apiPage };

/** Returns the pages and the client's types, with their paths from the project's root. */
export async function referencePages(): Promise<{ path: string; text: string }[]> {
  const pages = await Promise.all(
    Object.entries(generators).map(async ([name, generate]) => {
      const paragraphs = [
        '<!-- "npm run docs" generates this page from the code. Do not edit it. -->',
        ...(await generate()),
      ];
      return {
        path: `docs/reference/generated/${name}.md`,
        text: `${paragraphs.filter((each) => each !== '').join('\n\n')}\n`,
      };
    }),
  );
  return [...pages, { path: 'types/client.d.ts', text: clientDeclarations() }];
}
