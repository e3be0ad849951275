/** Tests how a request's target is decoded, and how failures become S3 errors. */
import t from 'tap';
import { OperatingError } from '../../../../src/base/errors.js';
import { percentEncode } from '../../../../src/base/values/percent-encoding.js';
import { asS3Error } from '../../../../src/frontend/s3/protocol/errors.js';
import { parseRequestUri } from '../../../../src/frontend/s3/protocol/request-uri.js';
import { ObjectError } from '../../../../src/engine/namespace/api/object-store.js';

t.test('buckets and keys', async (t) => {
  const cases = [
    ['/', 'h', '', ''],
    ['/b/', 'h', 'b', ''],
    ['/b//a/../%2e/+%20%C3%A9%252F/', 'h', 'b', '/a/.././+ é%2F/'],
    ['/b/%EF%BB%BFa', 'h', 'b', '\ufeffa'],
    ['http://h:1/b/k?x', 'h:1', 'b', 'k'],
    ['/b/k', 's3.test:9000', 'b', 'k'],
    ['/b/k', 'A.b.S3.test:9000', 'a.b', 'b/k'],
    ['/b/k', 'as3.test', 'b', 'k'],
    ['//k', 'c.localhost', 'c', '/k'],
    ['/b/k', '[::1]:9000', 'b', 'k'],
  ] as const;
  for (const [url, host, bucket, key] of cases) {
    t.hasStrict(parseRequestUri(url, host, 's3.test'), { bucket, key }, `${host} ${url}`);
  }
  t.strictSame(Object.fromEntries(parseRequestUri('/b?a&c=1+2%2B=&&d=', 'h', undefined).query), {
    a: '',
    c: '1 2+=',
    d: '',
  });
  t.equal(percentEncode("a-_.~/ *'é"), 'a-_.~%2F%20%2A%27%C3%A9');
});

t.test('invalid targets', async (t) => {
  for (const url of ['/b/%', '/b/%4g', '/b/%ff', '/b/%C0%AF', '/b/%ED%A0%80', '/b?x=%ff', '*', '//k']) {
    t.throws(() => parseRequestUri(url, 'h', undefined), { name: 'OperatingError', s3Code: 'InvalidURI' }, url);
  }
  t.throws(() => parseRequestUri('/b?X-Amz-Expires=1&X-Amz-Expires=2', 'h', undefined), {
    name: 'OperatingError',
    s3Code: 'InvalidArgument',
  });
});

t.test("the store's errors", async (t) => {
  const statuses = { EDQUOT: 403, ENOSPC: 507, EROFS: 503, EAGAIN: 503, EIO: 500 } as const;
  for (const [code, status] of Object.entries(statuses)) {
    const error = asS3Error(new OperatingError(code as keyof typeof statuses, '/mnt/disk1 failed'));
    t.strictSame([error.status, error.message.includes('/mnt')], [status, false], code);
  }
  t.equal(asS3Error(new ObjectError('KeyTooLong', 'too long')).s3Code, 'KeyTooLongError');
  t.throws(() => asS3Error(new TypeError('a bug')), TypeError);
});
