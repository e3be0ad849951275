/** The machine of `ostraka server` may be replaced at any time, so its disks must get each change of its files. */
import { asOperatingError } from '../../base/errors.js';
import { readDefinition } from '../../pool/config/pool-definition.js';
import type { CommandSession } from './command.js';

/** Warns if this machine has imported a server's pool, and knows nothing of the settings on its disks. */
export async function warnOfImportedServer({ folders, output, pool }: CommandSession): Promise<void> {
  const { server } = await readDefinition(folders, pool);
  if (server === undefined || server.restored === true) return;
  output.warning(
    'this concerns only this machine. The disks have settings and receivers of their own, ' +
      'and get these only when "ostraka server" starts here.',
  );
}

/**
 * Stores the settings of `ostraka server` on the pool's disks, if the pool is that of a server. A failure only causes a
 * warning.
 */
export async function storeOnDisks(session: CommandSession): Promise<void> {
  const { folders, output, pool, send } = session;
  const { server } = await readDefinition(folders, pool);
  if (server?.restored !== true) return warnOfImportedServer(session);
  await send({ verb: 'server-store' }).catch((thrown: unknown) => {
    output.warning(
      `the change is made only on this machine, until the server starts here: ${asOperatingError(thrown).message}`,
    );
  });
}
