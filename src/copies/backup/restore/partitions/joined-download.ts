/**
 * Downloads the points of a cluster's partitions as one tree. Partition 0 is its top. A bucket in the root of another
 * partition goes there too, and all else of that partition goes into `partition-N`. A split bucket is joined in the
 * place of its first part.
 */
import { Buffer } from 'node:buffer';
import { assert, must } from '../../../../base/assert.js';
import { autoClose } from '../../../../base/auto-close.js';
import { otherSpans, overlaps } from '../../../../base/data/bucket-layout.js';
import { isUuid } from '../../../../base/data/ids.js';
import { refuse } from '../../../../base/errors.js';
import { checksum } from '../../../../base/native/checksums.js';
import { nameFromStored } from '../../../../base/printable.js';
import type { TreeTransfer } from '../../../../metadata/index/schema/mirror-rows.js';
import type { BrowseScope, OutgoingTransfer } from '../../../../engine/namespace/api/mirrors.js';
import type { MissingFiles } from '../../../../engine/namespace/api/missing-files.js';
import {
  type Change,
  isContent,
  type NodeId,
  type ChangePosition,
  Resumption,
} from '../../../../engine/namespace/api/tree-changes.js';
import type { Carried } from '../../common/carried-definitions.js';
import type { PointDownload } from '../../destinations/destination.js';
import { shown } from '../../common/backup-context.js';
import { type OpenPart, type Parts, type Share, type PartitionPoint, withPart } from './choose-parts.js';
import {
  descendInBucket,
  JoinedTree,
  joinedObjectKey,
  keysBelow,
  type JoinedTreePiece,
  type PieceBucket,
  supplies,
} from './joined-tree.js';
import { findPathKind, type PathKind } from '../points/point-paths.js';

/** Paths in this file have one character for each byte. */
type Path = readonly string[];
type Batches = AsyncGenerator<readonly Change[], void, undefined>;

interface Fetch extends JoinedTreePiece {
  readonly source: PartitionPoint;
  readonly path: Path;
}

const beginsWith = (path: Path, start: Path): boolean => start.every((name, at) => path[at] === name);
const asideName = (partition: number): string => `partition-${partition}`;
const isWhole = ({ spans }: Share): boolean => otherSpans(spans).length === 0;

class Plan {
  constructor(
    private readonly open: OpenPart,
    private readonly parts: Parts,
  ) {}

  #isNewest({ source }: Share): boolean {
    return this.parts.newest.includes(source);
  }

  /** Returns the shares of a bucket in the order in which they are downloaded. */
  #sharesOf(bucket: string): Share[] {
    const rank = (share: Share): number => (this.#isNewest(share) ? share.source.partition : Infinity);
    return (this.parts.shares.get(bucket) ?? []).toSorted((a, b) => rank(a) - rank(b) || 0);
  }

  #goesToTop(share: Share): boolean {
    return !this.#isNewest(share) || (share.source.partition > 0 && share.path.join('/') === share.bucket);
  }

  #homeOf(bucket: string): Path {
    const first = must(this.#sharesOf(bucket)[0], 'the bucket has a share');
    if (this.#goesToTop(first)) return [bucket];
    const { partition } = first.source;
    return partition === 0 ? first.path : [asideName(partition), ...first.path];
  }

  /** Returns the place in the joined tree of a path in a point. */
  placeOf(source: PartitionPoint, path: Path): Path | undefined {
    const bucket = source.record.buckets.find((each) => beginsWith(path, each.path));
    if (bucket === undefined) return source.partition === 0 ? path : [asideName(source.partition), ...path];
    return this.parts.shares.has(bucket.name)
      ? [...this.#homeOf(bucket.name), ...path.slice(bucket.path.length)]
      : undefined;
  }

  kindAt({ partition, point }: PartitionPoint, path: Path): Promise<PathKind | undefined> {
    return withPart(this.open, partition, (destination) => findPathKind(destination, point, path.map(nameFromStored)));
  }

  async isDirectoryElsewhere(own: Share, key: string): Promise<boolean> {
    for (const share of this.#sharesOf(own.bucket)) {
      if (share !== own && share.spans.some((span) => overlaps(span, keysBelow(`${key}/`)))) {
        if ((await this.kindAt(share.source, [...share.path, ...key.split('/')])) === 'directory') return true;
      }
    }
    return false;
  }

  #base(source: PartitionPoint, path: Path, isAll: boolean): Fetch {
    const buckets = source.record.buckets.flatMap(({ name, path: own }): PieceBucket | [] => {
      const share = this.#sharesOf(name).find((each) => each.source === source);
      const goesToTop = isAll && share !== undefined && this.#goesToTop(share);
      // An ordinary bucket that stays in its place needs no attention.
      if (!beginsWith(own, path) || (share !== undefined && isWhole(share) && !goesToTop)) return [];
      return { name, path: own.slice(path.length), share, goesToTop };
    });
    if (isAll && source.partition > 0) return { source, path, buckets, name: asideName(source.partition) };
    return { source, path, buckets };
  }

  #alone(share: Share): Fetch {
    const { source, path, bucket: name } = share;
    return { source, path, name, buckets: [{ name, path: [], share, goesToTop: true }] };
  }

  async #inBucket(bucket: string, rest: Path): Promise<Fetch[]> {
    const fetches = new Array<Fetch>();
    const files = new Array<Fetch>();
    for (const share of this.#sharesOf(bucket)) {
      const { source } = share;
      const path = [...share.path, ...rest];
      const top = { share, prefix: '', isEscaped: false };
      const kind = await this.kindAt(source, path);
      if (kind === 'directory') fetches.push({ source, path, buckets: [], inside: rest.reduce(descendInBucket, top) });
      if (kind !== 'file') continue;
      const parent = rest.slice(0, -1).reduce(descendInBucket, top);
      const key = joinedObjectKey(parent, rest.at(-1) ?? '');
      if (supplies(share, key)) files.push({ source, path, buckets: [] });
    }
    return fetches.length > 0 ? fetches : files;
  }

  async fetches(path: Path): Promise<Fetch[]> {
    const { newest, shares } = this.parts;
    const names = [...shares.keys()];
    if (path.length === 0) {
      const wholePoints = newest.map((source) => this.#base(source, [], true));
      const olderShares = [...shares.values()].flat().filter((share) => !this.#isNewest(share));
      return [...wholePoints, ...olderShares.map((share) => this.#alone(share))];
    }

    const around = names.find((name) => beginsWith(path, this.#homeOf(name)));
    if (around !== undefined) return this.#inBucket(around, path.slice(this.#homeOf(around).length));
    const aside = newest.find(({ partition }) => partition > 0 && path[0] === asideName(partition));
    const source = aside ?? must(newest[0], 'partition 0 has a point');
    const pathInPoint = aside === undefined ? path : path.slice(1);
    const base = this.#base(source, pathInPoint, false);
    const within = new Set(names.filter((name) => beginsWith(this.#homeOf(name), path)));
    const buckets = base.buckets.map((each) => (within.has(each.name) ? each : { ...each, share: undefined }));
    const furtherShares = [...within].flatMap((name) => this.#sharesOf(name).slice(1));
    return [{ ...base, buckets }, ...furtherShares.map((share) => this.#alone(share))];
  }

  /** Returns the definitions of partition 0, with the quotas and rules of all partitions. */
  definitions(): Carried {
    const { newest } = this.parts;
    const { carried } = must(newest[0], 'partition 0 has a point');
    const moved = <T>(of: (source: PartitionPoint) => readonly (readonly [string, T])[]): [string, T][] => {
      const found = new Map<string, T>();
      for (const source of newest) {
        for (const [path, value] of of(source)) {
          const place = this.placeOf(source, path.split('/').slice(1))
            ?.map((name) => `/${name}`)
            .join('');
          if (place !== undefined && !found.has(place)) found.set(place, value);
        }
      }
      return [...found];
    };
    const quotas = moved((each) => each.carried.settings.quotas.map(([path, ...limits]) => [path, limits] as const));
    const rules = moved((each) => each.carried.settings.rules.map((rule) => [rule.path, rule] as const));
    // The lowest partition decides what a class means.
    const classes = newest.toReversed().flatMap((each) => each.carried.classes);
    const classesByName = new Map(classes.map((each) => [each.name, each]));
    return {
      ...carried,
      cluster: undefined,
      classes: [...classesByName.values()],
      settings: {
        ...carried.settings,
        quotas: quotas.map(([path, limits]) => [path, ...limits]),
        rules: rules.map(([path, rule]) => ({ ...rule, path })),
      },
    };
  }
}

/** Returns what the receiver lacks of a change. */
function lacking(resumption: Resumption, change: Change): Change[] {
  if (!isContent(change)) return resumption.needs(change) ? [change] : [];
  const skipped = Math.max(0, resumption.contentOffset - change.offset);
  if (skipped === 0) return [change];
  if (skipped >= change.bytes) return [];
  const rest = { offset: change.offset + skipped, bytes: change.bytes - skipped };
  if (change.kind === 'data') return [{ ...change, ...rest, data: change.data.subarray(skipped) }];
  return [change.kind === 'share' ? { ...change, ...rest, from: change.from + skipped } : { ...change, ...rest }];
}

class JoinedOutgoing implements OutgoingTransfer {
  readonly #missing: MissingFiles[] = [];
  #tree: JoinedTree | undefined;

  constructor(
    readonly transfer: TreeTransfer,
    private readonly open: OpenPart,
    private readonly plan: Plan,
    private readonly fetches: readonly Fetch[],
    private readonly notes: string[],
  ) {}

  get missing(): MissingFiles {
    return {
      files: this.#missing.flatMap(({ files }) => files),
      count: this.#missing.reduce((sum, { count }) => sum + count, 0),
    };
  }

  /**
   * A piece cannot tell where a position of the joined tree lies, so a resumed transfer reads the earlier changes
   * again.
   */
  changes(from?: ChangePosition, _mayReuse?: boolean, mayShare = false): Batches {
    return this.#joined(from, mayShare);
  }

  browse(scope: BrowseScope): Batches {
    return this.#joined(undefined, false, scope);
  }

  revisits(id: NodeId): boolean {
    return this.#tree?.mergedIds.has(id) === true;
  }

  async *#joined(from: ChangePosition | undefined, mayShare: boolean, scope?: BrowseScope): Batches {
    const { plan, fetches } = this;
    const topBuckets = fetches.flatMap(({ buckets }) => buckets).filter(({ goesToTop }) => goesToTop);
    const names = new Set(topBuckets.map(({ name }) => name));
    const contested = (name: string): boolean =>
      names.has(name) || names.has(name.replace(/\.\d+$/, '')) || name.startsWith('partition-');
    const tree = new JoinedTree(
      contested,
      (share, key) => plan.isDirectoryElsewhere(share, key),
      (text) => this.notes.push(text),
    );
    const resumption = new Resumption(from);
    const pieceScope: BrowseScope | undefined = scope && {
      withContent: scope.withContent,
      enters: (id, depth) => scope.enters(id, depth) || tree.needsEntries(id),
    };
    this.#tree = tree;
    this.#missing.push(tree.missing);
    for (const piece of fetches) {
      await using destination = autoClose(await this.open(piece.source.partition));
      const { outgoing } = await destination.download(piece.source.point, piece.path.map(nameFromStored), false);
      // A share must not refer to a file that is left out.
      const keepsAll =
        piece.inside === undefined && piece.buckets.every(({ share }) => share !== undefined && isWhole(share));
      tree.begin(piece);
      const browsed = pieceScope && outgoing.browse?.(pieceScope);
      for await (const changes of browsed ?? outgoing.changes(undefined, false, mayShare && keepsAll)) {
        const rewritten = await tree.rewrite(changes);
        yield rewritten.flatMap((change) => lacking(resumption, change));
      }
      if (outgoing.missing !== undefined) this.#missing.push(outgoing.missing);
    }
    resumption.end();
  }

  /** The totals of the points are the estimate. Those of a part of the tree are not known. */
  async measure(): Promise<{ count: number; bytes: number }> {
    const points = this.fetches.map(({ source, path }) => (path.length === 0 ? source.point : undefined));
    if (typeof points[0]?.files !== 'number') refuse('ENOTSUP', 'the size of the transfer is not known');
    return {
      count: points.reduce((sum, each) => sum + (each?.files ?? 0), 0),
      bytes: points.reduce((sum, each) => sum + (each?.bytes ?? 0), 0),
    };
  }
}

/** Works like `findPathKind`, for the joined tree. */
export async function findJoinedPathKind(open: OpenPart, parts: Parts, path: Path): Promise<PathKind | undefined> {
  const plan = new Plan(open, parts);
  const [head] = await plan.fetches(path);
  return head && plan.kindAt(head.source, head.path);
}

/**
 * Returns a download of one path of the tree that the chosen points form together.
 * @param notes gets what the changes show
 */
export async function joinedDownload(
  open: OpenPart,
  parts: Parts,
  path: Path,
  withAccounts: boolean,
  notes: string[],
): Promise<PointDownload> {
  const plan = new Plan(open, parts);
  const fetches = await plan.fetches(path);
  const head =
    fetches[0] ??
    refuse(
      'ENOENT',
      `this point in time has no ${shown(path.map(nameFromStored))}`,
      'Give a path from the top of the backup.',
    );
  const { outgoing, privateAncestors } = await withPart(open, head.source.partition, (destination) =>
    destination.download(head.source.point, head.path.map(nameFromStored), false),
  );
  const { accounts, damaged, source } = await withPart(open, 0, async (destination) => {
    const download = await destination.download(
      must(parts.newest[0], 'partition 0 has a point').point,
      [],
      withAccounts,
    );
    // Over ssh the accounts follow the changes.
    const changes = download.outgoing.changes();
    if (withAccounts && (await download.accounts()) === undefined && download.damaged === undefined) {
      let next = await changes.next();
      while (next.done !== true) next = await changes.next();
    }
    return {
      accounts: await download.accounts(),
      damaged: download.damaged,
      source: download.outgoing.transfer.source,
    };
  });
  const identity = JSON.stringify(fetches.map((each) => [each.source.point.state, each.path]));
  const id = checksum(Buffer.from(identity)).toString('hex');
  assert(isUuid(id), 'a digest is hexadecimal');

  const transfer = { source, path: shown(path.map(nameFromStored)), target: { ...outgoing.transfer.target, id } };
  return {
    outgoing: new JoinedOutgoing(transfer, open, plan, fetches, notes),
    accounts: async () => accounts,
    definitions: Buffer.from(JSON.stringify(plan.definitions())),
    damaged: [...(damaged ?? []), ...parts.lacking],
    privateAncestors,
  };
}
