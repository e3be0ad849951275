/** The entry point of `npm run docs`. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { packageRoot } from '../base/package-root.js';
import { referencePages } from './reference.js';

for (const { path, text } of await referencePages()) await writeFile(join(packageRoot, path), text);
