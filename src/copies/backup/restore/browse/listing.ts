/** Gives the files at or below a path of a point their paths. */
import { Buffer } from 'node:buffer';
import { refuse } from '../../../../base/errors.js';
import { respell } from '../../../../base/values/spellings.js';
import type { OutgoingTransfer } from '../../../../engine/namespace/api/mirrors.js';
import { MissingList } from '../../../../engine/namespace/api/missing-files.js';
import { isDirectory } from '../../../../engine/namespace/api/modes.js';
import type { PoolPath } from '../../../../engine/namespace/api/path-store.js';
import {
  type ContentChange,
  isContent,
  type NodeAttributes,
  type NodeId,
} from '../../../../engine/namespace/api/tree-changes.js';
import { type IncompleteReport, describeIncomplete } from '../../common/results.js';
import { shown, stored } from '../../common/backup-context.js';
import type { OpenPoint } from './backup-reader.js';
import type { PointEntry } from './file-report.js';
import { OpenDirectories, outOfOrder } from './open-directories.js';

export interface PointListOptions {
  /** 1 stands for the entries of the directory. The default is no limit. */
  readonly depth?: number;
  /** Lists the directory itself first. */
  readonly withTop?: boolean;
  /** As in `BrowseScope`. */
  readonly after?: string | undefined;
}

const NOTHING = Buffer.alloc(0);

/** The buffers of attributes are views that would keep a whole batch in memory. */
function detached(attributes: NodeAttributes): NodeAttributes {
  return { ...attributes, target: Buffer.from(attributes.target), object: NOTHING, parts: NOTHING };
}

export const isValidName = (name: string): boolean => !/^\.{0,2}$|[/\0]/.test(name);

export class PointListing {
  readonly #invalid = new MissingList();

  private constructor(
    private readonly point: OpenPoint,
    private readonly outgoing: OutgoingTransfer,
    /** The directory itself, or that of the file. */
    private readonly top: PoolPath,
    readonly isFile: boolean,
  ) {}

  /** Returns undefined if the point has the path in none of its spellings. */
  static async find(point: OpenPoint, typed: PoolPath): Promise<PointListing | undefined> {
    if (!typed.every(isValidName)) return undefined;
    const path = await respell(typed, async (names) => (await point.kindAt(names)) !== undefined);
    const kind = await point.kindAt(path);
    if (kind === undefined) return undefined;
    const { outgoing } = await point.download(path);
    const isFile = kind === 'file';
    return new PointListing(point, outgoing, isFile ? path.slice(0, -1) : path, isFile);
  }

  /** @throws OperatingError ENOENT */
  static async open(point: OpenPoint, typed: PoolPath): Promise<PointListing> {
    const listing = await PointListing.find(point, typed);
    return (
      listing ??
      refuse('ENOENT', `this point in time has no ${shown(typed)}`, 'Give a path from the top of the backup.')
    );
  }

  /** Names the files and directories whose rows could not be read so far. */
  get incomplete(): IncompleteReport | undefined {
    return describeIncomplete(this.top, [this.outgoing.missing, this.#invalid], this.isFile ? [] : this.point.lacking)
      .incomplete;
  }

  /** A directory precedes its entries. */
  async *entries(options: PointListOptions = {}): AsyncGenerator<PointEntry, void, undefined> {
    for await (const item of this.#items(options, false)) {
      if (!('path' in item)) continue;
      yield item;
      // Another pool would go on with the content.
      if (this.isFile) return;
    }
  }

  /** Yields the entries in the same order, each followed by its content. It needs a repository. */
  contents(): AsyncGenerator<PointEntry | ContentChange, void, undefined> {
    return this.#items({}, true);
  }

  async *#items(
    { depth = Infinity, withTop = false, after }: PointListOptions,
    withContent: boolean,
  ): AsyncGenerator<PointEntry | ContentChange, void, undefined> {
    const { outgoing, top } = this;
    const directories = new OpenDirectories<{ path: string; depth: number }>((id) => outgoing.revisits?.(id) === true);
    // Only another pool sends a further name of a file without the attributes.
    const linked = new Map<NodeId, NodeAttributes>();
    const browsed = outgoing.browse?.({ withContent, after, enters: (_id, own) => own < depth });
    for await (const changes of browsed ?? outgoing.changes(undefined, true, true)) {
      for (const change of changes) {
        if (withContent && isContent(change)) yield change;
        if (change.kind !== 'node' && change.kind !== 'link') continue;
        const { id, place } = change;
        const attributes = change.kind === 'node' ? change.attributes : (linked.get(id) ?? outOfOrder());
        if (change.kind === 'node' && change.hasLinks) linked.set(id, detached(attributes));
        if (place.kind === 'top') {
          const path = top.length === 0 ? '' : shown(stored(top));
          directories.add(id, { path, depth: 0 });
          if (withTop && !this.isFile && path !== '') yield { path, attributes };
        } else if (place.kind === 'name') {
          const parent = directories.enter(place.parent);
          const path = `${parent.path}/${place.name}`;
          const isValid = isValidName(place.name);
          if (!isValid) this.#invalid.add({ path: path.split('/').slice(top.length + 1) });
          // Nothing at or below such a name is listed, because it could lead out of an unpacked archive.
          const level = isValid ? parent.depth : Infinity;
          if (isDirectory(attributes.mode)) directories.add(id, { path, depth: level + 1 });
          if (level < depth) yield { path, attributes };
        }
      }
    }
  }
}
