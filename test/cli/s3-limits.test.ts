/** Tests how `ostraka s3 enable` parses limits and proxies, and how `ostraka status` shows them. */
import t from 'tap';
import * as v from 'valibot';
import { s3Fields } from '../../src/cli/commands/monitoring/status.js';
import { parseLimits, parseProxy } from '../../src/cli/commands/s3/server-options.js';
import { s3SettingsSchema } from '../../src/pool/config/s3-settings.js';
import { s3Report } from '../../src/admin/monitoring/api/server-report.js';
import { noRefusals } from '../../src/frontend/s3/api/load.js';

t.test('arguments', async (t) => {
  t.strictSame(parseLimits(['key-rate=1', 'key_rate=2k', 'Connections = 1,000']), {
    key_rate: 2000,
    connections: 1000,
  });
  for (const text of [
    '',
    'rate',
    'speed=1',
    'rate=0',
    'rate=-1',
    'rate=1.5',
    'rate=none',
    'connections=1M',
    '__proto__=1',
  ]) {
    t.throws(() => parseLimits([text]), { code: 'EINVAL' }, text);
  }
  for (const text of ['127.0.0.1', '10.0.0.0/8', 'fd00::/8']) t.equal(parseProxy(text), text);
  for (const text of ['', 'proxy.example', '10.0.0.0/33', '10.0.0.0/']) {
    t.throws(() => parseProxy(text), { code: 'EINVAL' }, text);
  }
});

t.test('stored settings, and their status', async (t) => {
  const plain = { host: '127.0.0.1', port: 1, region: 'r', signatureV2: false };
  const fields = (stored: unknown, more = {}): unknown => {
    const report = s3Report(v.parse(s3SettingsSchema, stored));
    return report && Object.entries(s3Fields({ ...report, ...more })).filter(([label, text]) => label !== 's3' && text);
  };
  t.strictSame(fields(plain), []);
  const load = { connections: 2, requests: 1, refusals: { ...noRefusals(), key_rate: 7 } };
  t.strictSame(fields({ ...plain, limits: { failures: 8 }, trustedProxies: ['::1'] }, { load }), [
    ['s3 limits', 'failures 8, address-failures 2'],
    ['s3 proxies', '::1'],
    ['s3 load', '2 connections, 1 request in flight'],
    ['s3 refused', 'key-rate 7'],
  ]);
  for (const wrong of [{ limits: { rate: 0 } }, { trustedProxies: ['proxy'] }]) {
    t.notOk(v.is(s3SettingsSchema, { ...plain, ...wrong }));
  }
});
