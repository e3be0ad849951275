/**
 * The message in which a command introduces itself, for the audit log. It precedes the first request, and the daemon
 * answers it with its release.
 */
import { userInfo } from 'node:os';
import * as v from 'valibot';
import { integer } from '../../../base/data/schemas.js';
import { crashOnBug } from '../../../base/errors.js';
import { ownUid } from '../../../pool/config/folders.js';

export const callerSchema = v.object({
  verb: v.literal('caller'),
  uid: integer(0),
  pid: v.optional(integer(0)),
  user: v.optional(v.string()),
  sudoUser: v.optional(v.string()),
  /** The path that was typed, for the requests that name only its inode. */
  path: v.optional(v.string()),
  /** The address of the client, for a request through the console or the HTTP API. */
  address: v.optional(v.string()),
});

/**
 * The prefix of the user name under which a token of the admin API is recorded. The name of a stored user has no colon.
 */
export const TOKEN_USER = 'token:';

/** The user and the process that have sent a request. */
export type AuditCaller = Omit<v.InferOutput<typeof callerSchema>, 'verb'>;

let own: AuditCaller | undefined;

/** Describes this process. Only the first call reads the user database. */
export function ownCaller(): AuditCaller {
  own ??= { uid: ownUid(), pid: process.pid, user: ownName(), sudoUser: process.env.SUDO_USER };
  return own;
}

function ownName(): string | undefined {
  try {
    return userInfo().username;
  } catch (thrown) {
    crashOnBug(thrown);
    // The user is not in passwd(5).
    return undefined;
  }
}
