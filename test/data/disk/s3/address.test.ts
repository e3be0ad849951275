/** Tests the addresses of stores: their normal form, what is refused, and which of them overlap. */
import t from 'tap';
import { asOperatingError } from '../../../../src/base/errors.js';
import { planVoters } from '../../../../src/pool/config/code.js';
import { parseStoreDisks } from '../../../../src/pool/members/store-disks.js';
import {
  normaliseStoreAddress,
  parseStoreAddress,
  storesOverlap,
  subAddress,
} from '../../../../src/data/disk/s3/address.js';
import { describeZoneLoss } from '../../../../src/pool/members/zone-loss.js';

const at = (place: string, host = 'a'): string => `s3://${place}?endpoint=http://${host}.invalid`;

t.test('an address has one normal form', async (t) => {
  for (const [given = '', normal = ''] of [
    ['S3://bucket/a/b//?endpoint=HTTPS://Host.invalid:443/', 's3://bucket/a/b?endpoint=https://host.invalid'],
    ['s3://bucket/?size=2048GiB&region=eu-west-1', 's3://bucket?region=eu-west-1&size=2T'],
    [
      's3://bucket/p?profile=a+b&endpoint=http%3A%2F%2F[::1]:9000/s3/',
      's3://bucket/p?endpoint=http://[::1]:9000/s3&profile=a+b',
    ],
    [
      's3://bucket?style=virtual&ca=/a b/./ü%26.pem&region=r',
      's3://bucket?region=r&ca=/a%20b/%C3%BC%26.pem&style=virtual',
    ],
  ]) {
    t.same([normaliseStoreAddress(given), normaliseStoreAddress(normal)], [normal, normal]);
  }
});

t.test('a wrong address is refused with its cause, and a secret in it is not repeated', async (t) => {
  const cases: [string, RegExp][] = [
    ['s3://user:SECRET@bucket/p?region=r', /credentials/],
    ['s3://user:SECRET/x@bucket?region=r', /credentials/],
    ['s3://bucket?endpoint=http://user:SECRET@host.invalid', /credentials/],
    [`${at('bucket')}&secret_key=SECRET`, /credentials/],
    ['https://bucket/SECRET', /begin with/],
    ['s3://bucket/p', /needs an endpoint/],
    [at('Bucket'), /bucket name/],
    [at('bucket/a//b'), /prefix/],
    [at('bucket/a/../b'), /prefix/],
    ['s3://bucket?endpoint=host:9000', /invalid endpoint/],
    ['s3://bucket?endpoint=http://[', /invalid endpoint/],
    [`${at('bucket')}?region=r`, /invalid endpoint/],
    [`${at('bucket')}&regoin=r`, /unknown option "regoin"/],
    [`${at('bucket')}&region=a&region=b`, /twice/],
    [`${at('bucket')}&profile=%0A`, /no valid value/],
    [`${at('bucket')}&size=1M`, /size/],
    [`${at('bucket')}&style=dns`, /style/],
    [`${at('bucket')}&ca=/ca.pem`, /no TLS/],
    ['s3://bucket?region=r&ca=ca.pem', /absolute/],
  ];
  for (const [text, cause] of cases) {
    const error = await Promise.resolve(text).then(parseStoreAddress).then(String, asOperatingError);
    t.match(error, { code: 'EINVAL', message: cause }, text);
    t.notMatch(String(error), /SECRET/);
  }
});

t.test('prefixes overlap only by whole names, on one server', async (t) => {
  const overlaps = (other: string): boolean => storesOverlap(`${at('bucket/a')}&profile=p`, other);
  t.same([at('bucket/a'), at('bucket'), at('bucket/a/b')].map(overlaps), [true, true, true]);
  t.same([at('bucket/ab'), at('bucket2/a'), at('bucket/a', 'b')].map(overlaps), [false, false, false]);
  t.equal(subAddress(`${at('bucket')}&size=1T`, 'partition-1', 4), `${at('bucket/partition-1')}&size=256G`);
});

t.test('zones are given in order or by address', async (t) => {
  const disks = [at('bucket/a'), at('bucket/b')];
  const zonesOf = (...zones: string[]): unknown[] => parseStoreDisks(disks, zones).map(({ zone }) => zone);
  t.same(zonesOf('x', 'y'), ['x', 'y']);
  t.same(zonesOf(`${at('bucket/b/')}=y`), [undefined, 'y']);
  t.throws(() => zonesOf('x'), /1 zone is given for 2 disks/);
  t.throws(() => zonesOf(`${at('bucket/c')}=x`), /not a disk/);
  t.throws(() => parseStoreDisks([at('bucket/a'), at('bucket')], []), /overlaps/);
  t.throws(() => parseStoreDisks(['/mnt/a'], []), /must be S3 stores/);
});

t.test('the zones that may be lost are counted for the worst placement', async (t) => {
  const zoneLoss = (code: { k: number; m: number }, zones: (string | undefined)[], hosts = 'abcdefg') =>
    describeZoneLoss(
      code,
      zones.map((zone, at) => ({
        zone,
        directory: `s3://pool/${at}?endpoint=http://${hosts[at]}`,
        fileSystem: undefined,
      })),
    );
  t.match(await zoneLoss({ k: 2, m: 1 }, [...'abc'], 'aab'), /^No zone may be lost: too many disks fail together/);
  t.match(await zoneLoss({ k: 2, m: 1 }, [...'abc']), /^Any 1 of the 3 zones/);
  t.match(await zoneLoss({ k: 4, m: 2 }, [...'aabbcc']), /^Any 1 of the 3 zones/);
  t.match(await zoneLoss({ k: 4, m: 2 }, [...'abcdef']), /^Any 2 of the 6 zones/);
  t.match(await zoneLoss({ k: 4, m: 2 }, [...'aaabcde']), /^Any 1 of the 5 zones/);
  t.match(await zoneLoss({ k: 1, m: 0 }, [undefined]), /^No zone may be lost/);
});

t.test('stores get no vote, and witnesses may take their places', async (t) => {
  const plan = (witnesses: number, stores: number[]): unknown =>
    planVoters({ k: 2, m: 1 }, [...'abc'], witnesses, stores);
  t.same(plan(0, [0, 1, 2]), { data: [], ownWitness: true, tolerated: 0 });
  t.same(plan(3, [0, 1, 2]), { data: [], ownWitness: false, tolerated: 1 });
  t.same(plan(0, [1]), { data: [0, 2], ownWitness: true, tolerated: 1 });
  t.throws(() => plan(3, [0, 1]), /too many/);
});
