/** Renders every message of the daemon as the console does, and finds no remedy that needlessly leads to the shell. */
import { glob, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import ts from 'typescript';
import { packageRoot } from '../../../src/base/package-root.js';
import { findRemedy, messageParts, plainMessage } from '../../../src/frontend/console/api/remedies.js';

/** What the console cannot do, so that its messages have to name the command. */
const SHELL_COMMANDS = new RegExp(
  `^(${[
    'X',
    'apply|build|check|class|destroy|import|index|init|list|migrate|mount|recover|restart|role|send|serve|stop|systemd|tasks',
    'token|unmount|upload|console|s3|cluster (?!status)|lost$|disk$|backup$|receive(?!.*--abort)',
    'backup (change-key|find|forget|ls|promote|serve|test-key|restore --exact)',
    'bucket (move|set --acls)|disk (group|smart-type|add .*--witness)|scrub --(priority|rate)',
  ].join('|')})`,
);
/** The causes that name an option of such a command. */
const SHELL_OPTIONS = /--(allow-http|backup-key-file|compat|domain|encrypt|etcd-\w+|format|keep|listen|region|smtp)\b/;
const OPTION = /(?<![\w/"-])--[a-z][\w-]*/;

function textOf(node: ts.Node): string | undefined {
  if (ts.isStringLiteralLike(node)) return node.text;
  if (ts.isTemplateExpression(node)) {
    return node.head.text + node.templateSpans.map(({ literal }) => `X${literal.text}`).join('');
  }
  if (!ts.isBinaryExpression(node) || node.operatorToken.kind !== ts.SyntaxKind.PlusToken) return undefined;
  return (textOf(node.left) ?? 'X') + (textOf(node.right) ?? 'X');
}

function isCause(node: ts.Node): boolean {
  const { parent } = node;
  if (!ts.isCallExpression(parent) && !ts.isNewExpression(parent)) return false;
  return parent.arguments?.[1] === node && /^(refuse|\w+Error)$/.test(parent.expression.getText());
}

/** Returns each text with a command or an option. All but the causes of errors follow a cause, as a hint does. */
async function messagesIn(path: string): Promise<string[]> {
  const source = await readFile(path, 'utf8');
  const messages: string[] = [];
  const visit = (node: ts.Node): void => {
    const text = textOf(node);
    if (text !== undefined && /(: |")ostraka |--[a-z]/.test(text)) {
      messages.push(isCause(node) ? text : `It failed. ${text}`);
    }
    if (text === undefined || !ts.isBinaryExpression(node)) ts.forEachChild(node, visit);
  };
  if (/ostraka |--[a-z]/.test(source)) visit(ts.createSourceFile(path, source, ts.ScriptTarget.Latest, true));
  return messages;
}

t.test('no message leads to the shell for something that the console can do', async (t) => {
  const exclude = ['src/cli', 'src/packaging', 'src/demo', 'src/web'];
  const faults: string[] = [];
  let links = 0;
  for await (const path of glob('src/**/*.ts', { cwd: packageRoot, exclude })) {
    for (const message of await messagesIn(join(packageRoot, path))) {
      const parts = messageParts(message);
      const commands = parts.filter(({ kind }) => kind === 'command').map(({ text }) => text.slice('ostraka '.length));
      const words = parts.filter(({ kind }) => kind === 'words').map(({ text }) => text.replace(/"[^"]*"/g, ''));
      const options = commands.length > 0 ? [] : words.flatMap((text) => OPTION.exec(text) ?? []);
      links += parts.filter(({ kind }) => kind === 'link').length;
      const isFaulty =
        commands.some((each) => !SHELL_COMMANDS.test(each)) || options.some((each) => !SHELL_OPTIONS.test(each));
      if (isFaulty) faults.push(`${path}: ${plainMessage(message)}`);
    }
  }
  t.same(faults, []);
  t.ok(links > 100, `${links} commands have become links`);
});

t.test('no page prints a command that another page stands in for', async (t) => {
  const commands: string[] = [];
  for await (const path of glob('src/web/**/*.tsx', { cwd: packageRoot })) {
    const source = await readFile(join(packageRoot, path), 'utf8');
    for (const [, command = ''] of source.matchAll(/<(?:code|pre)>ostraka ([^<]*)/g)) commands.push(command);
  }
  // Only the command chooses the administrators of a provider.
  t.same(commands.filter(findRemedy), ['sso set']);
});

t.test('the commands that are put together from parts have their places too', async (t) => {
  const ofAccounts = ['user', 'group', 'policy'].flatMap((kind) => [`${kind} list`, `${kind} show`]);
  const ofDoctor = [
    'snapshot include tank /tmp',
    'snapshot schedule tank --daily 30',
    'bucket secure tank',
    'alert set tank 1',
  ];
  t.same(
    [...ofAccounts, ...ofDoctor].filter((command) => findRemedy(command) === undefined),
    [],
  );
});

t.test('a command becomes a link, and an option a label or nothing', async (t) => {
  t.same(messageParts('The pool is full. Delete files, or run "ostraka disk add".'), [
    { kind: 'words', text: 'The pool is full. Delete files, or ' },
    { kind: 'link', text: 'add a disk', link: '#/disks?add' },
    { kind: 'words', text: '.' },
  ]);
  const refusal = 'It has data. Bring it back, or add --force. To skip it, give --skip NAME.';
  t.equal(plainMessage(refusal), 'It has data. Bring it back.');
  t.equal(plainMessage(refusal, new Map([['--force', 'Force it']])), 'It has data. Bring it back, or use "Force it".');
  for (const kept of ['It is damaged. Run "ostraka check" with --data.', 'It failed. The file "a --force" is open.']) {
    t.equal(plainMessage(kept), kept);
  }
});
