/** Runs the kernel's NFS server in a guest, with the commands of Debian's systemd units. */
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { shellWordForMessage } from '../../../src/base/printable.js';
import type { Guest } from '../../support/guest/guest.js';

/** native/setup.sh unpacks Debian's packages here. */
const PACKAGES = join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'ostraka/kernel-nfs');
/** The paths of exports begin here. NFS 4 exports the root too, which it cannot do with the guest's overlay. */
export const SERVER_ROOT = '/scratch';

/** Returns why the server cannot run, or false if it can. */
export function lacksNfsServer(): string | false {
  return !existsSync(PACKAGES) && 'there is no NFS server: run "sh native/setup.sh kernel-nfs"';
}

/** Installs the server's and the client's programs in the guest, and starts the helpers. */
export async function installNfs(guest: Guest, exportLine: string): Promise<void> {
  await guest.shell(`
    tar -c -C ${shellWordForMessage(PACKAGES)} --exclude ./usr/share . | tar -x -C / --keep-directory-symlink
    id _rpc || useradd --system --badname _rpc
    printf '[exports]\\nrootdir=${SERVER_ROOT}\\n' >/etc/nfs.conf
    rm -rf /etc/nfs.conf.d /etc/exports.d
    echo ${shellWordForMessage(exportLine.trim())} >/etc/exports
    modprobe -a nfsd nfsv3 nfsv4
    mkdir -p /run/rpcbind /var/lib/nfs/rpc_pipefs
    mount -t nfsd nfsd /proc/fs/nfsd
    mount -t rpc_pipefs sunrpc /var/lib/nfs/rpc_pipefs
    rpcbind
    nfsdcld
    rpc.mountd
  `);
}

export async function startNfsServer(guest: Guest): Promise<void> {
  await guest.shell('exportfs -r; rpc.nfsd');
}

export async function stopNfsServer(guest: Guest): Promise<void> {
  await guest.shell('rpc.nfsd 0; exportfs -au; exportfs -f');
}
