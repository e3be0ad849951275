/** Runs a program that holds a shared mapping of a file, so that a test can leave a dirty page in the kernel. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Teardown } from './pool.js';

const PROGRAM = `
import mmap, os, sys
mapping = mmap.mmap(os.open(sys.argv[1], os.O_RDWR), 0)
mapping.read(1)
print(flush=True)
for line in sys.stdin.buffer:
    mapping[: len(line) - 1] = line[:-1]
    print(flush=True)
`;

export interface MappedFile {
  /** Replaces the first bytes of the file. */
  change(text: string): Promise<void>;
  /** Lets the program exit. */
  end(): Promise<void>;
}

export async function mapFile(t: Teardown, path: string): Promise<MappedFile> {
  const child = spawn('python3', ['-c', PROGRAM, path], { stdio: ['pipe', 'pipe', 'inherit'] });
  t.teardown(() => void child.kill());
  await once(child.stdout, 'data');
  return {
    async change(text) {
      child.stdin.write(`${text}\n`);
      await once(child.stdout, 'data');
    },
    async end() {
      child.stdin.end();
      await once(child, 'exit');
    },
  };
}
