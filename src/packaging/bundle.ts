/** Bundles the program's entry points from their sources into dist/bundle. native/bundle.sh runs it. */
import { createHash } from 'node:crypto';
import { mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { basename, dirname, join } from 'node:path';
import { build, type BuildOptions, type BuildResult, type Plugin } from 'esbuild';
import { BUNDLE_FOLDER, ENTRY_POINTS } from '../base/entry-points.js';
import { packageRoot } from '../base/package-root.js';
import { BUNDLE_NOTICES, npmNotice } from './licences.js';

/**
 * These large libraries get files of their own, which only the processes that use them load. The modules of one file
 * share their dependencies.
 */
const LIBRARIES: Readonly<Record<string, readonly string[]>> = {
  aws: ['@aws-sdk/client-s3', '@aws-sdk/credential-provider-ini'],
  grpc: ['@grpc/grpc-js', 'protobufjs'],
  mail: ['nodemailer/lib/mail-composer', 'nodemailer/lib/smtp-connection'],
  nats: ['@nats-io/jetstream', '@nats-io/transport-node'],
  openid: ['jose', 'openid-client'],
  prometheus: ['prom-client'],
};

/** The decompressors of compress-utils. Its code looks for NAME.wasm beside itself, which is beside the bundle. */
const WASM_MODULES = ['bz2', 'lz4'];

/** src/web/build.sh bundles these. */
const CONSOLE_PACKAGES = ['preact', 'uplot'];

const OPTIONS = {
  absWorkingDir: packageRoot,
  bundle: true,
  platform: 'node',
  target: 'node26',
  // V8 keeps the text in memory. Names stay, so that a stack can be read without the source map.
  minifyWhitespace: true,
  lineLimit: 200,
  legalComments: 'none',
  sourcemap: 'linked',
  sourcesContent: false,
  metafile: true,
  write: false,
  logLevel: 'warning',
} as const satisfies BuildOptions;

type Bundle = BuildResult<typeof OPTIONS>;

function bundleLibrary(name: string, modules: readonly string[]): Promise<Bundle> {
  const loaders = modules.map((module) => `exports['${module}'] = () => require('${module}');`);
  return build({
    ...OPTIONS,
    stdin: { contents: loaders.join('\n'), resolveDir: packageRoot },
    format: 'cjs',
    outfile: join(BUNDLE_FOLDER, `${name}.cjs`),
  });
}

/** esbuild would move the import of an external file to the top. A `require` runs only when its importer is needed. */
const separateLibraries: Plugin = {
  name: 'separate-libraries',
  setup(plugin) {
    for (const [namespace, modules] of Object.entries(LIBRARIES)) {
      plugin.onResolve({ filter: new RegExp(`^(${modules.join('|')})$`) }, ({ path }) => ({ path, namespace }));
      plugin.onResolve({ filter: /\.cjs$/, namespace }, ({ path }) => ({ path, external: true }));
      plugin.onLoad({ filter: /./, namespace }, ({ path }) => ({
        contents: `module.exports = require('./${namespace}.cjs')['${path}']();`,
      }));
    }
  },
};

function bundleEntryPoints(modules: Readonly<Record<string, string>>, splitting: boolean): Promise<Bundle> {
  return build({
    ...OPTIONS,
    entryPoints: Object.entries(modules).map(([name, module]) => ({ in: `src/${module}.ts`, out: name })),
    format: 'esm',
    outdir: BUNDLE_FOLDER,
    splitting,
    chunkNames: 'part-[hash]',
    plugins: [separateLibraries],
    banner: {
      js: "import { createRequire as requireFrom } from 'node:module'; const require = requireFrom(import.meta.url);",
    },
  });
}

/** A process that starts meanwhile must not read half a file. */
async function replace(path: string, content: string | Uint8Array): Promise<void> {
  const temporary = `${path}.${process.pid}`;
  await mkdir(dirname(path), { recursive: true });
  await writeFile(temporary, content);
  await rename(temporary, path);
}

/** Returns the folders of the npm packages whose code is in the bundles or in the console. */
function packagesIn(bundles: readonly Bundle[]): string[] {
  const inputs = bundles.flatMap(({ metafile }) => Object.keys(metafile.inputs));
  const folders = inputs.flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? []);
  const bundled = [...new Set(folders)].sort().map((folder) => join(packageRoot, folder));
  const require = createRequire(import.meta.url);
  return [...bundled, ...CONSOLE_PACKAGES.map((name) => dirname(require.resolve(`${name}/package.json`)))];
}

const libraries = Object.entries(LIBRARIES).map(([name, modules]) => bundleLibrary(name, modules));
// The command loads only the parts for its verb. A daemon has all its own code in one file, so that it works on when an
// upgrade replaces the files.
const { ostraka, ...others } = ENTRY_POINTS;
const bundles = await Promise.all([
  ...libraries,
  bundleEntryPoints({ ostraka }, true),
  bundleEntryPoints(others, false),
]);
const files = bundles.flatMap(({ outputFiles }) => outputFiles);

const digest = createHash('sha256');
for (const { path, contents } of files) {
  if (!path.endsWith('.map')) digest.update(contents);
}
// This comes first, so that a new worker never takes itself for the build of a running daemon.
await replace(join(BUNDLE_FOLDER, 'build-id'), digest.digest('hex'));
for (const { path, contents } of files) await replace(path, contents);
for (const name of WASM_MODULES) {
  const source = new URL(`${name}.wasm`, import.meta.resolve(`compress-utils/${name}/decompress`));
  await replace(join(BUNDLE_FOLDER, `${name}.wasm`), await readFile(source));
}
const notices = await Promise.all(packagesIn(bundles).map(npmNotice));
await replace(BUNDLE_NOTICES, notices.join(''));

const current = new Set(files.map(({ path }) => basename(path)));
for (const name of await readdir(BUNDLE_FOLDER)) {
  if (name.startsWith('part-') && !current.has(name)) await rm(join(BUNDLE_FOLDER, name), { force: true });
}
