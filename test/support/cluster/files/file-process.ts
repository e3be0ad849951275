/**
 * A process that makes system calls on mounts for a test. The test's own process will not do: it has no locks, a few
 * blocked calls fill its thread pool, and each command that it starts closes a copy of its descriptors.
 */
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { createInterface } from 'node:readline';
import { lacking } from '../../place.js';

/** A file that `fill` has written consists of lines of this length. */
export const LINE_BYTES = 32;

/** Each line of input is a call, and each line of output an answer. */
const PROGRAM = `
import errno, fcntl, json, os, signal, sys
opened = set()
def open_file(path, flags):
    fd = os.open(path, flags, 0o644)
    opened.add(fd)
    return fd
def close(fd):
    opened.remove(fd)
    os.close(fd)
def close_all():
    for fd in list(opened):
        try: close(fd)
        except OSError: pass
def read(fd):
    content = b''
    while part := os.pread(fd, 1 << 21, len(content)): content += part
    return content.decode('latin1')
def lines(fd):
    text = read(fd)
    return {'bytes': len(text), 'values': list({line.strip() for line in set(text.splitlines())})}
def interrupt(*_): raise OSError(errno.EINTR, 'interrupted')
signal.signal(signal.SIGUSR1, interrupt)
lockers = {'flock': fcntl.flock, 'fcntl': fcntl.lockf}
calls = {
    'open': open_file, 'close': close, 'closeAll': close_all, 'read': read, 'lines': lines,
    'fsync': os.fsync, 'rename': os.rename, 'unlink': os.unlink, 'mkdir': os.mkdir, 'rmdir': os.rmdir,
    'list': os.listdir,
    'size': lambda path: os.stat(path).st_size,
    'write': lambda fd, text: os.pwrite(fd, text.encode(), 0),
    'append': lambda fd, text: os.write(fd, text.encode()),
    'fill': lambda fd, value, size: os.pwrite(fd, (value.ljust(${LINE_BYTES - 1}) + '\\n').encode() * (size // ${LINE_BYTES}), 0),
    'setTimes': lambda fd, seconds: os.utime(fd, (seconds, seconds)),
    'lock': lambda fd, kind: lockers[kind](fd, fcntl.LOCK_EX),
    'tryLock': lambda fd, kind: lockers[kind](fd, fcntl.LOCK_EX | fcntl.LOCK_NB),
    'unlock': lambda fd, kind: lockers[kind](fd, fcntl.LOCK_UN),
}
for line in sys.stdin:
    name, *given = json.loads(line)
    try: answer = {'result': calls[name](*given)}
    except OSError as error: answer = {'code': errno.errorcode[error.errno]}
    print(json.dumps(answer), flush=True)
`;

export const LOCK_KINDS = ['flock', 'fcntl'] as const;
export type LockKind = (typeof LOCK_KINDS)[number];

/** The size of a file, and its distinct lines without their padding. */
export interface Lines {
  readonly bytes: number;
  readonly values: readonly string[];
}

interface Calls {
  open(path: string, flags: number): number;
  close(fd: number): null;
  /** Ignores errors. */
  closeAll(): null;
  /** Reads the whole file. */
  read(fd: number): string;
  lines(fd: number): Lines;
  /** Writes at the start of the file. */
  write(fd: number, text: string): number;
  append(fd: number, text: string): number;
  /** Writes so many bytes of lines with the value, in one call. */
  fill(fd: number, value: string, bytes: number): number;
  fsync(fd: number): null;
  setTimes(fd: number, seconds: number): null;
  size(path: string): number;
  rename(from: string, to: string): null;
  unlink(path: string): null;
  mkdir(path: string): null;
  rmdir(path: string): null;
  list(path: string): string[];
  lock(fd: number, kind: LockKind): null;
  tryLock(fd: number, kind: LockKind): null;
  unlock(fd: number, kind: LockKind): null;
}

export const lacksFileProcess = (): Promise<string | false> => lacking('python3');

export class FileProcess {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #answers: AsyncIterator<string, undefined>;

  /** @param folder lets the janitor find the process */
  constructor(folder: string) {
    this.#child = spawn('python3', ['-c', PROGRAM], { env: { ...process.env, OSTRAKA_TEST_FOLDER: folder } });
    this.#child.stdin.on('error', () => undefined);
    this.#child.stderr.pipe(process.stderr, { end: false });
    this.#answers = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
  }

  get pid(): number {
    return this.#child.pid ?? NaN;
  }

  /** @throws Error with the name of the errno as its `code` */
  async call<Name extends keyof Calls>(
    name: Name,
    ...given: Parameters<Calls[Name]>
  ): Promise<ReturnType<Calls[Name]>> {
    this.#child.stdin.write(`${JSON.stringify([name, ...given])}\n`);
    const { value: line = '{"code":"ESRCH"}' } = await this.#answers.next();
    const { result, code } = JSON.parse(line) as { result: ReturnType<Calls[Name]>; code?: string };
    if (code === undefined) return result;
    throw Object.assign(new Error(`${code}: ${name} ${given.join(' ').slice(0, 200)}`), { code });
  }

  /** Opens a file for the time of `use`. */
  async withFile<T>(path: string, flags: number, use: (fd: number) => Promise<T>): Promise<T> {
    const fd = await this.call('open', path, flags);
    try {
      return await use(fd);
    } finally {
      await this.call('close', fd);
    }
  }

  /** Sends a signal that makes a blocked call fail with EINTR. */
  interrupt(): void {
    this.#child.kill('SIGUSR1');
  }

  kill(): void {
    this.#child.kill('SIGKILL');
  }
}
