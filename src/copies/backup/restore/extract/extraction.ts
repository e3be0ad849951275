/** Restores a point, or some paths of it, into an ordinary directory. It needs no pool. */
import { asOperatingError, refuse } from '../../../../base/errors.js';
import { ACCESS_ACL } from '../../../../engine/namespace/api/acl.js';
import type { OutgoingTransfer } from '../../../../engine/namespace/api/mirrors.js';
import type { PoolPath } from '../../../../engine/namespace/api/path-store.js';
import { type PrivateAncestors, ownerOfAncestor } from '../../../../engine/namespace/api/restore-plan.js';
import { type Change, positionAfter, START } from '../../../../engine/namespace/api/tree-changes.js';
import { isOpenMode } from '../../../../engine/namespace/tree/private-paths.js';
import type { BackupReader, OpenPoint } from '../browse/backup-reader.js';
import { outOfOrder } from '../browse/open-directories.js';
import { purgedFiles } from '../../common/results.js';
import { excludedFilesText, parseDefinitions } from '../../common/carried-definitions.js';
import type { PointChoice } from '../points/choose-point.js';
import { reconnecting } from '../../destinations/open-destination.js';
import { partNotes } from '../../common/part-record.js';
import { unconfirmedText } from '../../common/damage-text.js';
import { privateAncestorsInBackup, spelledChoice } from '../points/point-paths.js';
import { describeIncomplete, type PointReport } from '../../common/results.js';
import { stored, type BackupWork } from '../../common/backup-context.js';
import { readChanges } from '../../transfer/pump.js';
import type { Described } from './attributes.js';
import { Names } from './names.js';
import { type Listeners, ExtractionTally, type Totals } from './tally.js';
import { STAGING, ExtractionTarget } from './target.js';
import { addXattr, keptAttributes, TreeWriter } from './tree-writer.js';

/** Only a whole point has totals. Measuring a part of it walks the tree again, which would slow a short extraction. */
const PART_MEASURED_AFTER_MS = 20_000;

export interface ExtractOptions extends Listeners {
  readonly choice: PointChoice;
  readonly paths: readonly PoolPath[];
  readonly to: string;
}

export interface ExtractResult extends Totals {
  readonly to: string;
  readonly point: string;
  readonly state_at: number;
}

/** Collects the first changes of a tree, which describe its top. */
class TopReader {
  #top: Described | undefined;
  isComplete = false;

  get top(): Described {
    return this.#top ?? outOfOrder();
  }

  add(changes: readonly Change[]): void {
    for (const change of changes) {
      if (this.isComplete) return;
      if (this.#top === undefined) {
        const isTop = change.kind === 'node' && change.place.kind === 'top';
        this.#top = isTop ? { path: '', attributes: keptAttributes(change.attributes) } : outOfOrder();
      } else if (change.kind === 'xattr') {
        addXattr(this.#top, change);
      } else {
        this.isComplete = true;
      }
    }
  }
}

class Extraction {
  readonly #tally: ExtractionTally;
  readonly #topReader = new TopReader();
  #report: PointReport | undefined;
  #outgoing: OutgoingTransfer | undefined;
  #target: ExtractionTarget | undefined;
  #writer: TreeWriter | undefined;
  #identity: string | undefined;
  #position = START;
  #privateAncestors: PrivateAncestors = [];
  #isGuarded = false;
  /** An earlier command has written all files. */
  #isStaged = false;

  constructor(
    private readonly reader: BackupReader,
    private readonly options: ExtractOptions,
    private readonly work: BackupWork,
  ) {
    this.#tally = new ExtractionTally(options);
  }

  /** After a broken connection, another call continues. */
  async attempt(): Promise<ExtractResult> {
    const { choice, paths, to } = this.options;
    const point = await this.reader.open(this.#report === undefined ? choice : { point: this.#report.point });
    this.#report = point.report;
    const outgoing = await this.#download(point);
    const identity = outgoing.transfer.target.id;
    const target = this.#target ?? (await this.#openTarget(identity));
    if (identity !== this.#identity) refuse('ESTALE', 'the backup has changed while the connection was broken');

    this.work.gauge.begin('receiving');
    if (this.#isStaged) {
      await this.#readTop(outgoing);
    } else {
      const isWhole = paths.some((path) => path.length === 0);
      const watch = { ...this.work, measureAfterMs: isWhole ? undefined : PART_MEASURED_AFTER_MS };
      await readChanges(outgoing, { position: this.#position, copiesData: true }, watch, (changes) =>
        this.#write(target, changes),
      );
      await this.#writer?.finish();
      this.#noteDamage(point, outgoing);
      await target.sync();
      await target.markReady(identity);
    }
    await this.#guard(target);
    this.work.gauge.begin('publishing');
    await target.publish(this.#topReader.top);
    await target.sync();
    return { to, point: point.report.point, state_at: point.report.at, ...this.#tally.totals };
  }

  async #download(point: OpenPoint): Promise<OutgoingTransfer> {
    const { path, included } = await spelledChoice(this.options.paths, (names) => point.download(names));
    const download = await point.download(path, included);
    const carried = parseDefinitions(download.definitions?.toString());
    const notes = carried?.cluster === undefined ? [] : partNotes(carried.cluster, stored([...carried.path, ...path]));
    for (const note of notes) this.#tally.note(note);
    const excluded = carried && path.length === 0 ? excludedFilesText(carried) : undefined;
    for (const lacking of [...purgedFiles(point.report), ...(excluded === undefined ? [] : [excluded])]) {
      this.#tally.note(`The point lacks ${lacking}.`);
    }
    if (carried?.unconfirmedSince !== undefined) this.#tally.note(unconfirmedText(carried.unconfirmedSince));
    this.#privateAncestors = privateAncestorsInBackup(download, carried, path);
    this.#outgoing = download.outgoing;
    return download.outgoing;
  }

  async #openTarget(identity: string): Promise<ExtractionTarget> {
    this.#identity = identity;
    this.#target = await ExtractionTarget.open(this.options.to, this.#tally);
    const totals = await this.#target.prepare(identity);
    if (totals !== undefined) this.#tally.resume(totals);
    this.#isStaged = totals !== undefined;
    return this.#target;
  }

  async #readTop(outgoing: OutgoingTransfer): Promise<void> {
    for await (const changes of outgoing.changes()) {
      this.#topReader.add(changes);
      if (this.#topReader.isComplete) return;
    }
  }

  async #write(target: ExtractionTarget, changes: readonly Change[]): Promise<void> {
    if (changes.length === 0) return;
    this.#topReader.add(changes);
    // A refusal does not wait for the data.
    if (this.#topReader.isComplete) await this.#guard(target);
    this.#writer ??= new TreeWriter(
      target,
      await Names.probe(target.links),
      this.#topReader.top,
      this.#tally,
      this.work.signal,
      (id) => this.#outgoing?.revisits?.(id) === true,
    );
    for (const change of changes) {
      await this.#writer.add(change);
      this.#position = positionAfter(this.#position, change);
    }
    // The reads ahead need the event loop.
    await this.work.clock.yield();
  }

  async #guard(target: ExtractionTarget): Promise<void> {
    if (this.#isGuarded) return;
    const { attributes, xattrs } = this.#topReader.top;
    const isTopPrivate = !isOpenMode(attributes.mode) || xattrs?.has(ACCESS_ACL) === true;
    await target.guard({
      top: isTopPrivate ? attributes.uid : undefined,
      above: this.#privateAncestors.map(ownerOfAncestor),
    });
    this.#isGuarded = true;
  }

  #noteDamage({ notes, lacking }: OpenPoint, { missing }: OutgoingTransfer): void {
    for (const note of notes) this.#tally.note(note);
    const { count = 0, paths = [] } = describeIncomplete([], [missing], lacking).incomplete ?? {};
    for (const path of paths) this.#tally.problem(path, 'the backup lacks its attributes, or some of its entries');
    this.#tally.unnamedProblems(count - paths.length);
  }

  explain(thrown: unknown): never {
    const { code, message, hint = '' } = asOperatingError(thrown);
    const kept = `The files so far are in ${this.options.to}/${STAGING}/files, until you repeat the command.`;
    const hints = this.#tally.files === 0 ? hint : `${hint} ${kept}`;
    return refuse(code, message, hints.trim() || undefined);
  }

  async close(): Promise<void> {
    try {
      await this.#writer?.close();
    } finally {
      await this.#target?.close();
    }
  }
}

export async function extract(reader: BackupReader, options: ExtractOptions, work: BackupWork): Promise<ExtractResult> {
  const extraction = new Extraction(reader, options, work);
  const attempt = (): Promise<ExtractResult> => extraction.attempt();
  try {
    // A repository repeats its single requests instead.
    return await (reader.kind.isSession ? reconnecting(work, attempt) : attempt());
  } catch (thrown) {
    return extraction.explain(thrown);
  } finally {
    await extraction.close();
  }
}
