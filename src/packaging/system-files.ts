/**
 * Generates the files that connect the program to the system: its launchers, the helpers for mount(8), and the systemd
 * units.
 */
import { DEBIAN_COMMAND, DEBIAN_FOLDER } from '../base/debian-layout.js';
import { LOADER_OPTIONS } from '../base/entry-points.js';
import { HELPERS, PACKAGE_MARK } from '../cli/commands/mounting/install-helper.js';
import { unitNames, unitsOf, type Unit } from '../cli/commands/mounting/service-units.js';
import { foldersOf } from '../pool/config/folders.js';
import { HEAP_OPTION, heapOption } from '../pool/config/memory.js';
import { daemonCommand } from '../pool/process/launch.js';
import { FILES } from './program-files.js';
import type { Tree } from './tree.js';

/**
 * Returns a script that runs Node with these arguments. It resolves the link once, so that all files come from one
 * version.
 */
function launcher(args: readonly string[]): string {
  return `#!/bin/sh
root=$(command -p readlink -e ${DEBIAN_FOLDER}/current) || {
  echo 'ostraka: the package is not configured. Run "dpkg --configure ostraka".' >&2
  exit 1
}
exec "$root/node" ${args.map((word) => `"${word}"`).join(' ')} "$@"
`;
}

/** Returns the units that `ostraka systemd install` would write, as templates for a pool of root at /srv/NAME. */
export function templateUnits(): Unit[] {
  const pool = 'INSTANCE';
  const { config, state } = foldersOf({}, 0);
  const units = unitsOf({
    pool,
    mountpoint: `/srv/${pool}`,
    mountOptions: '',
    diskMounts: [],
    folders: [config, state],
    command: [DEBIAN_COMMAND],
    environment: {},
    scrubCalendar: 'monthly',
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
      body = body.replace('ExecStart=', `ExecCondition=findmnt --types fuse.ostraka --source ${pool}\n$&`);
    }
    return {
      name: name.replace(pool, ''),
      text: `${head}Documentation=man:ostraka-systemd(1)\n${body.replaceAll(pool, '%i')}`,
    };
  });
}

/**
 * The heap must suit the machine that runs the daemon. The helper must not take the daemon's IPC channel, which the
 * environment names.
 */
const HEAP_AT_START = `$(unset NODE_CHANNEL_FD; "$root/node" "$root/dist/bundle/heap-option.js" || echo ${heapOption(0)})`;

export async function addSystemFiles(tree: Tree): Promise<void> {
  await tree.write(DEBIAN_COMMAND, launcher(['$root/dist/bundle/ostraka.js']), 0o755);
  const options = daemonCommand().slice(1, -1);
  const fixedOptions = options.filter((word) => !word.startsWith(HEAP_OPTION) && !LOADER_OPTIONS.includes(word));
  await tree.write(`${FILES}/daemon`, launcher([HEAP_AT_START, ...fixedOptions, '$root/dist/bundle/daemon.js']), 0o755);
  for (const [name, verb] of Object.entries(HELPERS)) {
    await tree.write(`/usr/sbin/${name}`, `#!/bin/sh\n${PACKAGE_MARK}\nexec ${DEBIAN_COMMAND} ${verb} "$@"\n`, 0o755);
  }
  for (const { name, text } of templateUnits()) await tree.write(`/lib/systemd/system/${name}`, text);
}
