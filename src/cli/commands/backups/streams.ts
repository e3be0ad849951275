/**
 * `ostraka send`, `ostraka receive` and `ostraka backup serve`: the commands whose standard streams carry a transfer.
 */
import { fstatSync } from 'node:fs';
import type { DaemonClient } from '../../../admin/operations.js';
import { must } from '../../../base/assert.js';
import { refuse } from '../../../base/errors.js';
import { formatBytes } from '../../../base/values/size.js';
import { parseKeep } from '../../../copies/backup/common/retention.js';
import { command, type CommandSession } from '../../shared/command.js';
import { refusesTransfer } from '../../shared/exit-codes.js';
import { onlyOne, append } from '../../shared/parameters.js';
import { refuseSeveral } from '../../shared/partitions.js';
import { STANDARD_INPUT } from '../../input/saved-file.js';
import { formatTime } from '../../shared/values.js';
import { existingPath, newPath } from './places.js';
import { exchange, progressBar, reportIncomplete } from './transfers.js';

/** The stream is out of order, foreign, altered or truncated. */
const STREAM_FAULTS = ['ESTALE', 'EXDEV', 'EBADMSG', 'ENODATA'];

export const send = command('send', 'write a snapshot, or what changed between two, as a stream', {
  clusterName: 'refused',
  takes: {
    '<POOL>': 'the pool',
    '[SNAPSHOT]': 'the snapshot to send; without one, a read-only or full pool sends its present files',
    '--since <SNAPSHOT>': 'send only what changed since this snapshot, which the receiver has',
    '--path <DIR>': {
      ...onlyOne('send only this directory; the default is the entire pool'),
      inPool: true,
      clusterName: 'whole',
    },
    '--resume <TOKEN>': { about: 'send the rest of an interrupted stream', conflicts: ['since', 'path'] },
    '--accounts': 'also send the S3 users, keys and policies',
    '--plain': 'repeat shared data, for a receiver that refuses format version 2',
  },
  help: `
The stream goes to standard output, for "ostraka receive". It is not encrypted,
even if the pool is. With --json, the report goes to standard error.

The snapshot schedule keeps the last snapshot that was sent of a directory, and
its base. "ostraka backup" does all of this on a schedule.`,
  examples: ['photos mon > mon.stream', 'photos tue --since mon | ssh vault ostraka receive tank --into a'],
}).action(async (named, { snapshot, since, path: given, resume, accounts = false, plain = false }) => {
  const { session, path } = await existingPath(named, given);
  if (session.whole !== undefined) refuseSeveral(session.title, session.whole);
  const { output, pool } = session;
  if (snapshot !== undefined && resume !== undefined) {
    session.usage('give either a snapshot or --resume, whose token names one');
  }
  output.refuseBinaryOnTerminal('Redirect the stream to a file, or pipe it to "ostraka receive".');
  const { sent } = await session.open(async (client) => {
    await client.request({
      verb: 'send',
      snapshot,
      since,
      path,
      resume,
      accounts,
      plain,
    });
    return exchange(client, { to: process.stdout }, progressBar(output));
  });
  const result = must(sent, 'a finished send has a result');
  reportIncomplete(output, result.incomplete, 'The stream has all other files.');
  if (result.excluded !== undefined) {
    const remedy = 'To send them, take a snapshot with "ostraka snapshot create --complete".';
    output.warning(`the stream lacks the contents of ${result.excluded.join(', ')}, which are excluded. ${remedy}`);
  }
  if (result.purged !== undefined) {
    output.warning(`the stream lacks ${result.purged.join(', ')}, which a purge has removed from the snapshot.`);
  }
  if (output.wantsJson) {
    output.note(JSON.stringify({ pool, ...result }));
  } else if (process.stderr.isTTY) {
    output.note(`Sent ${formatBytes(result.sent_bytes)} of snapshot "${result.snapshot}".`);
  }
});

function needInput({ keyFile }: CommandSession, hint: string): void {
  if (process.stdin.isTTY) refuse('EINVAL', 'standard input is a terminal', hint);
  if (keyFile === STANDARD_INPUT) {
    refuse('EINVAL', 'standard input carries the stream, so it cannot hold the key too', 'Give --key-file FILE.');
  }
}

export const receive = command('receive', 'apply a stream to a read-only copy in a pool', {
  clusterName: 'first',
  takes: {
    '<POOL>': 'the pool',
    '--into <DIR>': { about: 'the directory of the copy; it is made if it is missing', required: true },
    '--force': "replace the directory's own files or changes; a snapshot keeps them",
    '--accounts': 'accept the S3 users, keys and policies in the stream',
    '--abort': {
      about: 'discard an interrupted transfer, and read no stream',
      conflicts: ['force', 'accounts', 'token'],
    },
    '--token': {
      about: 'print the token for "ostraka send --resume", and read no stream',
      conflicts: ['force', 'accounts'],
    },
  },
  help: `
The stream comes from standard input. The directory shows its old state until
the whole stream has arrived, and then the new one. Each state is kept as a
snapshot. The directory is read-only until "ostraka backup promote".

What has arrived of an interrupted stream is kept out of sight. The error gives
the token with which the sender continues. The exit code is 4 if the stream is
truncated, altered, out of order or from another tree.`,
  examples: ['tank --into photos < mon.stream', 'tank --into photos --abort'],
}).action(async (named, { into: given, force = false, accounts = false, abort, token }) => {
  const { session, path: into } = await newPath(named, given);
  const { output, pool } = session;
  if (!abort && !token) {
    needInput(session, 'Pipe the stream of "ostraka send" to this command, or redirect it from a file.');
  }
  const options = { quiet: token === true };
  await session.open(async (client) => {
    if (abort) {
      const { aborted } = await client.request({ verb: 'receive-abort', into });
      output.line(
        aborted ? `Discarded the interrupted transfer into ${into}.` : `${into} has no interrupted transfer.`,
      );
      return output.result({ pool, into, aborted });
    }
    if (token) {
      const { resume } = await client.request({ verb: 'receive-token', into });
      output.line(resume ?? refuse('ENOENT', `${into} has no interrupted transfer`));
      return output.result({ pool, into, token: resume });
    }

    const input = fstatSync(0);
    await client.request({ verb: 'receive', into, force, accounts, bytes: input.isFile() ? input.size : undefined });
    const { received } = await exchange(client, { from: process.stdin }, progressBar(output)).catch(
      refusesTransfer(STREAM_FAULTS),
    );
    const result = must(received, 'a finished receive has a result');
    output.warnings(result.notes);
    output.line(`${into} now has the state of ${formatTime(result.state_at)}. Snapshot "${result.snapshot}" keeps it.`);
    reportIncomplete(
      output,
      result.incomplete,
      'Their missing ranges fail with EIO. Once the sender has them again, send the whole tree.',
    );
    return output.result({ pool, ...result });
  }, options);
});

export const serve = command('serve', "answer another machine's backup; ssh runs this", {
  clusterName: 'first',
  takes: {
    '<POOL>': 'the pool',
    '--into <DIR>': 'confine the source to this directory',
    '--keep <COUNTS>': {
      about: 'the states to keep, such as daily=30, whatever the source asks for',
      collect: append,
      parse: parseKeep,
    },
    '--accounts': "let a confined source write this pool's S3 users, keys and policies",
  },
  help: `
As a forced command in ~/.ssh/authorized_keys, it protects the history from a
compromised source. The source can then add states in DIR and read them. It
cannot delete or promote anything, or use --force. States expire only by the
--keep given here, and by the time at which they arrived.

Example:
  restrict,command="ostraka backup serve tank --into photos" ssh-ed25519 AAAA…`,
}).action(async (named, { into, keep, accounts = false }) => {
  const { SSH_ORIGINAL_COMMAND: requested, SSH_CLIENT: peer } = process.env;
  needInput(named, 'ssh runs this command for "ostraka backup run" on another machine.');
  // A forced command is confined even if it names no directory.
  const isConfined = into !== undefined || requested !== undefined;
  // What a key reaches must not depend on the directory in which sshd starts the command.
  const { session, path } =
    into?.startsWith('/') === true ? await existingPath(named, into) : { session: named, path: into ?? '/' };
  const confinedTo = isConfined ? path : undefined;
  const work = async (client: DaemonClient): Promise<void> => {
    await client.request({
      verb: 'backup-serve',
      pool: named.pool,
      into: confinedTo,
      keep,
      accounts,
      client: peer?.split(' ')[0],
    });
    await exchange(client, { from: process.stdin, to: process.stdout });
  };
  await session.open(work, { showsProgress: false });
});
