/**
 * Finds the tests that cover changed files. A test covers what it imports or names, and the whole program if it runs
 * the command. Nearly every test thus reaches the optional features, so those count only for tests that mention them.
 */
import { basename, dirname, join } from 'node:path';
import { ENTRY_POINTS } from '../../src/base/entry-points.js';
import { packageRoot } from '../../src/base/package-root.js';
import { run } from './run.js';
import { readSources, type Source } from './sources.js';

/** The sources of each optional feature, and the words by which a test or its helpers use it. */
const FEATURES: readonly { readonly sources: RegExp; readonly words: RegExp }[] = [
  { sources: /^src\/(cli\/commands\/)?cluster\//, words: /cluster/i },
  { sources: /^src\/(copies\/backup|(admin|cli\/commands)\/backups)\//, words: /backup|restore|'send'|'receive'/i },
  { sources: /^src\/(copies|admin)\/migration\//, words: /migrat/i },
  { sources: /^src\/(copies|admin|cli\/commands)\/targets\//, words: /targets|'target'|replication|notification/i },
  { sources: /^src\/(web|frontend\/console)\//, words: /console/i },
  { sources: /^src\/(frontend|cli\/commands)\/s3\//, words: /s3|bucket|console/i },
  { sources: /^src\/frontend\/fuse-native\//, words: /fuse-native/ },
  { sources: /^src\/admin\/monitoring\/alerts\//, words: /alert/i },
];

/** These files decide how everything is built. */
const BUILD = /^(package(-lock)?\.json|tsconfig\.json|native\/.*(?<!\.md)|src\/packaging\/bundle\.ts)$/;
/** These tests read the whole tree. */
const RULES = ['docs', 'layers', 'tidy', 'manual/coverage', 'support/schedule'];
const PROGRAM = [...Object.values(ENTRY_POINTS), 'web/main', 'web/sign-in/main'].map((module) => `src/${module}`);

const withoutEnding = (path: string): string => path.replace(/\.(js|tsx?)$/, '');

/** Lists the files that differ from a commit, with those that are not committed yet. */
export async function changedSince(commit: string): Promise<string[]> {
  const git = (...args: string[]) => run('git', args, { cwd: packageRoot });
  const changed = await git('diff', '--name-only', '--no-renames', '-z', '--end-of-options', commit, '--');
  const added = await git('ls-files', '--others', '--exclude-standard', '-z');
  return `${changed.stdout}${added.stdout}`.split('\0').filter(Boolean);
}

/** Returns the modules that a file imports or starts. */
function modulesUsedBy({ path, text }: Source): string[] {
  const relative = [...text.matchAll(/'(\.\.?\/[\w./-]+)'/g)].map(([, name = '']) => join(dirname(path), name));
  const built = [...text.matchAll(/dist\/((?:src|test)\/[\w./-]+)/g)].map(([, name = '']) => name);
  const runsProgram = /(bundlePath|entryPath)\('ostraka'\)/.test(text);
  const threads = Object.entries(ENTRY_POINTS)
    .filter(([name]) => text.includes(`entryPath('${name}')`))
    .map(([, module]) => `src/${module}`);
  return [...relative, ...built, ...(runsProgram ? PROGRAM : threads)].map(withoutEnding);
}

class ModuleGraph {
  readonly #texts = new Map<string, string>();
  readonly #users = new Map<string, string[]>();

  constructor(sources: readonly Source[]) {
    for (const source of sources) {
      const module = withoutEnding(source.path);
      this.#texts.set(module, `${source.path}\n${source.text}`);
      for (const used of modulesUsedBy(source)) this.#users.set(used, [...(this.#users.get(used) ?? []), module]);
    }
  }

  /** Returns the modules that reach one of these, with the number of steps. */
  usersOf(modules: readonly string[]): Map<string, number> {
    const distances = new Map(modules.map((module) => [module, 0]));
    for (const [module, distance] of distances) {
      for (const user of this.#users.get(module) ?? []) {
        if (!distances.has(user)) distances.set(user, distance + 1);
      }
    }
    return distances;
  }

  modulesWhere(matches: (text: string, module: string) => boolean): string[] {
    return [...this.#texts].filter(([module, text]) => matches(text, module)).map(([module]) => module);
  }

  /** Returns the modules through which a change of this file acts. */
  startsOf(path: string): string[] {
    if (BUILD.test(path)) return [...this.#texts.keys()];
    const module = withoutEnding(path);
    if (this.#users.has(module) || module.endsWith('.test')) return [module];

    const isPage = path.endsWith('.md');
    const name = isPage ? path : basename(path).replace(/(?<=.)\..*/, '');
    const naming = this.modulesWhere((text, each) => each.startsWith('test/') && text.includes(name));
    if (isPage) return naming;
    // The code beside a script or a fixture may compute its name.
    const nearby = this.modulesWhere((_, each) => [dirname(path), dirname(dirname(path))].includes(dirname(each)));
    return [...naming, ...nearby];
  }
}

/** The general helpers mention every feature. */
const isOwnCode = (module: string): boolean => module.startsWith('test/') && dirname(module) !== 'test/support';

/** Returns the names of the tests that cover these files, the closest first. */
export async function affectedTests(paths: readonly string[]): Promise<string[]> {
  const sources = await Promise.all(['src', 'test'].map((folder) => readSources(folder, ['.ts', '.tsx'])));
  const graph = new ModuleGraph(sources.flat());
  const features = FEATURES.map(({ sources, words }) => {
    const mentioning = graph.modulesWhere((text, module) => isOwnCode(module) && words.test(text));
    return { sources, users: graph.usersOf(mentioning) };
  });

  const distances = new Map(paths.length === 0 ? [] : RULES.map((name) => [name, 0]));
  for (const path of paths) {
    const feature = features.find(({ sources }) => sources.test(path));
    for (const [module, distance] of graph.usersOf(graph.startsOf(path))) {
      const name = /^test\/(.*)\.test$/.exec(module)?.[1];
      const usesFeature = feature?.users.has(module) ?? true;
      if (name !== undefined && usesFeature) distances.set(name, Math.min(distance, distances.get(name) ?? distance));
    }
  }
  return [...distances].sort(([, a], [, b]) => a - b).map(([name]) => name);
}
