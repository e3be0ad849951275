/** Installs the archive on Debian 12 and 13 without any further package, and upgrades it under systemd. */
import t from 'tap';
import { packageVersion } from '../../../src/base/package-root.js';
import { codeBlocks } from '../../support/code-blocks.js';
import { cannotBoot, Container, debianTree } from '../../support/container.js';
import { cannotResend, lacking } from '../../support/place.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { buildArchive, LIMIT_MS, PRIVATE, scratchFolder } from './builds.js';

/** The arguments are the Debian tree, the archive and the guide's commands. curl runs outside the tree. */
const ON_BARE_SYSTEM = `
cp -a "$1" root
cp "$2" root/
mount --bind root root
mount -t proc proc root/proc
mount --rbind /sys root/sys
mount -t tmpfs tmpfs root/dev/shm
mknod root/dev/fuse c 10 229
ip link set lo up
inside() { env -i HOME=/root PATH=/usr/local/bin:/usr/sbin:/usr/bin chroot root bash -ec "$1"; }
s3() {
  curl -sSf --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 -u admin:dummy-password \\
    -H x-amz-content-sha256:UNSIGNED-PAYLOAD "$@"
}

inside 'for name in node cc make python3; do command -v $name || true; done; find /usr -name "libisal*"'
inside "$3"
inside 'ostraka --version'

inside 'mkdir -p /disks/{a,b,c} /data/{a,b,c} /srv/{secret,main}
  head -c 32 /dev/urandom >/key
  ostraka init secret --disk /disks/? --encrypt --key-file /key --remember-key-file
  ostraka mount secret /srv/secret
  ostraka settings secret compression=zstd
  cp /usr/bin/perl /srv/secret
  ostraka unmount secret
  rm -r /disks/a
  ostraka mount secret /srv/secret
  cmp /usr/bin/perl /srv/secret/perl' >&2
daemon=$(pgrep -of '^ostraka mount secret')
grep -o '/.*\\.so[.0-9]*$' /proc/$daemon/maps | grep -v /opt/ostraka/ | grep -Ev '/(ld-linux|lib(c|dl|m|pthread)\\.)' || true
grep -z ^LD_ /proc/$daemon/environ || true
inside 'ostraka unmount secret' >&2

inside 'OSTRAKA_ROOT_USER=admin OSTRAKA_ROOT_PASSWORD=dummy-password ostraka server /data/? --bucket files --mount /srv/main' >&2 &
for _ in $(seq 600); do
  if s3 -o /dev/null http://127.0.0.1:9000/files 2>/dev/null; then break; fi
  kill -0 $!
  sleep 1
done
s3 -T /bin/bash http://127.0.0.1:9000/files/object
s3 http://127.0.0.1:9000/files/object | cmp - /bin/bash
cmp "$(find root/srv/main -name object)" /bin/bash
curl -sS --noproxy '*' --retry 10 --retry-connrefused http://127.0.0.1:9001/ | grep -ci '<!doctype html' >&2`;

const HOME = '/opt/my programs';

const skip = (await lacking('curl', 'patchelf')) || ((await cannotBoot()) ?? false);

/** Returns the guide's commands that upgrade the installation in a folder to the archive in $1. */
async function upgradeIn(folder: string): Promise<string> {
  const [guide = ''] = await codeBlocks('docs/start/upgrading.md', 'One machine', 'sh');
  return guide.replace(/^archive=.*/, 'archive=$$1').replaceAll('/opt', folder);
}

t.test('the archive', { skip }, async (t) => {
  const out = await scratchFolder(t);
  const archive = await buildArchive(out);

  for (const release of ['bookworm', 'trixie'] as const) {
    await t.test(`it mounts a pool and serves S3 on a bare ${release}`, async (t) => {
      const [, install = ''] = await codeBlocks('docs/start/install.md', 'The archive', 'sh');
      const args = [await debianTree({ release, bare: true }), archive.path, install];
      const options = { cwd: await scratchFolder(t), limitMs: LIMIT_MS };
      const { stdout } = await run('unshare', [...PRIVATE, 'bash', '-euc', ON_BARE_SYSTEM, 'bash', ...args], options);
      t.equal(stdout, `${await packageVersion()}\n`, 'only glibc comes from the system, and no variable is needed');
    });
  }

  await t.test('a full disk keeps the previous version in use, and an incomplete one fails', async (t) => {
    const script = `mkdir small
      mount -t tmpfs -o size=1M tmpfs small
      mkdir small/ostraka
      ln -s copies/previous small/ostraka/current
      ${await upgradeIn('small')}
      rm -r small/ostraka/new
      readlink small/ostraka/current
      tar -xf "$1" -C small
      small/ostraka/bin/ostraka --version 2>&1
      echo "exit $?"`;
    const options = { cwd: await scratchFolder(t), limitMs: LIMIT_MS };
    const { stdout } = await run('unshare', [...PRIVATE, 'bash', '-c', script, 'bash', archive.path], options);
    t.match(stdout, /^copies\/previous\n.* is incomplete.*\nexit 1\n$/);
  });

  await t.test('an interrupted unpacking of the same archive leaves its copy whole', async (t) => {
    const script = `upgrade() { ${await upgradeIn('opt')}
      }
      mkdir opt
      tar -xf "$1" -C opt
      head -c 20000000 "$1" >cut.tar.gz
      upgrade cut.tar.gz || tar -df "$1" -C opt && upgrade "$1" && opt/ostraka/bin/ostraka --version`;
    const options = { cwd: await scratchFolder(t), limitMs: LIMIT_MS };
    const { stdout } = await run('bash', ['-c', script, 'bash', archive.path], options);
    t.match(stdout, /^\d+\.\d+/);
  });

  await t.test('units and keepers follow an upgrade, below a path with a space', async (t) => {
    const container = await Container.create(t);
    await container.boot([{ from: out, to: '/packages' }], { withProject: false });
    const sh = async (script: string): Promise<string> => {
      const { stdout } = await container.run(['bash', '-ec', `exec 2>&1; ${script}`], { limitMs: LIMIT_MS });
      return stdout.trim();
    };
    const daemonOf = async (pool: string): Promise<number> =>
      (JSON.parse(await sh(`ostraka status ${pool} --json`)) as { daemon_pid: number }).daemon_pid;
    const nodeOf = async (pool: string): Promise<string> => sh(`readlink /proc/${await daemonOf(pool)}/exe`);

    await sh(`mkdir -p '${HOME}' /srv/{service,byhand} /disks/{service,byhand}/{a,b,c}
      tar -xf /packages/*.tar.gz -C '${HOME}'
      ln -s '${HOME}' /link
      ln -s /link/ostraka/bin/ostraka /usr/local/bin/
      for pool in service byhand; do ostraka init $pool --disk /disks/$pool/?; done
      ostraka systemd install service /srv/service --enable
      ostraka install-helper
      mount -t ostraka byhand /srv/byhand`);
    t.equal(await sh('grep -l /copies/ /etc/systemd/system/ostraka*@*.* /sbin/*mount*ostraka || true'), '');

    t.notMatch(await sh('! ostraka doctor service'), /another installation/);
    const first = await sh('readlink -e /link/ostraka/current');
    const next = `${HOME}/ostraka/copies/next/node`;
    await sh(`exec 3>/srv/service/log 4>/srv/byhand/log
      tar -xf /packages/*.tar.gz -C /link --transform 's,copies/[^/]\\+,copies/next,'
      systemctl reload ostraka@service
      ostraka restart byhand
      rm -r '${first}'
      echo upgraded >&3
      echo upgraded >&4`);
    for (const pool of ['service', 'byhand']) {
      t.equal(await nodeOf(pool), next, pool);
      if (cannotResend() === false) {
        await sh(`kill -KILL ${await daemonOf(pool)}; touch /srv/${pool}/after-crash`);
        await until('the new version runs again', async () => (await nodeOf(pool).catch(String)) === next, LIMIT_MS);
      }
      t.equal(await sh(`cat /srv/${pool}/log`), 'upgraded');
    }

    await sh('umount /srv/byhand; systemctl stop ostraka@service');
    t.match(await sh('! ostraka mount byhand /srv/byhand --binding fuse-native'), /Only an installation by npm/);
    await sh('rm /link/ostraka/current/native/io/build/Release/ostraka_io.node');
    t.match(await sh('! ostraka mount byhand /srv/byhand'), /ostraka_io\.node[^]*Install the archive/);
  });
});
