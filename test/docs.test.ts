/**
 * Keeps the manual short and readable, and checks that its links and the file names in pages and comments lead
 * somewhere.
 */
import t from 'tap';
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { packageRoot } from '../src/base/package-root.js';
import { referencePages } from '../src/packaging/reference.js';
import { listFiles, readSource, readSources, type Source } from './support/sources.js';

const LINE_LENGTH_MAX = 140;
const FOLDERS = ['docs', 'src', 'test', 'native'];

const files = (await Promise.all(FOLDERS.map(listFiles))).flat();
const pages = await Promise.all(
  ['README.md', 'CHANGELOG.md', 'CONTRIBUTING.md', ...files.filter((path) => path.endsWith('.md'))].map(readSource),
);
const code = await Promise.all(files.filter((path) => /\.(tsx?|cc|h|sh)$/.test(path)).map(readSource));
const generated = await referencePages();

/** Returns the first group of each match of a global pattern. */
function firstGroups(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].map(([, group = '']) => group);
}

/** Returns the anchors that GitHub derives from a page's headings. */
function anchors(text: string): string[] {
  const headings = [...text.matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) => heading.toLowerCase());
  return headings.map((heading) => heading.replace(/[^\p{L}\p{N} _-]/gu, '').replaceAll(' ', '-'));
}

/** Returns the relative links of a page whose file or heading does not exist. */
function deadLinks({ path, text }: Source): string[] {
  const links = [...text.matchAll(/\]\(([^)\s]+)\)/g)]
    .map(([, link = '']) => link)
    .filter((link) => !/^[a-z]+:/.test(link));
  const isDead = (link: string): boolean => {
    const [file = '', anchor] = link.split('#');
    const target = file === '' ? path : posix.join(path, '..', file);
    if (anchor === undefined) return !existsSync(join(packageRoot, target));
    return !anchors(pages.find((page) => page.path === target)?.text ?? '').includes(anchor);
  };
  return links.filter(isDead).map((link) => `${path}: ${link}`);
}

/** Returns the names of source files and of the manual's pages in a text that no file of the project ends with. */
function unknownFiles({ path, text }: Source): string[] {
  const names = [...text.matchAll(/(?<![\w*./-])(?:\.\.\/)*((?:[\w-]+\/)*[\w-]+(?:\.test)?\.(?:tsx?|cc))\b/g)].map(
    ([, name = '']) => name,
  );
  names.push(...(text.match(/\bdocs\/[\w/-]+\.md\b/g) ?? []));
  return names
    .filter((name) => !files.some((file) => `/${file}`.endsWith(`/${name}`)))
    .map((name) => `${path}: ${name}`);
}

t.test('the lines of the hand-written manual fit in an editor', async (t) => {
  const written = pages.filter(({ path }) => !generated.some((page) => page.path === path));
  t.ok(written.length > 20, `it has ${written.length} pages`);
  const wide = written.filter(({ text }) => text.split('\n').some((line) => [...line].length > LINE_LENGTH_MAX));
  t.same(
    wide.map(({ path }) => path),
    [],
  );
});

t.test('the generated pages match the code', async (t) => {
  for (const { path, text } of generated) {
    t.ok((await readSource(path)).text === text, `${path} is current; if not, run "npm run docs"`);
  }
});

t.test('each service has a page, and the index lists each page of docs/', async (t) => {
  const services = new Set(files.filter((path) => /^src\/.*\//.test(path)).map((path) => path.split('/')[1]));
  t.same(
    [...services].filter((name) => !files.includes(`src/${name}/README.md`)),
    [],
  );
  const index = await readSource('docs/README.md');
  t.same(
    files.filter(
      (path) =>
        /^docs\/.*\.md$/.test(path) && path !== index.path && !index.text.includes(`](${path.slice('docs/'.length)})`),
    ),
    [],
  );
});

t.test('links and file names lead somewhere', async (t) => {
  t.same(pages.flatMap(deadLinks), []);
  const sources = [...(await readSources('src', ['.ts', '.tsx'])), ...(await readSources('native', ['.cc', '.h']))];
  t.same([...pages, ...sources].flatMap(unknownFiles), []);
});

t.test('the architecture lists each invariant that a page or the code cites', async (t) => {
  const architecture = await readSource('src/README.md');
  const listed = firstGroups(architecture.text, /^- \*\*(I\d+), /gm);
  const cited = new Set([...pages, ...code].flatMap(({ text }) => firstGroups(text, /\b(I\d\d?)\b/g)));
  t.ok(cited.size > 20, `${cited.size} are cited`);
  t.same(
    [...cited].filter((invariant) => !listed.includes(invariant)),
    [],
  );
});

t.test('the npm scripts and benchmarks that pages and sources name exist', async (t) => {
  const { scripts } = JSON.parse((await readSource('package.json')).text) as { scripts: Record<string, string> };
  const dispatcher = await readSource('test/bench/run.sh');
  const modules = new Map(
    [...dispatcher.text.matchAll(/([\w-]+)\|([\w/-]+)\|/g)].map(([, name = '', module = '']) => [name, module]),
  );
  t.same(
    [...modules.values()].filter((module) => !files.includes(`test/bench/${module}.ts`)),
    [],
  );

  // The changelog describes earlier releases.
  const current = pages.filter(({ path }) => path !== 'CHANGELOG.md');
  const sources = [...current, ...code, await readSource('.ci/run'), await readSource('.ci/release')];
  const unknown = sources.flatMap(({ path, text }) => {
    const namedScripts = firstGroups(text, /npm run ([a-z][\w:]*\w)/g);
    const namedBenchmarks = firstGroups(text, /npm run bench -- (?!NAME|--help)([\w-]+)/g);
    return [
      ...namedScripts.filter((name) => !(name in scripts)),
      ...namedBenchmarks.filter((name) => !modules.has(name)),
    ].map((name) => `${path}: ${name}`);
  });
  t.same(unknown, []);
});

t.test('the checks find what they are for', async (t) => {
  const links =
    '[a](../README.md) [b](gone.md) [c](https://a.org) [d](../README.md#five-minutes) [e](../README.md#gone)';
  t.same(deadLinks({ path: 'docs/a.md', text: links }), ['docs/a.md: gone.md', 'docs/a.md: ../README.md#gone']);
  t.same(
    unknownFiles({
      path: 'a.md',
      text: '`test/gone.test.ts`, `test/tidy.test.ts`, async/mutex.ts, base/mutex.ts, docs/gone.md',
    }),
    ['a.md: test/gone.test.ts', 'a.md: base/mutex.ts', 'a.md: docs/gone.md'],
  );
});
