/** Finds out whether a backup is on another machine. */
import { lookup } from 'node:dns/promises';
import { hostname } from 'node:os';
import { resultWithin } from '../../base/async/clock.js';
import { ownAddresses } from '../../base/net/own-addresses.js';
import { withoutBrackets } from '../../base/net/proxies.js';
import type { Backup } from '../../copies/backup/common/definitions.js';
import { isSshAddress, parseSshAddress } from '../../copies/backup/ssh/address.js';
import { isDirectoryAddress } from '../../data/disk/object/directory-address.js';
import { parseStoreAddress } from '../../data/disk/s3/address.js';
import { findMountOfPath, mountTable } from '../../frontend/fuse/mount-table.js';
import { pathResolver } from '../../frontend/fuse/physical-path.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

const LOOKUP_MS = 3000;
const LOOPBACK = /^(127(\.\d+){3}|0\.0\.0\.0|::1?|(.*\.)?localhost)$/;

type Resolve = (host: string) => Promise<readonly { readonly address: string }[]>;

/** A name that this machine cannot resolve is one that only a proxy or ssh knows. */
async function isOtherHost(host: string, resolve: Resolve): Promise<boolean> {
  const own = [hostname().toLowerCase(), ...(await ownAddresses())];
  const isOwn = (each: string): boolean => LOOPBACK.test(each) || own.includes(each);
  const name = withoutBrackets(host).toLowerCase();
  if (isOwn(name)) return false;
  const found = await resultWithin(LOOKUP_MS, resolve(name).catch(ignoreAsUnknown));
  return !found?.some(({ address }) => isOwn(address));
}

/** Returns the address of the server, if a directory is on NFS or SMB. */
async function serverOf(directory: string): Promise<string | undefined> {
  const physical = await pathResolver();
  const { path } = await physical(directory);
  const { type = '', options = '' } = findMountOfPath(await mountTable(), path) ?? {};
  return /^(nfs4?|cifs|smb3)$/.test(type) ? /(?:^|,)addr=([^,]+)/.exec(options)?.[1] : undefined;
}

export async function isOnOtherMachine(
  { target: { address }, isThisMachine }: Pick<Backup, 'target' | 'isThisMachine'>,
  resolve: Resolve = (host) => lookup(host, { all: true }),
): Promise<boolean> {
  if (isSshAddress(address)) {
    return isThisMachine === undefined ? isOtherHost(parseSshAddress(address).host, resolve) : !isThisMachine;
  }
  if (isDirectoryAddress(address)) {
    const server = await serverOf(address);
    return server !== undefined && isOtherHost(server, resolve);
  }
  const { endpoint } = parseStoreAddress(address);
  return endpoint === undefined || isOtherHost(new URL(endpoint).hostname, resolve);
}
