/** Tests that `ostraka server` takes every option of S3 and the console, and drops no variable in silence. */
import t from 'tap';
import { asOptions, CONSOLE_OPTIONS, S3_OPTIONS } from '../../src/cli/commands/s3/server-options.js';
import { ignoredVariables } from '../../src/cli/commands/starting/ignored-variables.js';
import {
  SERVER_FLAGS,
  parseServerOptions,
  withVariables,
  type ServerFlags,
} from '../../src/cli/commands/starting/server-flags.js';
import { withServerOptions } from '../../src/pool/config/server-settings.js';

const VALUES: Readonly<Record<string, string>> = {
  listen: '127.0.0.2:1',
  cert: '/own.crt',
  key: '/own.key',
  domain: 'a.test',
  region: 'moon',
  compat: 'minio',
  limit: 'rate=5',
  workers: '3',
  'trusted-proxy': '::1',
};
const NO_FLAGS = {} as ServerFlags;
const HTTPS = { OSTRAKA_CERT: '/c', OSTRAKA_KEY: '/k', OSTRAKA_CONSOLE_CERT: '/c', OSTRAKA_CONSOLE_KEY: '/k' };

const started = (env: NodeJS.ProcessEnv, before = {}) =>
  withServerOptions(before, parseServerOptions(withVariables(NO_FLAGS, env).flags));

for (const [server, options, prefix] of [
  ['s3', S3_OPTIONS, ''],
  ['console', CONSOLE_OPTIONS, 'console-'],
] as const) {
  t.test(`each option of ${server} is a flag and a variable, and stays`, async (t) => {
    const flags = Object.keys(SERVER_FLAGS).map((spelling) => spelling.split(' ')[0]);
    for (const spelling of Object.keys(options)) {
      const [, negation = '', name = ''] = /^--(no-)?(\S+)/.exec(spelling) ?? [];
      const flag = `${prefix}${name}`.replace('-listen', '');
      const variable = `OSTRAKA_${flag.toUpperCase().replaceAll('-', '_')}`;
      t.ok(flags.includes(`--${negation}${flag}`), spelling);
      t.same(ignoredVariables({ [variable]: 'x' }, []), []);
      if (name === 'plain-http') {
        t.equal(started({ [variable]: 'true' }, started(HTTPS))[server].tls, undefined);
        continue;
      }

      const first = started({ ...HTTPS, [variable]: VALUES[name] ?? 'true' });
      const second = started(negation === '' ? {} : { [variable]: 'false' }, first);
      const typed = `--${name} ${VALUES[name] ?? ''}`.trim();
      const has = [first, second].map((settings) => asOptions(settings[server]).join(' ').includes(typed));
      t.same(has, [true, negation === '' && name !== 'listen'], variable);
    }
  });
}

t.test('variables beside a command line', async (t) => {
  const env = { OSTRAKA_BUCKET: 'a, b', OSTRAKA_REGION: 'sun', OSTRAKA_WITNESS: '/w{a,b},/x', MINIO_BROWSER: 'Off\r' };
  const { flags, warnings } = withVariables({ ...NO_FLAGS, bucket: ['c'], region: 'moon', console: ':1' }, env);
  t.same(flags, { bucket: ['a', 'b', 'c'], region: 'moon', witness: ['/w{a,b}', '/x'], console: 'off' });
  t.match(warnings, [/OSTRAKA_REGION is ignored/, /--console is ignored/]);
  for (const bad of [{ OSTRAKA_BLOCK_PUBLIC_ACCESS: 'ture' }, { OSTRAKA_CERT_FILE: '/c' }, { OSTRAKA_KEY: '/k' }]) {
    t.throws(() => started(bad), { code: 'EINVAL' });
  }
});

t.test('ignored variables are named without their values', async (t) => {
  const names = ['MINIO_API_ROOT_ACCESS', 'MINIO_KMS_SECRET_KEY', 'MINIO_NEW', 'MINIO_ROOT_USER', 'OSTRAKA_REGOIN'];
  const env = Object.fromEntries([...names, 'OSTRAKA_ROOT_USER', 'HOME'].map((name) => [name, 'hidden']));
  const warnings = ignoredVariables(env, ['OSTRAKA_ROOT_USER']);
  t.same(
    warnings.map((warning) => warning.split(' ')[0]),
    names,
  );
  t.notMatch(warnings.join(), 'hidden');
});
