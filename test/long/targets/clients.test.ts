/** Uses notifications and replication with mc, the AWS CLI and ordinary programs in the mount. */
import { link, mkdir, rename, rm, writeFile } from 'node:fs/promises';
import * as s3 from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { keysIn } from '../../copies/migration/support.js';
import { lacking, shell } from '../../support/place.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { lacksS3Program, s3Program } from '../../support/s3-programs.js';
import { isClean, writeMany } from '../backups/rig.js';
import { contents, drain, Hook, LIMIT_MS, listing, mcEnvironment, targetsOf, watch } from './rig.js';
import { freePort } from '../../support/ports.js';

const options = {
  skip: (await lacking('git', 'rsync', 'setfattr')) || lacksS3Program('mc') || lacksS3Program('aws'),
  timeout: 900_000,
};

const WORKLOAD = `set -e; cd "$1"; mkdir -p "$2"; for n in 1 2 3 4 5; do echo $n > "$2/file $n"; done
rsync -a "$2/" synced/; echo more >> "$2/file 1"; rm "$2/file 2"; rsync -a --delete "$2/" synced/
sed -i s/3/three/ "synced/file 3"; mv "synced/file 4" "synced/file 4~"; echo edited > "synced/file 4"; : > "synced/file 5"
cd synced; git init -q; git add .; git -c user.name=a -c user.email=a@example.com commit -qm first; git gc -q`;

await t.test('clients and programs', options, async (t) => {
  const s3Arguments = ['--listen', `127.0.0.1:${await freePort()}`];
  const [near, far, hook] = await Promise.all([
    S3Pool.create(t, { disks: 3, s3Arguments }),
    S3Pool.create(t, { disks: 1 }),
    Hook.start(t),
  ]);
  const { pool, client } = near;
  const home = pool.scratch('home');
  await mkdir(home, { recursive: true });
  const env = mcEnvironment(home, near.endpoint, near.credentials);
  const mc = (command: string) =>
    run(s3Program('mc'), ['--quiet', ...command.split(' ')], { env, mayFail: true, limitMs: LIMIT_MS });
  const awsEnv = {
    ...keysIn(pool, near.credentials),
    HOME: home,
    AWS_DEFAULT_REGION: 'us-east-1',
    AWS_EC2_METADATA_DISABLED: 'true',
  };
  const aws = (...args: string[]) =>
    run(s3Program('aws'), ['--endpoint-url', near.endpoint, 's3api', ...args], {
      env: awsEnv,
      mayFail: true,
      limitMs: LIMIT_MS,
    });
  const mirrors = async (t: Test, bucket: string): Promise<void> => {
    const listed = await listing(client, bucket);
    await until(
      'the events arrive',
      async () => Object.keys(hook.mirror(bucket)).length === Object.keys(listed).length,
    ).catch(String);
    await drain(pool);
    t.same(hook.mirror(bucket), listed, `the events describe ${bucket}`);
  };
  await mc('mb pool/box');
  await mc('mb --with-versioning pool/site');

  await t.test('mc watch needs no target, and holds up neither a restart nor a stop', async (t) => {
    const interruptions: (() => Promise<unknown>)[] = [
      () => pool.ostraka(['restart', pool.name]),
      () => pool.unmount().then(() => near.start()),
    ];
    for (const interrupt of interruptions) {
      // If mc finds the port closed, it gives up, so each round starts it again.
      for (const hears of [watch(t, env, 'pool/box'), watch(t, env, 'pool')]) {
        await hears('box/é + 100%', () => writeFile(pool.at('box/é + 100%'), 'x'));
      }
      await t.resolves(interrupt());
    }
    await mc('rm --recursive --force pool/box');
  });

  await t.test('mc event and the AWS CLI set rules, which name only targets', async (t) => {
    await pool.ostraka(['target', 'add', pool.name, 'hook', '--webhook', hook.url, '--batch', '50']);
    t.match(await pool.ostraka(['target', 'test', pool.name, 'hook']), { stdout: /has answered/ });
    const arn = 'arn:minio:sqs::hook:webhook';
    t.match(await mc(`event add pool/box ${arn} --suffix .jpg`), { code: 0 });
    t.match(await mc('event ls pool/box'), { stdout: /sqs::hook:webhook.*s3:ObjectCreated:\*.*suffix=".jpg"/ });
    t.match(await mc(`event rm pool/box ${arn} --suffix .jpg`), { code: 0 });
    t.match(await mc('event ls pool/box'), { stdout: /^$/ });
    const QueueConfigurations = [
      { Id: 'all', QueueArn: 'arn:ostraka:sqs::hook', Events: ['s3:ObjectCreated:*', 's3:ObjectRemoved:*'] },
    ];
    const put = (rules: object) =>
      aws(
        'put-bucket-notification-configuration',
        '--bucket',
        'box',
        '--notification-configuration',
        JSON.stringify(rules),
      );
    t.match(
      await put({ QueueConfigurations: [{ ...QueueConfigurations[0], QueueArn: `arn:ostraka:sqs::${hook.url}` }] }),
      {
        stderr: /no target/,
      },
    );
    t.match(await put({ QueueConfigurations }), { code: 0 });
    t.same(JSON.parse((await aws('get-bucket-notification-configuration', '--bucket', 'box')).stdout), {
      QueueConfigurations,
    });
    t.match(await mc('event ls pool/box'), { stdout: /arn:ostraka:sqs::hook/ });
    await pool.ostraka(['notification', 'add', pool.name, 'site', 'hook']);
  });

  await t.test('two pools replicate to each other', async (t) => {
    await far.pool.ostraka(['bucket', 'create', far.pool.name, 'site', '--owner', 'admin']);
    await far.pool.ostraka(['bucket', 'set', far.pool.name, 'site', '--versioning']);
    for (const [{ pool: from }, to] of [[near, far] as const, [far, near] as const]) {
      await from.ostraka(['target', 'add', from.name, 'far', '--s3', `s3://site?endpoint=${to.endpoint}`], {
        env: keysIn(from, to.credentials),
      });
    }
    await far.pool.ostraka(['replication', 'add', far.pool.name, 'site', 'far']);
    const rule = {
      ID: 'r',
      Priority: 1,
      Filter: { Prefix: '' },
      Status: 'Enabled',
      DeleteMarkerReplication: { Status: 'Enabled' },
    };
    const configuration = {
      Role: 'arn:aws:iam::0:role/r',
      Rules: [{ ...rule, Destination: { Bucket: 'arn:aws:s3:::site' } }],
    };
    t.match(
      await aws(
        'put-bucket-replication',
        '--bucket',
        'site',
        '--replication-configuration',
        JSON.stringify(configuration),
      ),
      {
        code: 0,
      },
    );
    t.match(JSON.parse((await aws('get-bucket-replication', '--bucket', 'site')).stdout), {
      ReplicationConfiguration: configuration,
    });
    t.match(await mc('replicate export pool/site'), { code: 0, stdout: /"ID": ?"r"/ });
    const imported = await run(
      'sh',
      ['-c', '"$0" replicate export pool/site | "$0" replicate import pool/site', s3Program('mc')],
      {
        env,
        mayFail: true,
      },
    );
    t.match(imported, { code: 0, stderr: /^$/ });
    await shell('cd "$1"; echo far > .tmp; setfattr -n user.s3.meta.name -v "$2" .tmp; mv .tmp far', [
      far.pool.at('site'),
      '9\u202fAM',
    ]);
    await shell(WORKLOAD, [pool.at('site'), pool.scratch('one')]);
    await mirrors(t, 'site');
    for (const each of [far.pool, pool]) await drain(each);
    t.same(await contents(far.client, 'site'), await contents(client, 'site'));
    t.match(await client.send(new s3.HeadObjectCommand({ Bucket: 'site', Key: 'far' })), {
      ReplicationStatus: 'REPLICA',
    });
    t.match(await targetsOf(far.pool), [{ failed: 0, failure: null }]);
  });

  await t.test('the events follow programs, large moves, a rollback, a restore and a migration', async (t) => {
    await shell(WORKLOAD, [pool.at('box'), pool.scratch('two')]);
    await writeMany(pool.at('box/many/below'), 1500, 'text');
    await pool.ostraka(['snapshot', 'create', pool.name, 'before']);
    await link(pool.at('box/synced/file 1'), pool.at('box/linked'));
    await writeFile(pool.at('box/linked'), 'through the other name');
    await rename(pool.at('box/many'), pool.at('box/synced/moved'));
    await rename(pool.at('box/synced'), pool.at('box/renamed'));
    await writeFile(Buffer.concat([Buffer.from(pool.at('box/no text ')), Buffer.from([0xff])]), 'x');
    await mirrors(t, 'box');
    await pool.ostraka(['snapshot', 'rollback', pool.name, 'before', '--yes']);
    await mirrors(t, 'box');
    await rm(pool.at('box/synced'), { recursive: true });
    await pool.ostraka(['snapshot', 'restore', pool.name, 'before', 'box/synced']);
    await mirrors(t, 'box');
    for (const { pool: each } of [near, far]) {
      await each.ostraka(['bucket', 'create', each.name, 'old', '--owner', 'admin']);
    }
    for (const Key of ['a', 'b/c']) await far.client.send(new s3.PutObjectCommand({ Bucket: 'old', Key, Body: Key }));
    await pool.ostraka(['notification', 'add', pool.name, 'old', 'hook']);
    await pool.ostraka(['migrate', pool.name, '--from', far.endpoint, '--bucket', 'old', '--watch'], {
      env: keysIn(pool, far.credentials),
    });
    await drain(pool);
    t.same(hook.mirror('old'), { a: 1, 'b/c': 3 });
  });

  await t.test('a backlog outlasts its bucket and a read-only mount', async (t) => {
    hook.isDown = true;
    t.match(await mc('rb --force pool/old'), { code: 0 });
    await pool.unmount();
    hook.isDown = false;
    await pool.mount('-o', 'ro');
    t.match(await targetsOf(pool), [{ backlog: 0 }, { backlog: 2 }]);
    t.match(await pool.ostraka(['target', 'clear', pool.name, 'hook'], { mayFail: true }), { stderr: /read-only/ });
    await pool.remount();
    await drain(pool);
    t.same(hook.mirror('old'), {});
    await isClean(t, pool);
  });
});
