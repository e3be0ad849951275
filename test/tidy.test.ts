/**
 * Checks the style rules that the linter does not: the length of files and functions, calls that belong in one place,
 * headers, exported names, and how doc comments begin.
 */
import t from 'tap';
import ts from 'typescript';
import { readSources, type Source } from './support/sources.js';

const FILE_LINES_MAX = 1000;
/** The bundler's script, which only names libraries. */
const BUNDLER = 'packaging/bundle.ts';
const FUNCTION_LINES_MAX = 200;
/** Prettier wraps no comments. */
const WIDE_COMMENT = /^(?= *(\/\/|\/?\*|# ))(?!.*eslint-disable).{121}/mu;

function lines(text: string): number {
  return text.split('\n').length - (text.endsWith('\n') ? 1 : 0);
}

function longFunctions({ path, text }: Source): string[] {
  const file = ts.createSourceFile(path, text, ts.ScriptTarget.Latest, true);
  const found: string[] = [];
  const visit = (node: ts.Node): void => {
    if (
      ts.isFunctionDeclaration(node) ||
      ts.isMethodDeclaration(node) ||
      ts.isConstructorDeclaration(node) ||
      ts.isArrowFunction(node)
    ) {
      const first = file.getLineAndCharacterOfPosition(node.getStart()).line;
      const last = file.getLineAndCharacterOfPosition(node.end).line;
      if (last - first + 1 > FUNCTION_LINES_MAX) found.push(`${path}:${first + 1} has ${last - first + 1} lines`);
    }
    ts.forEachChild(node, visit);
  };
  visit(file);
  return found;
}

interface Ban {
  readonly what: string;
  readonly pattern: RegExp;
  /** Paths below src/ where it is allowed. */
  readonly allowed: readonly string[];
}

const bans: readonly Ban[] = [
  { what: 'the type any', pattern: /(:|\bas|<|\|)\s*any\b/, allowed: [] },
  {
    what: 'the real clock',
    pattern: /\b(Date\.now|new Date\(\)|performance\.now|process\.hrtime)/,
    allowed: ['src/base/', 'src/web/ui/clock.ts'],
  },
  {
    what: 'real timers',
    pattern: /\b(setTimeout|setInterval|setImmediate)\(/,
    allowed: ['src/base/', 'src/cli/', 'src/web/ui/clock.ts'],
  },
  { what: 'real randomness', pattern: /\b(Math\.random|randomBytes|randomUUID)\(/, allowed: ['src/base/'] },
  { what: 'a netlink socket, which the systemd units forbid', pattern: /\bnetworkInterfaces\(/, allowed: [] },
  {
    // In the command's bundle, a CommonJS package that is loaded on demand has no other export.
    what: 'a dynamic import of a package without ".default"',
    pattern: /\bimport\('(?!\.|node:)[^']+'\)(?!\)\.default)/,
    allowed: [],
  },
  { what: 'console', pattern: /(?<![\w./'"`-]|the )console\.\w+\(/, allowed: [] },
  {
    // `Output` escapes what it prints. These files only measure the streams, watch them for errors, ask a fixed
    // question or copy binary data.
    what: 'a standard stream',
    pattern: /\bprocess\.std(out|err)\b(?!\.(isTTY|writable)\b)/,
    allowed: [
      'src/cli/shared/output.ts',
      'src/cli/shared/progress.ts',
      'src/cli/main.ts',
      'src/cli/program.ts',
      'src/cli/commands/maintenance/index-command.ts',
      'src/cli/commands/backups/streams.ts',
    ],
  },
  {
    what: "Node's local time, which can differ from the system's",
    pattern: /\.[gs]et(FullYear|Month|Date|Day|Hours|Minutes|TimezoneOffset)\(|\bIntl\.DateTimeFormat\b/,
    allowed: ['src/base/values/local-time.ts', 'src/web/'],
  },
  {
    // The search would start at each character of a long run. A lookbehind for the same character prevents that.
    what: 'a search for a trailing run, which takes quadratic time',
    pattern: /[(= ]\/(\\?[^\\^/]|\\\/|\[[^\]]*\])[+*]\w*\$\//,
    allowed: ['src/web/', 'src/packaging/'],
  },
  { what: 'debugger', pattern: /^\s*debugger\b/, allowed: [] },
  { what: 'a leftover', pattern: /\b(TODO|FIXME|XXX|HACK)\b/, allowed: [] },
  { what: 'a silenced type error', pattern: /@ts-(ignore|nocheck|expect-error)/, allowed: [] },
  { what: 'a second logger type', pattern: /'info' \| 'warn'/, allowed: ['src/base/log.ts'] },
  {
    what: 'a second root inode constant',
    pattern: /\bconst ROOT(_INO)? =/,
    allowed: ['src/metadata/index/schema/inode-row.ts'],
  },
  {
    what: 'synchronous file I/O',
    pattern: /\b(readFileSync|writeFileSync|openSync|fsyncSync|readdirSync|statSync|execSync|spawnSync)\(/,
    // The calls in src/metadata/index run on the replicas' thread, like SQLite, so a hung disk blocks neither the event
    // loop nor Node's thread pool. The logger writes synchronously and rotates its file between two lines. The service
    // manager reads only /proc.
    // The system's certificate authorities are read once, as OpenSSL does it. A mount's journal is in shared memory.
    allowed: [
      'src/base/net/trust.ts',
      'src/cli/',
      'src/cluster/files/mount/write-journal.ts',
      'src/metadata/index/sqlite/log-entries.ts',
      'src/metadata/index/sqlite/replica-worker.ts',
      'src/metadata/index/sqlite/sqlite-shortage.ts',
      'src/pool/process/logger.ts',
      'src/pool/process/service-manager.ts',
    ],
  },
];

function banned({ path, text }: Source): string[] {
  const found: string[] = [];
  for (const { what, pattern, allowed } of bans) {
    if (allowed.some((prefix) => path.startsWith(prefix))) continue;
    for (const [index, line] of text.split('\n').entries()) {
      // Comments may speak of what code must not do.
      const code =
        what === 'a leftover' || what === 'a silenced type error'
          ? line
          : line.replace(/^\s*(\/?\*|\/\/).*$/, '').replace(/\s\/\/ .*$/, '');
      if (pattern.test(code)) found.push(`${path}:${index + 1}: ${what}`);
    }
  }
  return found;
}

/** The ways to open a connection, and the files beside src/base/net/ that may use each. */
const WAYS_OUT: readonly (readonly [RegExp, ...string[]])[] = [
  [/import \{[^}]*(?<!type )\b(request|get|Agent|globalAgent)\b[^}]*\} from 'node:https?'|'(undici|node:http2)'/],
  // It is the only S3 client, and gets its agents from src/base/net/.
  [/\bsendRequest\(/, 'data/disk/s3/bucket-http.ts'],
  [/import (\* as \w+|\{[^}]*Command\b[^}]*\}) from '@aws-sdk\//],
  [
    /(import\(|import (\* as )?\w+ from )'node:(https?|net|tls)'/,
    'pool/config/s3-settings.ts',
    'frontend/s3/http/listener.ts',
  ],
  [/(await|return|void|[=(]|=>) ?fetch\(|globalThis\.fetch|new WebSocket\(/, 'web/'],
  // Peers prove that they know the cluster's secret, and trust no authority.
  [/import \{[^}]*\bconnect\b[^}]*\} from 'node:tls'|rejectUnauthorized|checkServerIdentity/, 'cluster/peers/peers.ts'],
  // These reach Unix sockets, or the port of another node.
  [
    /import \{[^}]*\b(connect|createConnection)\b[^}]*\} from 'node:net'/,
    'admin/socket/control-client.ts',
    'cluster/peers/wire.ts',
    'cluster/registry/dead-leaders.ts',
    'cluster/routing/transfer-workers.ts',
    'frontend/fuse/sync/sync-relay.ts',
  ],
  // These libraries get their agents or their trust from src/base/net/.
  [
    /new (\w+\.)?S3(Client)?\(|'@aws-sdk\/credential-/,
    'data/disk/s3/sdk-client.ts',
    'data/disk/s3/credentials.ts',
    BUNDLER,
  ],
  [/ChannelCredentials|'@nats-io\/transport/, 'cluster/etcd/endpoint.ts', 'copies/targets/nats.ts', BUNDLER],
];

function opensConnection({ path, text }: Source): boolean {
  return WAYS_OUT.some(
    ([way, ...users]) => way.test(text) && !['base/net/', ...users].some((user) => path.startsWith(`src/${user}`)),
  );
}

/**
 * Node's global Buffer is a getter that V8 cannot inline through. It cost a twentieth of the processor time of an
 * unlink.
 */
function usesGlobalBuffer({ text }: Source): boolean {
  const code = text.replace(/\/\*.*?\*\/|\/\/[^\n]*|'[^'\n]*'/gs, '');
  return /(?<![\w.])Buffer\.\w/.test(code) && !/^import \{ Buffer[ ,]/m.test(code);
}

/** Matches a doc comment whose first word is a pronoun, which leaves the reader to guess what the thing is. */
const OPENING_PRONOUN = /\/\*\*[\s*]*(It|They|Those)\b/g;

function openingPronouns({ path, text }: Source): string[] {
  return [...text.matchAll(OPENING_PRONOUN)].map(({ index, 1: pronoun }) => {
    const line = text.slice(0, index).split('\n').length;
    return `${path}:${line}: ${pronoun}`;
  });
}

/** Matches the name of an exported type, class or function. */
const EXPORTED_NAME =
  /^export (?:(?:abstract )?class|interface|type|(?:async )?function\*?|const(?= \w+ = (?:async )?(?:<.*>)?\())\s+(\w+)/gm;
const FINAL_PREPOSITION = /^[a-z].*[a-z](Of|For|In|At|On|From|To|With|By|Into)$/;

/** Returns the exported names that a search would find in several files, or that end in a preposition. */
function unclearNames(sources: readonly Source[]): string[] {
  const firstFiles = new Map<string, string>();
  const unclear: string[] = [];
  for (const { path, text } of sources) {
    for (const [, name = ''] of text.matchAll(EXPORTED_NAME)) {
      const first = firstFiles.get(name) ?? path;
      firstFiles.set(name, first);
      if (first !== path) unclear.push(`${path}: ${name} is also in ${first}`);
      if (FINAL_PREPOSITION.test(name)) unclear.push(`${path}: ${name} ends in a preposition`);
    }
  }
  return unclear;
}

t.test('src/', async (t) => {
  const sources = await readSources('src', ['.ts', '.tsx']);
  t.ok(sources.length > 50, `${sources.length} files`);
  t.same(
    sources.filter(({ text }) => lines(text) > FILE_LINES_MAX).map(({ path, text }) => `${path}: ${lines(text)} lines`),
    [],
    `no file has more than ${FILE_LINES_MAX} lines`,
  );
  t.same(sources.flatMap(longFunctions), [], `no function has more than ${FUNCTION_LINES_MAX} lines`);
  t.same(sources.flatMap(banned), [], 'nothing that is banned');
  t.same(
    sources.filter(opensConnection).map(({ path }) => path),
    [],
    'connections go through base/net/',
  );
  t.same(
    sources.filter(usesGlobalBuffer).map(({ path }) => path),
    [],
    'Buffer is imported',
  );
  t.same(
    sources.filter(({ text }) => !/^(#!.*\n)?\/\*\*/.test(text)).map(({ path }) => path),
    [],
    'each file begins with what it is',
  );
  t.same(unclearNames(sources), [], 'each exported type and function has a name of its own');
  t.same(sources.flatMap(openingPronouns), [], 'no doc comment begins with It, They or Those');
});

t.test('test/ and native/', async (t) => {
  const sources = [...(await readSources('test', ['.ts'])), ...(await readSources('native', ['.cc', '.h', '.sh']))];
  t.same(
    sources.filter(({ text }) => lines(text) > FILE_LINES_MAX).map(({ path, text }) => `${path}: ${lines(text)} lines`),
    [],
  );
  const leftovers = sources
    .filter(({ path }) => !path.endsWith('tidy.test.ts'))
    .flatMap((source) => banned(source).filter((line) => line.endsWith('a leftover')));
  t.same(leftovers, []);
});

t.test('comments fit in 120 columns', async (t) => {
  const folders = ['src', 'test', 'native'];
  const sources = await Promise.all(folders.map((folder) => readSources(folder, ['.ts', '.tsx', '.cc', '.h', '.sh'])));
  const wide = sources.flat().filter(({ text }) => WIDE_COMMENT.test(text));
  t.same(
    wide.map(({ path }) => path),
    [],
  );
});

t.test('the checks find what they are for', async (t) => {
  const long = `const f = () => {\n${'  g();\n'.repeat(FUNCTION_LINES_MAX)}};\n`;
  t.equal(longFunctions({ path: 'src/a.ts', text: long }).length, 1);
  const bad = [
    'let x: any;',
    'const y = z as any;',
    'Date.now();',
    'setTimeout(f, 1);',
    'console.log(1);',
    'path.replace(/\\/+$/, "");',
    '// TO' + 'DO: later',
  ];
  for (const text of bad) t.equal(banned({ path: 'src/index/a.ts', text }).length, 1, text);
  for (const text of [
    "import {\n  request as send } from 'node:https'",
    "import('node:http')",
    'await fetch(url)',
    'new S3Client({})',
  ]) {
    t.ok(opensConnection({ path: 'src/a.ts', text }), text);
  }
  t.ok(usesGlobalBuffer({ path: 'src/a.ts', text: 'const a = Buffer.alloc(1);' }));
  t.notOk(
    usesGlobalBuffer({
      path: 'src/a.ts',
      text: "import { Buffer } from 'node:buffer';\n// b\nconst a = Buffer.alloc(1);",
    }),
  );
  t.notOk(usesGlobalBuffer({ path: 'src/a.ts', text: '// Buffer.alloc(1)\nlet b: Buffer;' }));
  const twins = ['export interface Place {}', 'export type Place = 1;', 'export const keyOf = (a) => a;'];
  t.equal(unclearNames(twins.map((text, at) => ({ path: `src/${at}.ts`, text }))).length, 2);
  for (const text of ['/** It is empty. */', '/**\n   * They are sorted.\n   */', '/** Those of the user. */']) {
    t.equal(openingPronouns({ path: 'src/a.ts', text }).length, 1, text);
  }
  for (const text of ['/** Items in order. */', '/**\n * The prefix.\n * It may be empty.\n */', '// It is late.']) {
    t.same(openingPronouns({ path: 'src/a.ts', text }), [], text);
  }
  t.same(banned({ path: 'src/base/async/clock.ts', text: 'Date.now(); setTimeout(f, 1);' }), []);
  t.same(banned({ path: 'src/index/a.ts', text: '// not any; Date.now is banned' }), []);
});
