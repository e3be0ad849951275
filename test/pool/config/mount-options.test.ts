/** Tests the parsing of `-o` mount options. */
import t from 'tap';
import { parseMountOptions, mountOptionWarnings } from '../../../src/pool/config/mount-options.js';

t.test('mount options', async (t) => {
  t.same(parseMountOptions([]), {
    readOnly: false,
    salvage: false,
    idMap: false,
    nonEmpty: false,
    noExec: false,
    noAtime: true,
    setId: false,
    devices: false,
    allowOther: undefined,
    binding: 'channel',
  });
  t.match(parseMountOptions(['ro,allow_other', 'nonempty']), { readOnly: true, allowOther: true, nonEmpty: true });
  t.match(parseMountOptions(['noexec,atime']), { noExec: true, noAtime: false });
  t.match(parseMountOptions(['salvage,rw']), { readOnly: true, salvage: true });
  t.equal(parseMountOptions(['noallow_other']).allowOther, false);
  t.equal(parseMountOptions(['ro,rw']).readOnly, false, 'the last one counts');
  t.same(
    parseMountOptions([
      'defaults,noauto,nofail,x-systemd.automount,_netdev,async,relatime,acl,user_xattr,errors=remount-ro,X-mount.mkdir,comment="a,b", nouser',
    ]),
    parseMountOptions([]),
    "fstab's own",
  );
  t.equal(
    parseMountOptions(['binding=channel,ro', 'binding=fuse-native']).binding,
    'fuse-native',
    'the last one counts',
  );
  t.throws(() => parseMountOptions(['binding=fuse']), { code: 'EINVAL', message: /"fuse" is not a binding/ });
  t.throws(() => parseMountOptions(['ro,sync']), { code: 'EINVAL', message: /"sync"/ });
  t.throws(() => parseMountOptions(['uid=1000']), { code: 'EINVAL', hint: /chown/ });
  t.match(parseMountOptions(['suid,dev,nodev']), { setId: true, devices: false });
  t.match(
    parseMountOptions(['suid,user,dev']),
    { noExec: true, setId: false, devices: true },
    'user implies what it does in mount(8)',
  );
  t.match(parseMountOptions(['dev,owner']), { noExec: false, devices: false });
});

t.test('options without effect are named', async (t) => {
  const named = (list: string, root: boolean, byMount8: boolean): string =>
    mountOptionWarnings([list], { root, byMount8 })
      .map((warning) => warning.split('"')[1])
      .join();
  t.equal(named('defaults,ro,noatime,nofail,acl,user_xattr,suid,dev,x-systemd.automount', true, false), '');
  const idle = 'relatime,strictatime,atime,lazytime,errors=panic,noacl,commit=60,discard,X-mount.mkdir';
  t.equal(named(idle, true, false), idle);
  t.equal(named('X-mount.mkdir', true, true), '');
  t.equal(named('suid,dev', false, false), 'suid,dev');
  t.equal(named('acl,binding=fuse-native', true, false), 'acl');
});
