/** Where a user's configuration, state and sockets are. config/folders.ts has what lies in them. */
import { homedir } from 'node:os';
import { isAbsolute, join, resolve } from 'node:path';
import { crashOnBug, OperatingError } from './errors.js';

/** The absolute paths of a user's directories. `ensureFolder` creates them when they are needed. */
export interface Folders {
  /** Pool definitions, NAME.json. */
  readonly config: string;
  /** State that survives a reboot: witnesses, daemon logs, and the disposable working replicas. */
  readonly state: string;
  /** Sockets and pid files, which do not survive a reboot. */
  readonly run: string;
}

function absolute(path: string | undefined): string | undefined {
  return path !== undefined && path !== '' && isAbsolute(path) ? path : undefined;
}

function given(variable: string | undefined): string | undefined {
  return variable === undefined || variable === '' ? undefined : resolve(variable);
}

function homeOf(uid: number): string {
  try {
    return homedir();
  } catch (cause) {
    crashOnBug(cause);
    throw new OperatingError('ENOENT', `user ${uid} has no home directory`, {
      hint: 'Set HOME, or OSTRAKA_CONFIG_DIR and OSTRAKA_STATE_DIR.',
      cause,
    });
  }
}

/**
 * Returns a user's directories: $OSTRAKA_{CONFIG,STATE,RUN}_DIR if set, else the system directories for root, else the
 * XDG ones.
 */
export function resolveUserFolders(env: NodeJS.ProcessEnv, uid: number): Folders {
  const root = uid === 0;
  // Evaluated lazily, because a user who is not in passwd(5) has no home directory.
  const home = (): string => absolute(env.HOME) ?? homeOf(uid);
  const xdgRun = absolute(env.XDG_RUNTIME_DIR);
  const userRun = xdgRun === undefined ? `/tmp/ostraka-${uid}` : join(xdgRun, 'ostraka');
  return {
    config:
      given(env.OSTRAKA_CONFIG_DIR) ??
      (root ? '/etc/ostraka' : join(absolute(env.XDG_CONFIG_HOME) ?? join(home(), '.config'), 'ostraka')),
    state:
      given(env.OSTRAKA_STATE_DIR) ??
      (root ? '/var/lib/ostraka' : join(absolute(env.XDG_STATE_HOME) ?? join(home(), '.local', 'state'), 'ostraka')),
    run: given(env.OSTRAKA_RUN_DIR) ?? (root ? '/run/ostraka' : userRun),
  };
}

/**
 * Returns the files with which a host proves that it belongs to a cluster. src/cluster/hosts/README.md describes them.
 */
export function hostFiles({ config, run }: Folders, cluster: string) {
  const folder = join(config, `${cluster}.host`);
  const at = (name: string): string => join(folder, name);
  return {
    folder,
    settings: at('host.json'),
    hosts: at('hosts.json'),
    members: at('members'),
    moves: at('moves.json'),
    invitation: at('invitation'),
    authority: at('ca.crt'),
    authorityKey: at('ca.key'),
    cert: at('host.crt'),
    key: at('host.key'),
    revoked: at('revoked.crl'),
    /** The host's own processes reach its store here, without TLS. */
    storeSocket: join(run, `${cluster}-store.s3`),
  };
}
export type HostFiles = ReturnType<typeof hostFiles>;
