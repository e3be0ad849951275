/**
 * Runs the commands of docs/start/container.md and compose.yaml, with Podman in the place of Docker. build.test.ts runs
 * the build.
 */
import t from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { adapted, codeBlocks } from '../../support/code-blocks.js';
import { lacking } from '../../support/place.js';
import { until } from '../../support/pool.js';
import { Engine, lacksEngine } from './engine.js';

const SIGNED =
  'curl -sSf --noproxy "*" --aws-sigv4 aws:amz:us-east-1:s3 -u admin:YOUR_PASSWORD -H x-amz-content-sha256:UNSIGNED-PAYLOAD';
const S3 = 'http://127.0.0.1:9000';

t.test(
  'the guide',
  { skip: (await lacksEngine()) || (await lacking('podman-compose', 'curl', 'iptables')) },
  async (t) => {
    const engine = await Engine.create(t);
    await engine.buildFromCheckout();
    await engine.isolate();
    const sh = async (script: string): Promise<string> =>
      (await engine.shell(`exec 2>&1\n${script}`, [], { cwd: packageRoot })).stdout;
    const commands = async (heading: string): Promise<string> =>
      adapted((await codeBlocks('docs/start/container.md', heading, 'sh')).join(''), {
        '/mnt/': `${engine.at('mnt')}/`,
      });
    const start = async (script: string): Promise<void> => {
      await sh(script);
      await until('the server answers', async () => (await sh(`${SIGNED} ${S3}/`)).includes('<Buckets'), 180_000);
    };
    const read = (): Promise<string> => sh(`${SIGNED} ${S3}/photos/a`);

    await start(await commands('Starting a server'));
    await sh(`${SIGNED} -X PUT --data-binary kept ${S3}/photos/a`);
    t.match(
      await sh('curl -sS --noproxy "*" http://127.0.0.1:9001/'),
      /<title>.*Ostraka/,
      'the console answers on its published port',
    );
    t.match(await sh(await commands('Administering it')), /good[^]*alice[^]*Created pool "main"/);

    await sh(await commands('Upgrading'));
    await start(await commands('Starting a server'));
    t.equal(await read(), 'kept', 'the next container has the object');
    await sh(await commands('Upgrading'));

    t.match(await sh(await commands('Repairs')), 'Pool "main" has no faults');

    const compose = await commands('Compose');
    await start(compose);
    t.equal(await read(), 'kept', 'compose.yaml serves the same pool');
    t.match(await sh(`${SIGNED} ${S3}/`), '<Name>uploads</Name>', 'with the bucket of ostraka.yaml');
    await sh(compose.replace('up -d', 'down'));

    const trial = compose.replace(/^export OSTRAKA_DISK.*\n/m, '');
    await start(trial);
    await t.rejects(read(), /404/, 'named volumes hold another pool');
    await sh(`${SIGNED} -X PUT ${S3}/photos && ${SIGNED} -X PUT --data-binary trial ${S3}/photos/a`);
    await sh(trial.replace('up -d', 'down'));
    await start(trial);
    t.equal(await read(), 'trial', 'which outlasts "down"');
  },
);
