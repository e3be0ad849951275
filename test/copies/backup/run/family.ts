/** The files of a family, with what happens to them on an ordinary day, and with the ways to lose them. */
import { must } from '../../../../src/base/assert.js';
import type { Random } from '../../../../src/base/async/clock.js';
import { O_RDWR, pattern, type Pool, ROOT, root, writeFile } from '../../../engine/namespace/fixture.js';

const PLAIN = { noReplace: false, exchange: false };
const FILE_BYTES = 100;
const GENERATIONS = 7;

export interface FileName {
  readonly parent: number;
  readonly name: string;
}

type TopFolder = 'photos' | 'documents' | 'inbox' | 'laptop' | 'dumps' | 'camera' | 'machines';

export class Family {
  photos: FileName[] = [];
  documents: FileName[] = [];
  readonly #tops = new Map<TopFolder, number>();
  readonly #laptop: number[] = [];
  readonly #directories = new Map<string, number>();
  #serial = 0;

  constructor(
    private readonly namespace: Pool['namespace'],
    private readonly random: Random,
  ) {}

  async begin(): Promise<void> {
    for (const name of ['photos', 'documents', 'inbox', 'laptop', 'dumps', 'camera', 'machines'] as const) {
      this.#tops.set(name, await this.#mkdir(ROOT, name));
    }
    for (let album = 0; album < 4; album++) {
      this.photos.push(...(await this.#fill(await this.#mkdir(this.#top('photos'), `album ${album}`), 40)));
    }
    this.documents = await this.#fill(this.#top('documents'), 70);
    await this.write({ parent: this.#top('machines'), name: 'database' }, 40_000);
    await this.write({ parent: this.#top('machines'), name: 'image' }, 60_000);
    for (let day = -GENERATIONS; day < 0; day++) await this.#rotate(day);
  }

  async live(day: number): Promise<void> {
    const { namespace, random } = this;
    await this.#rotate(day);
    const machines = this.#top('machines');
    await this.overwrite({ parent: machines, name: 'database' }, day % 2 === 0);
    await this.write({ parent: machines, name: 'image.new' }, 60_000);
    await namespace.rename(machines, 'image.new', machines, 'image', PLAIN, root);

    const edited = must(this.documents[random.below(this.documents.length)], 'one');
    await this.remove(edited);
    await this.write(edited);
    if (day % 30 === 3) await this.#importPhotos(day);
    if (day % 90 === 20) await this.#renamePhotos();
    if (day % 90 === 40) await this.#touchPhotos();
  }

  /** Most pictures of a card are kept, and the others are deleted. */
  async #importPhotos(day: number): Promise<void> {
    const inbox = this.#top('inbox');
    const album = await this.#mkdir(this.#top('photos'), `day ${day}`);
    for (const [at, file] of (await this.#fill(inbox, 12)).entries()) {
      if (at % 3 === 0) {
        await this.remove(file);
        continue;
      }
      await this.namespace.rename(inbox, file.name, album, file.name, PLAIN, root);
      this.photos.push({ parent: album, name: file.name });
    }
  }

  async #renamePhotos(): Promise<void> {
    for (const [at, { parent, name }] of this.photos.entries()) {
      const renamed = { parent, name: `${this.#serial++}.jpg` };
      await this.namespace.rename(parent, name, parent, renamed.name, PLAIN, root);
      this.photos[at] = renamed;
    }
  }

  async #touchPhotos(): Promise<void> {
    const mtime = { seconds: this.#serial++, nanoseconds: 0 };
    for (const file of this.photos) await this.namespace.setattr(await this.#inoOf(file), { mtime, mode: 0o640 }, root);
  }

  /** Adds the generation of a day to three folders, and removes the oldest. */
  async #rotate(day: number): Promise<void> {
    const { namespace } = this;
    const laptop = this.#top('laptop');
    const dumps = this.#top('dumps');
    const camera = this.#top('camera');
    const linked = await this.#mkdir(laptop, `day ${day}`);
    for (let at = 0; at < 12; at++) {
      const known = this.#laptop[at];
      if (known !== undefined && at !== day % 12) await namespace.link(known, linked, String(at), root);
      else this.#laptop[at] = await this.write({ parent: linked, name: String(at) });
    }
    const copied = await this.#mkdir(dumps, `day ${day}`);
    for (let at = 0; at < 12; at++) await this.write({ parent: copied, name: String(at) });
    for (let at = 0; at < 12; at++) await this.write({ parent: camera, name: `${day}-${at}.mp4` });

    const oldest = day - GENERATIONS;
    if (oldest < -GENERATIONS) return;
    for (let at = 0; at < 12; at++) await this.remove({ parent: camera, name: `${oldest}-${at}.mp4` });
    for (const top of [laptop, dumps]) {
      const parent = must(this.#directories.get(`${top}/day ${oldest}`), 'it was made');
      for (let at = 0; at < 12; at++) await this.remove({ parent, name: String(at) });
      await namespace.rmdir(top, `day ${oldest}`, root);
    }
  }

  #top(name: TopFolder): number {
    return must(this.#tops.get(name), name);
  }

  async #mkdir(parent: number, name: string): Promise<number> {
    const { ino } = await this.namespace.mkdir(parent, name, 0o755, root);
    this.#directories.set(`${parent}/${name}`, ino);
    return ino;
  }

  async #fill(parent: number, count: number): Promise<FileName[]> {
    const files = Array.from({ length: count }, () => ({ parent, name: `${this.#serial++}.jpg` }));
    for (const file of files) await this.write(file);
    return files;
  }

  async #inoOf({ parent, name }: FileName): Promise<number> {
    return must(await this.namespace.metadataStore.dirent(parent, name), name).ino;
  }

  write({ parent, name }: FileName, bytes = FILE_BYTES): Promise<number> {
    this.#serial++;
    return writeFile(this.namespace, parent, name, pattern(bytes, this.#serial));
  }

  async remove({ parent, name }: FileName): Promise<void> {
    await this.namespace.unlink(parent, name, root);
  }

  /** Changes the first bytes of a file. */
  async overwrite(file: FileName, keepsTime: boolean): Promise<void> {
    const { namespace } = this;
    const ino = await this.#inoOf(file);
    const { mtime } = await namespace.getattr(ino);
    const handle = await namespace.open(ino, O_RDWR, root);
    this.#serial++;
    await namespace.write(ino, handle, 0, pattern(16, this.#serial), root);
    await namespace.flush(ino, handle);
    await namespace.release(ino, handle);
    if (keepsTime) await namespace.setattr(ino, { mtime }, root);
  }

  async replace(file: FileName, name: string): Promise<FileName> {
    const other = { parent: file.parent, name };
    await this.write(other);
    await this.remove(file);
    return other;
  }

  newName(): string {
    return `x${this.#serial++}`;
  }
}

export interface Attack {
  readonly name: string;
  readonly folders: readonly ('photos' | 'documents')[];
  readonly days: number;
  /** Returns the name that is left of the file. */
  harm(family: Family, file: FileName): Promise<FileName | undefined>;
}

const deleting: Attack['harm'] = async (family, file) => void (await family.remove(file));
const inPlace: Attack['harm'] = (family, file) => family.overwrite(file, true).then(() => file);
const withExtension: Attack['harm'] = (family, file) => family.replace(file, `${file.name}.locked`);
const withRandomName: Attack['harm'] = (family, file) => family.replace(file, family.newName());

export const ATTACKS: readonly Attack[] = [
  { name: 'a slow attack on files that were just imported', folders: ['photos'], days: 6, harm: withExtension },
  { name: 'all photos are deleted', folders: ['photos'], days: 1, harm: deleting },
  { name: 'the documents keep their size and time', folders: ['documents'], days: 1, harm: inPlace },
  { name: 'the photos are deleted little by little', folders: ['photos'], days: 12, harm: deleting },
  { name: 'everything gets an extension', folders: ['photos', 'documents'], days: 1, harm: withExtension },
  { name: 'a slow attack keeps size and time', folders: ['photos', 'documents'], days: 14, harm: inPlace },
  { name: 'a slow attack leaves no name', folders: ['photos'], days: 10, harm: withRandomName },
];
