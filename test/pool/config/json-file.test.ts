/** Tests reading pool definitions that were saved by an editor, or damaged in one. */
import { Buffer } from 'node:buffer';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import t from 'tap';
import { seededRandom } from '../../../src/base/async/clock.js';
import { OperatingError } from '../../../src/base/errors.js';
import { parseJsonFile } from '../../../src/pool/config/json-file.js';
import { definitionPath, readDefinition } from '../../../src/pool/config/pool-definition.js';
import { run } from '../../support/run.js';
import { PoolRig } from '../pool-rig.js';

t.test('a syntax error has a line, a column and a cause', async (t) => {
  for (const [text, message] of [
    ['', 'line 1, column 1: expected a value, but found the end of the file'],
    ['{\r\n  "a": 1,\r\n}', 'line 2, column 9: JSON allows no comma before "}"'],
    ['\uFEFF{"😀": 1 "b": 2}', 'line 1, column 9: expected "," or "}", but found a double quote'],
    ['{\r  // mine\r}', 'line 2, column 3: JSON allows no comments'],
    ['{\n"a": “b”}', 'line 2, column 6: expected a value, but found the character U+201C'],
    ['{"a": "b\n}', 'line 1, column 9: expected a closing double quote, but found the end of the line'],
    ['{"a": "C:\\disk"}', 'line 1, column 10: a backslash must be written twice'],
    ['{a: 1}', 'line 1, column 2: expected a name in double quotes, but found "a"'],
    ['{}\n}', 'line 2, column 1: expected the end of the file, but found "}"'],
    ['['.repeat(100_000), 'line 1, column 33: the values are nested too deeply'],
  ] as const) {
    t.throws(() => parseJsonFile(Buffer.from(text)), { code: 'EINVAL', message }, message);
  }
  t.throws(() => parseJsonFile(Buffer.from('{\n"a": "é"}', 'latin1')), {
    message: 'line 2, column 7: the text is not UTF-8',
  });
});

t.test('exactly the texts that JSON.parse accepts are accepted', async (t) => {
  const random = seededRandom(3);
  const good = '{"a": [1, -2.5e3, true, null, {}, []], "b\\n\\u00e9": {"c": "d"}}';
  const alphabet = ' \n\t{}[],:"\\01.-eu/a';
  const outcome = (parse: () => unknown, refusal: typeof SyntaxError | typeof OperatingError): string => {
    try {
      return JSON.stringify(parse());
    } catch (error) {
      return error instanceof refusal ? 'refused' : String(error);
    }
  };
  const different: string[] = [];
  for (let i = 0; i < 3000; i++) {
    const at = random.below(good.length);
    const text =
      good.slice(0, at) + (alphabet[random.below(alphabet.length + 3)] ?? '') + good.slice(at + random.below(3));
    const ours = outcome(() => parseJsonFile(Buffer.from(text)).value, OperatingError);
    if (ours !== outcome(() => JSON.parse(text), SyntaxError)) different.push(text);
  }
  t.same(different, []);
});

t.test('a definition', async (t) => {
  const { folders } = await PoolRig.create(t, 1);
  const file = definitionPath(folders, 'p');
  const text = (await readFile(file, 'utf8')).replace('"lastMountpoint": null', '"lastMountpoint": "/mnt/é😀"');
  const windows = text.replaceAll('\n', '\r\n');
  const saved = [windows, `\uFEFF${windows}`].flatMap((each) => [
    Buffer.from(each),
    Buffer.from(each, 'utf16le'),
    Buffer.from(each, 'utf16le').swap16(),
  ]);
  for (const bytes of saved) {
    await writeFile(file, bytes);
    t.same(await readDefinition(folders, 'p'), JSON.parse(text), `beginning with ${bytes.toString('hex', 0, 4)}`);
  }

  const line = text.split('\n').findIndex((each) => each.includes('"settings"')) + 1;
  for (const [settings, message] of [
    ['"settings": {"durability": "closed"},', `line ${line}, column 16: "settings.durability" has a wrong value`],
    ['"settings": {"colour": 1},', `line ${line}, column 16: there is no field "settings.colour"`],
    ['"settings": {},,', `line ${line}, column 18: expected a name`],
    ['', 'line 1, column 1: the field "settings" is missing'],
  ] as const) {
    await writeFile(file, text.replace('"settings": {},', settings));
    await t.rejects(readDefinition(folders, 'p'), { code: 'EINVAL', path: file, message }, message);
  }

  await rm(file);
  await run('mkfifo', [file]);
  await t.rejects(
    readDefinition(folders, 'p'),
    { code: 'EINVAL', message: /not a regular file/ },
    'a FIFO does not block',
  );
  await rm(file);
  await mkdir(file);
  await t.rejects(readDefinition(folders, 'p'), { code: 'EINVAL', message: /not a regular file/ });
  await rm(file, { recursive: true });
  await writeFile(file, text);
});
