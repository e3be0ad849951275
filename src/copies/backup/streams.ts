/**
 * Writes a snapshot as a stream, and applies a stream to a mirror. `send`, `receive` and the serving end of ssh all use
 * these.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import { totalLength } from '../../base/data/bytes.js';
import { integer, text, uuid } from '../../base/data/schemas.js';
import { asOperatingError, OperatingError, refuse } from '../../base/errors.js';
import { checksum } from '../../base/native/checksums.js';
import type { TreeTransfer, TreeState } from '../../metadata/index/schema/mirror-rows.js';
import { pathText } from '../../engine/history/mirrors/tree-states.js';
import { hasPathPrefix } from '../../engine/history/snapshots/restore-run.js';
import { isPresentState, PRESENT_FILES, presentFiles } from '../../engine/namespace/api/present-files.js';
import type { IncomingTransfer, OutgoingTransfer, Received } from '../../engine/namespace/api/mirrors.js';
import type { Snapshot } from '../../engine/namespace/api/snapshots.js';
import { isSamePosition, type ChangePosition, START } from '../../engine/namespace/api/tree-changes.js';
import type { BytePipe } from './transfer/byte-pipe.js';
import { readChanges } from './transfer/pump.js';
import { StreamReader, StreamWriter } from './stream/stream-format.js';
import { describeIncomplete, type ReceiveResult, type SendResult } from './common/results.js';
import { recordSent } from './common/sent-bases.js';
import { shown, type BackupContext, stored, type BackupWork } from './common/backup-context.js';
import { ignoreAsUnknown, ignoreInCleanup, ignoreOptionalStep } from '../../base/expected-errors.js';

interface Streamed {
  readonly outgoing: OutgoingTransfer;
  readonly from: ChangePosition;
  readonly accounts: Buffer | undefined;
  /** The reader of the stream takes `share` changes. */
  readonly takesShares?: boolean | undefined;
}

export async function writeStream(
  { outgoing, from, accounts, takesShares }: Streamed,
  write: (pieces: readonly Buffer[]) => Promise<void>,
  work: BackupWork,
): Promise<void> {
  const writer = new StreamWriter();
  work.gauge.begin('sending');
  await write(writer.header({ transfer: outgoing.transfer, from }, takesShares));
  await readChanges(outgoing, { position: from, takesShares }, work, (changes) => write(writer.changes(changes)));
  await write(writer.end(accounts));
}

/**
 * Adds the changes that follow a stream's header, and publishes them. It closes `incoming`.
 * @param atEnd may still refuse the stream
 */
export async function applyStream(
  reader: StreamReader,
  incoming: IncomingTransfer<Received>,
  { gauge, signal }: BackupWork,
  atEnd?: () => Promise<void>,
): Promise<Received> {
  try {
    for await (const changes of reader.changes()) {
      signal.throwIfAborted();
      await incoming.add(changes);
    }
    await atEnd?.();
    gauge.begin('publishing');
    return await incoming.finish((fraction) => gauge.reach(fraction));
  } finally {
    await incoming.close();
  }
}

/** A token holds the sender's path, the id and name of the target and of the base, and the position. */
const named = v.tuple([uuid, text]);
const tokenSchema = v.pipe(
  text,
  v.parseJson(),
  v.tuple([text, named, v.nullable(named), integer(0), integer(0), integer(0)]),
);

function encodeToken({ path, target, base }: TreeTransfer, { count, offset, hash }: ChangePosition): string {
  const fields = [
    path,
    [target.id, target.name],
    base === undefined ? null : [base.id, base.name],
    count,
    offset,
    hash,
  ];
  return Buffer.from(JSON.stringify(fields)).toString('base64url');
}

/** Returns what lets the sender continue the interrupted transfer of a directory, or undefined if it has none. */
export async function resumeToken(backupContext: BackupContext, into: readonly string[]): Promise<string | undefined> {
  const receipt = (await backupContext.mirrors.at(stored(into)))?.receipt;
  return receipt?.phase === 'staging' ? encodeToken(receipt.transfer, receipt.position) : undefined;
}

interface Sending {
  readonly snapshot: Snapshot;
  readonly since: Snapshot | undefined;
  readonly path: readonly string[];
  readonly from?: ChangePosition;
  /** The id of the state that a token asks for. */
  readonly state?: TreeState['id'];
}

/**
 * Returns what to send in order to continue the transfer that a token of `resumeToken` describes.
 * @throws OperatingError EINVAL, ENOENT
 */
export async function resumed(backupContext: BackupContext, token: string): Promise<Sending> {
  const parsed = v.safeParse(tokenSchema, Buffer.from(token.trim(), 'base64url').toString());
  if (!parsed.success) {
    refuse('EINVAL', 'the token is not valid', '"ostraka receive POOL --into DIR --token" prints it again.');
  }

  const [place, target, base, count, offset, hash] = parsed.output;
  const path = place.split('/').filter((name) => name !== '');
  const states = await backupContext.states(path);
  // A single file has no states.
  const find = ([id, name]: readonly [string, string]): Snapshot =>
    states.find(({ state }) => state.id === id)?.snapshot ??
    backupContext.pool.namespace.snapshots.get(name) ??
    (name === PRESENT_FILES ? presentFiles(backupContext.clock.now()) : lacksSnapshot(name));
  return {
    snapshot: find(target),
    since: base === null ? undefined : find(base),
    path,
    from: { count, offset, hash },
    state: target[0],
  };
}

/** Returns what `send` copies if it is given no snapshot. @throws OperatingError EINVAL if the pool can take one */
export function withoutSnapshot({ pool, clock }: BackupContext): Snapshot {
  if (pool.readOnlyReason === undefined && !pool.namespace.full) {
    refuse(
      'EINVAL',
      "missing required argument 'SNAPSHOT'",
      'Take one with "ostraka snapshot create". Only a read-only or full pool needs none.',
    );
  }
  return presentFiles(clock.now());
}

function lacksSnapshot(name: string): never {
  refuse(
    'ENOENT',
    `this pool does not have the snapshot "${name}" of the interrupted transfer`,
    'Send a whole stream without --resume.',
  );
}

export async function sendStream(
  backupContext: BackupContext,
  sending: Sending & { readonly accounts: boolean; readonly plain?: boolean },
  output: BytePipe,
  work: BackupWork,
): Promise<SendResult> {
  const { snapshot, since, path, from = START, state } = sending;
  const outgoing = await backupContext.mirrors.outgoing({
    pool: backupContext.id,
    snapshot,
    since,
    path: stored(path),
    staysPrivate: true,
  });
  if (state !== undefined && state !== outgoing.transfer.target.id) lacksSnapshot(snapshot.name);
  // A pool that has become read-only must still let its files out.
  if (!isPresentState(snapshot)) {
    const tree = checksum(Buffer.from(shown(path))).toString('hex');
    await recordSent(backupContext.pool.index, tree, [since, snapshot]).catch(ignoreOptionalStep);
  }

  let sentBytes = 0;
  const write = (pieces: readonly Buffer[]): Promise<void> => {
    sentBytes += totalLength(pieces);
    return output.write(pieces);
  };
  const takesShares = sending.plain !== true && (await outgoing.sharesData?.(work.signal));
  const accounts = sending.accounts ? await backupContext.exportAccounts() : undefined;
  await writeStream({ outgoing, from, takesShares, accounts }, write, work);
  const lacking = await backupContext.pool.namespace.snapshots.exclusions.of(snapshot);
  const excluded = lacking.filter((each) => hasPathPrefix(each, stored(path))).map(pathText);
  return {
    snapshot: snapshot.name,
    since: since?.name ?? null,
    path: shown(path),
    sent_bytes: sentBytes,
    ...(excluded.length > 0 && { excluded }),
    purged: backupContext.purgedPaths(snapshot, path),
    ...describeIncomplete(path, [outgoing.missing]),
  };
}

/** The options of `ostraka receive`. */
export interface Receiving {
  readonly into: readonly string[];
  readonly force: boolean;
  readonly accounts: boolean;
  /** The size of the stream, if it is a file. */
  readonly bytes?: number | undefined;
}

/** Reads a stream from `input`, and applies it to the mirror `into`. */
export async function receive(
  backupContext: BackupContext,
  { into, force, accounts, bytes }: Receiving,
  input: BytePipe,
  work: BackupWork,
): Promise<ReceiveResult> {
  const { gauge } = work;
  gauge.begin('receiving');
  if (bytes !== undefined) gauge.expect({ count: 0, bytes });
  const reader = new StreamReader({
    async next() {
      const next = await input.next();
      gauge.advance({ count: 0, bytes: next.value?.length ?? 0 });
      return next;
    },
  });
  const { transfer, from } = await reader.header();
  const incoming = await backupContext.mirrors.incoming({
    pool: backupContext.id,
    path: stored(into),
    transfer,
    from,
    adopt: true,
    force,
  });
  const { snapshot, notes } = await applyStream(reader, incoming, work, () => reader.checkEnd()).catch(
    async (thrown: unknown) => {
      const { code, message, hint } = asOperatingError(thrown);
      // Nothing of an altered stream is kept, unless it continues a transfer whose earlier part was sound.
      if (code === 'EBADMSG' && isSamePosition(from, START)) {
        await backupContext.mirrors.abort(stored(into)).catch(ignoreInCleanup);
      }
      const token = await resumeToken(backupContext, into).catch(ignoreAsUnknown);
      if (token === undefined) throw thrown;
      const ways =
        'What has arrived is kept out of sight. Discard it with --abort, send the whole stream again, ' +
        `or send the rest with: ostraka send POOL --resume ${token}`;
      throw new OperatingError(code, message, { hint: hint === undefined ? ways : `${hint} ${ways}` });
    },
  );
  const accountNotes = await backupContext.importAccounts(transfer.source, reader.accounts, accounts);
  if (accounts && reader.accounts !== undefined) {
    await backupContext.trustImportedUsers(into, transfer.source, reader.accounts);
  }
  const lacks = describeIncomplete(into, [await backupContext.mirrors.knownMissing(stored(into), snapshot)]);
  return {
    into: shown(into),
    snapshot: snapshot.name,
    state_at: transfer.target.createdSeconds,
    is_full: transfer.base === undefined,
    ...lacks,
    notes: [...notes, ...accountNotes],
  };
}
