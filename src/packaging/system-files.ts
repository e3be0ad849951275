/**
 * Generates the files that connect the program to the system: its command, the helpers for mount(8), and the systemd
 * units.
 */
import { DEBIAN_COMMAND, DEBIAN_FOLDER } from '../base/packaged-layout.js';
import { HELPERS, PACKAGE_MARK } from '../cli/commands/mounting/install-helper.js';
import { buildUnits, type Unit } from '../cli/commands/mounting/service-units.js';
import { resolveUserFolders } from '../pool/config/folders.js';
import { unitNames } from '../pool/config/units.js';
import type { PackageTree } from './tree.js';

const COMMAND = `#!/bin/sh
root=$(command -p readlink -e ${DEBIAN_FOLDER}/current) || {
  echo 'ostraka: the package is not configured. Run "dpkg --configure ostraka".' >&2
  exit 1
}
exec "$root/ostraka" "$@"
`;

/** Returns the units that `ostraka systemd install` would write, as templates for a pool of root at /srv/NAME. */
export function templateUnits(): Unit[] {
  const pool = 'INSTANCE';
  const { config, state } = resolveUserFolders({}, 0);
  const units = buildUnits({
    pool,
    mountpoint: `/srv/${pool}`,
    mountOptions: '',
    diskMounts: [],
    folders: [config, state],
    command: [DEBIAN_COMMAND],
    environment: {},
    user: false,
    key: {},
  });
  const head =
    '# "ostraka systemd install" writes a unit for one pool, which takes precedence over this template.\n[Unit]\n';
  const { service, scrub } = unitNames(pool);
  return units.map(({ name, text }) => {
    let body = text.slice(text.indexOf('[Unit]\n') + '[Unit]\n'.length);
    if (name === service) body = `After=local-fs.target\n${body}`;
    // A scrub of an unmounted pool locks its disks, which could make a mount from /etc/fstab fail at boot.
    if (name === scrub) {
      body = body.replace(
        'ExecStart=',
        `ExecCondition=findmnt --types fuse.ostraka,fuseblk.ostraka --source ${pool}\n$&`,
      );
    }
    return {
      name: name.replace(pool, ''),
      text: `${head}Documentation=man:ostraka-systemd(1)\n${body.replaceAll(pool, '%i')}`,
    };
  });
}

export async function addSystemFiles(tree: PackageTree): Promise<void> {
  await tree.write(DEBIAN_COMMAND, COMMAND, 0o755);
  for (const [name, verb] of Object.entries(HELPERS)) {
    await tree.write(`/usr/sbin/${name}`, `#!/bin/sh\n${PACKAGE_MARK}\nexec ${DEBIAN_COMMAND} ${verb} "$@"\n`, 0o755);
  }
  for (const { name, text } of templateUnits()) await tree.write(`/lib/systemd/system/${name}`, text);
}
