/** Finds the commands in a page's console blocks, and the output that the page shows for each. */
import { must } from '../../../src/base/assert.js';

export interface Example {
  /** The name before the prompt, as in `vault$ ls`. It is empty for a plain `$`. */
  readonly machine: string;
  /** The indentation of the block, which may be in a list. */
  readonly indent: string;
  command: string;
  /** The number of the command's last line in the page. */
  line: number;
  readonly output: string[];
}

/** A command continues after a backslash, a pipe or `&&`, and until the end of a here-document. */
function isUnfinished(command: string): boolean {
  const delimiter = /(?<!<)<< ?'?(\w+)/.exec(command)?.[1];
  if (delimiter !== undefined) {
    return !command.endsWith(`\n${delimiter}`);
  }
  return /(\\|\||&&)$/.test(command);
}

export function parseExamples(page: string): Example[] {
  const examples: Example[] = [];
  for (const block of page.matchAll(/^( *)```console\n([^]*?)\n *```$/gm)) {
    const [, indent = '', body = ''] = block;
    let line = page.slice(0, block.index).split('\n').length;
    let current: Example | undefined;
    for (const indented of body.split('\n')) {
      line += 1;
      const text = indented.slice(indent.length);
      const prompted = /^([\w-]*)\$ (.*)/.exec(text);
      if (current !== undefined && isUnfinished(current.command)) {
        current.command += `\n${text}`;
        current.line = line;
      } else if (prompted !== null) {
        const [, machine = '', command = ''] = prompted;
        current = { machine, indent, command, line, output: [] };
        examples.push(current);
      } else {
        must(current, `the block at line ${line} begins with a command`).output.push(text);
      }
    }
  }
  return examples;
}
