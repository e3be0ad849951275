/** Tests the addresses of other pools, the arguments that ssh gets for them, and the errors for its failures. */
import t from 'tap';
import {
  normaliseDestination,
  destinationsOverlap,
} from '../../../../src/copies/backup/destinations/open-destination.js';
import { classifySshFailure, sshArguments } from '../../../../src/copies/backup/ssh/ssh-program.js';
import { parseSshAddress } from '../../../../src/copies/backup/ssh/address.js';

t.test(
  'an address has a normal form, and ssh gets neither its path nor anything that a shell would interpret',
  async (t) => {
    const cases: [given: string, normal: string, ...place: string[]][] = [
      ['ssh://vault/tank', 'ssh://vault/tank', '--', 'vault'],
      ['SSH://vault//tank/./a//b/', 'ssh://vault/tank/a/b', '--', 'vault'],
      ['ssh://me@10.0.0.1:0022/tank/a', 'ssh://me@10.0.0.1:22/tank/a', '-l', 'me', '-p', '22', '--', '10.0.0.1'],
      [
        'ssh://me@corp.example@my_host/tank',
        'ssh://me@corp.example@my_host/tank',
        '-l',
        'me@corp.example',
        '--',
        'my_host',
      ],
      [
        'ssh://me@[2001:db8::1]:2222/tank',
        'ssh://me@[2001:db8::1]:2222/tank',
        '-l',
        'me',
        '-p',
        '2222',
        '--',
        '2001:db8::1',
      ],
      ['ssh://vault:/tank/a', 'ssh://vault/tank/a', '--', 'vault'],
      ["ssh://vault/tank/-a b/$(id);'é'%20?#", "ssh://vault/tank/-a b/$(id);'é'%20?#", '--', 'vault'],
    ];
    for (const [given, normal, ...place] of cases) {
      t.equal(normaliseDestination(given), normal);
      const words = sshArguments(parseSshAddress(normal));
      t.same(words.slice(words.lastIndexOf('-o') + 2), [...place, 'ostraka backup serve tank']);
    }
  },
);

t.test('a bad address is refused with its cause, and is not repeated', async (t) => {
  const cases: [cause: RegExp, ...addresses: string[]][] = [
    [
      /user, host or port/,
      'ssh://-oProxyCommand=id/tank',
      'ssh://-l@vault/tank',
      'ssh://me@-v/tank',
      'ssh://a b/tank',
      'ssh://$(id)/tank',
    ],
    [
      /user, host or port/,
      'ssh:///tank',
      'ssh://::1/tank',
      'ssh://[vault]/tank',
      'ssh://vault:x/tank',
      'ssh://@vault/tank',
    ],
    [/invalid port/, 'ssh://vault:0/tank', 'ssh://vault:65536/tank'],
    [/password/, 'ssh://me:hunter2@vault/tank'],
    [/no pool/, 'ssh://vault', 'ssh://vault//'],
    [
      /name of a pool/,
      'ssh://vault/--help',
      'ssh://vault/a;id',
      'ssh://vault/a b',
      "ssh://vault/'a'",
      'ssh://vault/~/a',
      'ssh://vault/../a',
    ],
    [/"\.\."/, 'ssh://vault/tank/a/../b'],
    [/control character/, 'ssh://vault/tank\n', 'ssh://vault/tank/a\0'],
    [/longer than 255 bytes/, `ssh://vault/tank/${'é'.repeat(128)}`],
    [/must begin with ssh/, 'vault:tank/a', 'sftp://me:hunter2@vault/a', ''],
  ];
  for (const [cause, ...addresses] of cases) {
    for (const address of addresses) {
      t.throws(
        () => normaliseDestination(address),
        { code: 'EINVAL', message: new RegExp(`^(?!.*hunter2).*${cause.source}`) },
        JSON.stringify(address),
      );
    }
  }
});

t.test('two addresses overlap if one lies inside the other', async (t) => {
  const overlaps = ['/tank', '/tank/a', '/tank/a/b', '/tank/ab'].map((path) =>
    destinationsOverlap('ssh://v/tank/a', `ssh://v${path}`),
  );
  t.same(overlaps, [true, true, true, false]);
});

t.test('a failure of ssh names the machine that is at fault', async (t) => {
  const failure = (status: number, errors: string, hasAnswered = false): unknown =>
    classifySshFailure(parseSshAddress('ssh://me@vault:2222/tank'), status, errors, hasAnswered);
  t.match(failure(255, '', true), { code: 'ECONNRESET', message: /the connection was lost$/ });
  t.match(failure(255, 'Host key verification failed.\r\n'), { code: 'EACCES', hint: '"ssh -p 2222 me@vault"' });
  t.match(failure(255, 'ssh: connect to host vault port 2222: Connection refused\n'), {
    code: 'EHOSTUNREACH',
    message: /refused$/,
  });
  t.match(failure(127, "/usr/bin/env: 'ssh': No such file or directory\n"), {
    message: 'this machine has no program "ssh"',
  });
  t.match(failure(127, 'bash: line 1: ostraka: command not found\n'), { message: /^vault cannot run ostraka/ });
  t.match(failure(3, 'A banner\nostraka: no pool\n  path: /a\n  what to do: Import it.\n'), {
    message: /^vault: no pool$/,
    hint: 'On vault: Import it.',
  });
});
