/** What `backup add` accepts as a place, what it warns of, and what its recovery sheet says. */
import { join, resolve } from 'node:path';
import t from 'tap';
import { judgeDirectory } from '../../../src/admin/backups/directory-place.js';
import { backupOperations } from '../../../src/admin/backups/operations.js';
import { neededVariables } from '../../../src/admin/backups/recovery.js';
import { buildRecoverySheet } from '../../../src/admin/backups/sheet.js';
import { serviceWarnings } from '../../../src/cli/commands/backups/warnings.js';
import { configuredMountpoints } from '../../../src/pool/config/fstab.js';
import {
  isValidDestination,
  normaliseDestination,
  destinationsOverlap,
} from '../../../src/copies/backup/destinations/open-destination.js';
import { run } from '../../support/run.js';

t.test('the address of a directory', async (t) => {
  for (const text of [
    '/mnt/a b/',
    '/mnt//x/../a b',
    'file:///mnt/a%20b',
    'FILE://localhost/mnt/a b',
    'file:/mnt/a b',
  ]) {
    t.equal(normaliseDestination(text), '/mnt/a b');
  }
  for (const text of ['.', './usb', '../usb', 'usb/nas']) {
    t.same([normaliseDestination(text), isValidDestination(text)], [resolve(text), false]);
  }
  for (const text of [
    '',
    'usb',
    'host:/dir',
    's3:/bucket/a',
    'https://host/a',
    'bucket/a?endpoint=http://h',
    'file://host/a',
    '/a\0',
  ]) {
    t.throws(() => normaliseDestination(text), { code: 'EINVAL' }, JSON.stringify(text));
  }
  t.same(
    ['/a/b', '/ab', 's3://abc?region=r'].map((other) => destinationsOverlap('/a', other)),
    [true, false, false],
  );
});

t.test('a token needs a scope of its own for any directory', async (t) => {
  for (const { name, extraScope } of backupOperations.filter(({ request }) => 'address' in request)) {
    t.same(
      ['/etc', 'File:///etc', 's3://abc?region=r'].map((address) => extraScope?.when({ address })),
      [true, true, false],
      name,
    );
  }
});

t.test('the disk of a directory', async (t) => {
  const folder = t.testdir({
    fstab: 'a / ext4\nb /my\\040usb/ ext4 noauto\nc /fat vfat\nd none swap',
    'auto.mount': '[Mount]\nWhere=/auto\n',
  });
  const mounts = Object.entries({ '/fat': 'exfat', '/': 'ext4', '/d1': 'xfs', '/auto': 'autofs' }).map(
    ([mountpoint, type]) => {
      return {
        id: '',
        mountpoint,
        type,
        device: type,
        source: '',
        parentId: '0',
        root: '/',
        peerGroup: undefined,
        isSlave: false,
        options: '',
        flags: '',
      };
    },
  );
  const around = {
    mounts,
    configured: await configuredMountpoints(join(folder, 'fstab'), [folder]),
    disks: ['/d1/pool'],
  };
  for (const path of ['/my usb', '/my usb/nas', '/auto/nas']) {
    t.throws(() => judgeDirectory(path, around, true), { code: 'ENXIO' });
  }
  t.throws(() => judgeDirectory('/d1/pool/nas', around, true), { code: 'EINVAL' });
  t.same(judgeDirectory('/fat/nas', around, true), []);
  t.match(judgeDirectory('/fat/nas', around, false), [/who can read/]);
  t.match(judgeDirectory('/d1/nas', around, true), [/pool's disk/]);
  t.match(judgeDirectory('/my usb2', around, true), [/system's own/]);
});

t.test('the environment reaches the sheet and the warnings', async (t) => {
  const address = 's3://abc/nas?endpoint=https://s3.example.com&profile=far&style=path';
  const variables = neededVariables(
    { address },
    { AWS_SHARED_CREDENTIALS_FILE: '/keys', NODE_EXTRA_CA_CERTS: '/my ca', AWS_PROFILE: 'x' },
  );
  t.equal(serviceWarnings(variables, '').length, 2);
  t.match(serviceWarnings(variables, 'Environment="NODE_EXTRA_CA_CERTS=/my ca"'), { length: 1, 0: /AWS_SHARED/ });
  const restores = async (from: string): Promise<string> => {
    const { commands } = buildRecoverySheet('p', {
      address: from,
      path: '/',
      key_fingerprint: 'f',
      accounts: true,
      pool_is_encrypted: false,
      variables,
    });
    const stubs = 'mkdir() { :; }; ostraka() { [ "$2" != restore ] || printf "%s|" "$@" "$NODE_EXTRA_CA_CERTS"; }';
    return (await run('sh', ['-ec', [stubs, ...commands].join('\n')])).stdout;
  };
  t.match(
    await restores(address),
    `p|--from|${address.replace('&profile=far', '')}|--backup-key-file|backup.key|--into|/|--accounts|/my ca|`,
  );
  t.match(await restores("/media/Ann's $disk"), "|--from|/media/Ann's $disk|");
});
