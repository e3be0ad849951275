/** Tests how the options of `ostraka s3 enable` are parsed. */
import t from 'tap';
import {
  formatListen,
  isExposed,
  parseDomain,
  parseListen,
  parseRegion,
} from '../../../src/pool/config/s3-settings.js';

t.test('--listen', async (t) => {
  const forms = {
    '127.0.0.1:9000': '127.0.0.1:9000',
    '9001': '127.0.0.1:9001',
    ':80': '0.0.0.0:80',
    '[::]:0': '[::]:0',
    'NAS.example:65535': 'nas.example:65535',
  };
  for (const [text, meaning] of Object.entries(forms)) t.equal(formatListen(parseListen(text)), meaning, text);
  for (const text of [
    '',
    'nas',
    '127.0.0.1',
    '127.0.0.1:',
    'nas:65536',
    'nas:-1',
    '::1:9000',
    '127.0.0.256:1',
    'http://nas:1',
    'a b:1',
  ]) {
    t.throws(() => parseListen(text), { code: 'EINVAL' }, text);
  }
});

t.test('--domain and --region', async (t) => {
  t.equal(parseDomain('S3.Example.com.'), 's3.example.com');
  for (const text of ['', 's3.example.com:9000', 'https://s3.example.com', '10.0.0.1']) {
    t.throws(() => parseDomain(text), { code: 'EINVAL' });
  }
  t.equal(parseRegion('eu-west-1'), 'eu-west-1');
  for (const text of ['', 'a/b', 'a b']) t.throws(() => parseRegion(text), { code: 'EINVAL' });
});

t.test('only plain HTTP beyond the loopback address is exposed', async (t) => {
  const settings = { port: 1, region: 'r', signatureV2: false };
  for (const host of ['127.0.0.1', '127.1.2.3', '::1', 'localhost']) t.notOk(isExposed({ ...settings, host }), host);
  for (const host of ['0.0.0.0', '::', '127.example', 'nas']) t.ok(isExposed({ ...settings, host }), host);
  t.notOk(isExposed({ ...settings, host: '0.0.0.0', tls: { cert: '/c', key: '/k' } }));
});
