/**
 * Checks the structure that src/README.md describes: imports point to lower layers and to earlier sub-folders, and no
 * files import each other in a circle. Imports of types count like any other.
 */
import t from 'tap';
import { existsSync } from 'node:fs';
import { readFile, readdir } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import ts from 'typescript';
import { packageRoot } from '../src/base/package-root.js';

const sourceRoot = join(packageRoot, 'src');

interface Structure {
  /** The layer of each service, from table rows such as "| 7 | `cli/` | … |". */
  readonly layers: ReadonlyMap<string, number>;
  /**
   * The sub-folders of a folder, lowest first, from list items such as "- `cli/`: shared, mounting, `.`". The dot is
   * the folder itself.
   */
  readonly orders: ReadonlyMap<string, readonly string[]>;
}

function parseStructure(page: string): Structure {
  const rows = [...page.matchAll(/^\|\s*(\d+)\s*\|\s*\[?`([\w-]+)\/`/gm)];
  const items = [...page.matchAll(/^- `([\w/-]+)\/`: (.*(?:\n {2}.*)*)/gm)];
  return {
    layers: new Map(rows.map(([, layer, folder = '']) => [folder, Number(layer)])),
    orders: new Map(items.map(([, folder = '', list = '']) => [folder, list.replaceAll('`', '').split(/,\s+/)])),
  };
}

/** Lists the files below a folder of the package, relative to it, without build output. */
async function filesIn(folder: string, pattern: RegExp): Promise<string[]> {
  const paths = await readdir(join(packageRoot, folder), { recursive: true });
  return paths.filter((path) => pattern.test(path) && !path.includes('/build/')).sort();
}

/**
 * Maps each TypeScript file below a folder to what it imports: a package, or a path relative to that folder, with a
 * leading "./".
 */
async function readImports(folder: string): Promise<Map<string, string[]>> {
  const imports = new Map<string, string[]>();
  for (const file of await filesIn(folder, /\.tsx?$/)) {
    const { importedFiles } = ts.preProcessFile(await readFile(join(packageRoot, folder, file), 'utf8'), true, true);
    const resolved = (name: string): string => {
      if (!name.startsWith('.')) return name;
      const path = join(dirname(file), name).replace(/\.js$/, '.ts');
      return `./${path}${existsSync(join(packageRoot, folder, `${path}x`)) ? 'x' : ''}`;
    };
    imports.set(
      file,
      importedFiles.map(({ fileName }) => resolved(fileName)),
    );
  }
  return imports;
}

const LOCAL = ['pool', 'copies', 'admin', 'cluster/node', 'cluster/hosts', 'daemon', 'cli', 'packaging'];

/** Packages and Node modules that only some services may use. */
const owners: Readonly<Record<string, readonly string[]>> = {
  'better-sqlite3': ['metadata/index'],
  'better-sqlite3-multiple-ciphers': ['metadata/index'],
  // Only disk/ reads and writes a pool's disks, through native code. The services below use other files: base/ finds
  // the package, index/ keeps the working replica, frontend/ reads the mount table, and the layers from config/ up keep
  // this machine's files. packaging/ runs only at build time. A cluster's mount has a journal in shared memory.
  'node:fs': ['base', 'metadata/index', 'cluster/files/mount', ...LOCAL],
  'node:fs/promises': ['base', 'metadata/index', 'frontend', 'cluster', ...LOCAL],
  'node:child_process': [
    'base/native',
    'pool/process',
    'copies/backup',
    'cluster/node',
    'cluster/hosts',
    'cli',
    'packaging',
  ],
  // frontend/ computes S3's digests and signatures. It gets its randomness from base/. hosts/ makes keys, and signs
  // invitations. packaging/ identifies a build.
  'node:crypto': ['base', 'frontend', 'cluster/hosts', 'packaging'],
  '@grpc/grpc-js': ['cluster'],
  protobufjs: ['cluster'],
  commander: ['cli', 'packaging'],
  'cli-progress': ['cli'],
  'fast-string-width': ['cli'],
  pino: ['pool/process'],
  'prom-client': ['admin/monitoring'],
  preact: ['web'],
  uplot: ['web'],
};

/** Explains why `from` may not import `imported`, or returns undefined if it may. */
function objection(from: string, imported: string, { layers, orders }: Structure): string | undefined {
  const [service = ''] = from.split('/');
  const layer = layers.get(service);
  if (layer === undefined) return `${from} is in no layer`;
  if (!imported.startsWith('./')) {
    const allowed = owners[imported];
    const isAllowed = allowed?.some((folder) => from.startsWith(`${folder}/`)) ?? true;
    return isAllowed ? undefined : `${from} imports ${imported}, which it may not use`;
  }
  const to = imported.slice(2);
  const [other = ''] = to.split('/');
  if (other !== service) {
    return (layers.get(other) ?? Infinity) < layer ? undefined : `${from} imports ${to}, which is in no lower layer`;
  }
  // All files below a folder may use its limits.
  if (basename(to) === 'limits.ts' && from.startsWith(`${dirname(to)}/`)) return undefined;
  const here = dirname(from).split('/');
  const there = dirname(to).split('/');
  let shared = 0;
  while (shared < here.length && here[shared] === there[shared]) shared++;
  if (shared === here.length && shared === there.length) return undefined;
  const order = orders.get(here.slice(0, shared).join('/')) ?? [];
  const rank = order.indexOf(here[shared] ?? '.');
  const otherRank = order.indexOf(there[shared] ?? '.');
  return otherRank >= 0 && otherRank < rank ? undefined : `${from} imports ${to}, which is in no earlier sub-folder`;
}

/** Returns the circles that a depth-first search meets, each as a path that ends where it began. */
function circles(imports: ReadonlyMap<string, readonly string[]>): string[] {
  const found: string[] = [];
  const done = new Set<string>();
  const visit = (file: string, path: readonly string[]): void => {
    if (path.includes(file)) {
      found.push([...path.slice(path.indexOf(file)), file].join(' → '));
    } else if (!done.has(file)) {
      for (const imported of new Set(imports.get(file))) {
        if (imported.startsWith('./')) visit(imported.slice(2), [...path, file]);
      }
      done.add(file);
    }
  };
  for (const file of imports.keys()) visit(file, []);
  return found;
}

const structure = parseStructure(await readFile(join(sourceRoot, 'README.md'), 'utf8'));

t.test('imports point down the layers and sub-folders', async (t) => {
  const imports = await readImports('src');
  const pairs = [...imports].flatMap(([from, all]) => all.map((imported) => [from, imported] as const));
  t.ok(pairs.length > 1000, `${pairs.length} imports in ${imports.size} files`);
  t.same([...new Set(pairs.flatMap(([from, imported]) => objection(from, imported, structure) ?? []))], []);
  t.same(circles(imports), [], 'src/ has no circle');
  t.same(circles(await readImports('test')), [], 'test/ has no circle');
});

t.test('the daemon of a single machine loads no code of the cluster', async (t) => {
  const loaded = new Set(['daemon/main.js', 'daemon/daemon.js', 'daemon/s3-worker-main.js']);
  for (const file of loaded) {
    const code = await readFile(join(packageRoot, 'dist/src', file), 'utf8');
    for (const [, imported = ''] of code.matchAll(/^(?:import|export) .*['"](\.[^'"]+\.js)['"];$/gm)) {
      loaded.add(join(dirname(file), imported));
    }
  }
  t.ok(loaded.has('pool/open-pool.js'));
  const ofCluster = [...loaded].filter((file) => file.startsWith('cluster/'));
  t.same(ofCluster, []);
});

t.test('src/README.md lists exactly the folders that exist', async (t) => {
  const folders = new Set((await filesIn('src', /(?<!\/limits)\.tsx?$/)).map(dirname));
  const listed = [...structure.orders].flatMap(([folder, order]) => order.map((name) => join(folder, name)));
  const parts = [...structure.layers.keys()];
  const hasOwnFiles = (folder: string): boolean => structure.orders.get(folder)?.includes('.') ?? true;
  const expected = new Set([...parts, ...listed].filter(hasOwnFiles));
  t.same([...folders].sort(), [...expected].sort());
});

t.test('the test folders of a service mirror its source folders', async (t) => {
  const folders = new Set((await filesIn('test', /\.ts$/)).map(dirname));
  const ofServices = [...folders].filter((folder) => structure.layers.has(folder.split('/')[0] ?? ''));
  t.same(
    ofServices.filter((folder) => !existsSync(join(sourceRoot, folder))),
    [],
  );
  t.same(
    (await filesIn('src', /\.ts$/)).filter((file) => /simulat|mutation|\.test\./.test(basename(file))),
    [],
    'simulators and test hooks are not part of the product',
  );
});

t.test('the checks find what they are for', async (t) => {
  const sample = parseStructure(
    [
      ...['7 | `cli/`', '5 | `frontend/`', '5 | `durability/`', '3 | `metadata/`', '3 | `storage/`', '0 | `base/`'].map(
        (row) => `| ${row} |`,
      ),
      '- `frontend/`: fuse, `.`',
      '- `frontend/fuse/`: wire,\n  session, `.`',
    ].join('\n'),
  );
  const allows = (from: string, imported: string): boolean => objection(from, imported, sample) === undefined;
  t.ok(allows('cli/main.ts', './base/errors.ts'));
  t.ok(allows('frontend/fuse/wire/a.ts', './frontend/fuse/wire/b.ts'));
  t.ok(allows('frontend/fuse/session/a.ts', './frontend/fuse/wire/b.ts'));
  t.ok(allows('frontend/a.ts', './frontend/fuse/session/b.ts'));
  t.ok(allows('frontend/fuse/wire/a.ts', './frontend/limits.ts'));
  t.notOk(allows('base/errors.ts', './cli/main.ts'), 'a higher layer');
  t.notOk(allows('metadata/index/a.ts', './storage/b.ts'), 'the same layer');
  t.notOk(allows('cli/main.ts', './../test/a.ts'), 'outside src/');
  t.notOk(allows('attic/a.ts', './base/errors.ts'), 'a folder without a layer');
  t.notOk(allows('frontend/fuse/wire/a.ts', './frontend/fuse/session/b.ts'), 'a later sub-folder');
  t.notOk(allows('frontend/fuse/wire/a.ts', './frontend/fuse/b.ts'), 'the folder itself, which is listed last');
  t.notOk(allows('frontend/a.ts', './frontend/attic/b.ts'), 'a sub-folder that is not listed');
  t.ok(allows('metadata/index/a.ts', 'better-sqlite3'));
  t.notOk(allows('storage/a.ts', 'better-sqlite3'), "another service's package");
  t.notOk(allows('storage/a.ts', 'node:fs'), 'file I/O outside disk/');
  const graph = (last: string): Map<string, string[]> =>
    new Map(Object.entries({ a: ['./b', './c'], b: ['./c'], c: [last] }));
  t.same(circles(graph('tap')), []);
  t.same(circles(graph('./a')), ['a → b → c → a']);
});
