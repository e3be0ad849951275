/**
 * Builds all stages of the Containerfile with the guide's command. The host's Node stands in for the official image of
 * Node.
 */
import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { findNodeLicence } from '../../../src/packaging/packaged-node.js';
import { codeBlocks } from '../../support/code-blocks.js';
import { run } from '../../support/run.js';
import { ADDED_BYTES_MAX, BASE, BUILD_LIMIT_MS, Engine, IMAGE, lacksEngine } from './engine.js';

const prefix = dirname(dirname(process.execPath));
const licence = findNodeLicence({ path: process.execPath });

/** Lays Node out as in the official image. The stage reaches npm's registry as the host does. */
const NODE_TREE = `mkdir -p "$1"/{bin,include,lib/node_modules} && cd "$1"
cp "$2/bin/node" bin && cp -rL "$2/include/node" include && cp -r "$2/lib/node_modules/npm" lib/node_modules
[ -z "$3" ] || cp "$3" LICENSE
ln -s ../lib/node_modules/npm/bin/npm-cli.js bin/npm
cat /etc/ssl/certs/ca-certificates.crt \${NODE_EXTRA_CA_CERTS:+"$NODE_EXTRA_CA_CERTS"} >authorities.crt`;

t.test('the image is built from the sources', { skip: await lacksEngine() }, async (t) => {
  const engine = await Engine.create(t);
  await run('bash', ['-euc', NODE_TREE, 'bash', engine.at('node', 'tree'), prefix, licence ?? '']);
  const registry = (await run('npm', ['config', 'get', 'registry'])).stdout.trim();
  const variables = `NODE_EXTRA_CA_CERTS=/usr/local/authorities.crt npm_config_registry=${registry} npm_config_update_notifier=false`;
  const libraries = 'apt-get update -q && apt-get install -q -y libatomic1';
  const steps = `FROM ${BASE}\nRUN ${libraries}\nCOPY tree /usr/local\nENV ${variables}\n`;
  await writeFile(engine.at('node', 'Containerfile'), steps);
  await engine.podman(['build', '--pull=never', '--network=host', '-t', 'localhost/node', engine.at('node')]);

  const commit = (await run('sh', ['native/commit.sh'], { cwd: packageRoot })).stdout.trim();
  const [command = ''] = await codeBlocks('docs/start/container.md', 'Building the image', 'sh');
  const options = `--format docker --pull=never --network host --build-arg BASE_IMAGE=${BASE} --build-arg NODE_IMAGE=localhost/node`;
  await engine.shell(command.replace('docker build', `$& ${options}`), [], {
    cwd: packageRoot,
    limitMs: BUILD_LIMIT_MS,
  });

  const addedBytes = await engine.addedBytes();
  t.ok(
    addedBytes < ADDED_BYTES_MAX,
    `with Node ${process.version} it adds ${(addedBytes / 1e6).toFixed(1)} MB to its base`,
  );
  const { stdout } = await engine.podman(['run', '--rm', '--pull=never', '--network=none', IMAGE, '--version']);
  t.match(stdout, existsSync(join(packageRoot, '.git/HEAD')) ? `+${commit}` : /^\d+\.\d+/, 'it knows its version');

  const root = ['--env=OSTRAKA_ROOT_USER=admin', '--env=OSTRAKA_ROOT_PASSWORD=a password for tests'];
  await engine.podman([
    'run',
    '-d',
    '--pull=never',
    '--network=none',
    '--name=built',
    '--volume=data:/data',
    ...root,
    IMAGE,
  ]);
  const wait = 'for _ in $(seq 120); do podman healthcheck run built && exit; sleep 1; done; podman logs built; false';
  await t.resolves(engine.shell(wait, [], { limitMs: BUILD_LIMIT_MS }), 'without arguments it serves /data');
});
