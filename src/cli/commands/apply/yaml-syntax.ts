/**
 * Parses the syntax of a YAML document within limits. The library's `parseDocument` has none: it takes several hundred
 * bytes for each token, recurses for each level, and collects every error. This file therefore drives its stages.
 */
import { Composer, CST, Lexer, Parser, type Document, type ErrorCode, type LineCounter } from 'yaml';

/** The levels of lists and maps. A condition in the policy of a bucket has 9. */
export const YAML_DEPTH_MAX = 32;
/** The words, signs, spaces and line breaks of a file. They take up to 200 MiB, and suffice for 40,000 usual lines. */
const TOKENS_MAX = 300_000;
/** One error often causes many others, so only the first ones help. */
const ERRORS_MAX = 20;
/** A no-break space at an end of a word, or after the sign of a key or an item, as in text from a web page. */
const MISPLACED_SPACE = /(?<=^-?|:)\u00a0|\u00a0$/;

/** An error in the syntax, or the place where the text exceeds a limit. */
export interface SyntaxProblem {
  readonly offset: number;
  readonly message: string;
}

/** Ends the parsing. The problems say why. */
class Stop extends Error {}

class SyntaxReader {
  readonly problems: SyntaxProblem[] = [];
  /** No-break spaces look like spaces, but YAML takes them for a part of a word. */
  readonly misplacedSpaces: SyntaxProblem[] = [];

  read(text: string, lines: LineCounter): Document.Parsed | undefined {
    // Programs that write YAML put `null` where a person leaves the value out.
    const composer = new Composer({ schema: 'failsafe', customTags: ['null'], uniqueKeys: false });
    // The library has no option to stop after some errors, so its own collector is replaced.
    Object.assign(composer, { onError: this.#onError });
    const [document] = composer.compose(this.#tokens(text, lines), true, text.length);
    for (const { pos, code, message } of document?.errors ?? []) this.#onError(pos, code, message);
    return document;
  }

  /** @param place an offset, a range or a token */
  readonly #onError = (place: number | readonly number[] | { offset: number }, _: ErrorCode, cause: string): void => {
    const [offset = 0] = typeof place === 'object' && 'offset' in place ? [place.offset] : [place].flat();
    this.#invalid(offset, cause);
  };

  #invalid(offset: number, cause: string): void {
    if (this.problems.length === ERRORS_MAX) throw new Stop();
    // The library quotes the file, which may be one with secrets that was named by mistake.
    this.problems.push({ offset, message: `this is not valid YAML: ${cause.replace(/: ".*/s, '')}.` });
  }

  #stop(offset: number, message: string): never {
    this.problems.push({ offset, message });
    throw new Stop();
  }

  /** Yields the tokens at the top level, up to a second document. */
  *#tokens(text: string, lines: LineCounter): Generator<CST.Token> {
    let hasDocument = false;
    for (const token of this.#parse(text, lines)) {
      if (token.type === 'document' && hasDocument) {
        if (this.problems.length === 0) this.#invalid(token.offset, 'a second document begins here');
        return;
      }
      hasDocument ||= token.type === 'document';
      if (token.type === 'error') this.#invalid(token.offset, token.message);
      else yield token;
    }
  }

  *#parse(text: string, lines: LineCounter): Generator<CST.Token> {
    const parser = new Parser(lines.addNewLine);
    lines.addNewLine(0);
    let tokens = 0;
    for (const lexeme of new Lexer().lex(text)) {
      if (lexeme !== CST.SCALAR) tokens++;
      if (tokens > TOKENS_MAX) {
        this.#stop(parser.offset, `the file has more than ${TOKENS_MAX} words, signs and spaces. Divide it.`);
      }
      const space = /^[#"']/.test(lexeme) ? -1 : lexeme.search(MISPLACED_SPACE);
      if (space >= 0 && this.misplacedSpaces.length < ERRORS_MAX) {
        const message = 'this line has a no-break space (U+00A0). Replace it with an ordinary space.';
        this.misplacedSpaces.push({ offset: parser.offset + space, message });
      }
      yield* parser.next(lexeme);
      // The stack also holds the document and a scalar.
      if (parser.stack.length > YAML_DEPTH_MAX + 2) {
        this.#stop(parser.offset, `the values are nested more than ${YAML_DEPTH_MAX} deep.`);
      }
    }
    yield* parser.end();
  }
}

/**
 * Returns the root of the document, or the first problems.
 * @param lines learns where the lines begin
 */
export function parseYamlSyntax(text: string, lines: LineCounter): { root: unknown; problems: SyntaxProblem[] } {
  const reader = new SyntaxReader();
  let root: unknown;
  try {
    root = reader.read(text, lines)?.contents;
  } catch (thrown) {
    if (!(thrown instanceof Stop)) throw thrown;
  }
  return { root, problems: [...reader.misplacedSpaces, ...reader.problems] };
}
