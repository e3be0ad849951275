import js from '@eslint/js';
import tseslint from 'typescript-eslint';

/** Passing an error to one of these does not examine it for a programmer error. */
const NO_HANDLERS = new Set(['String', 'push', 'isErrno']);

/**
 * A handler must throw what it caught or pass it to a function, so that a programmer error reaches src/base/bugs.ts.
 */
const keepBugs = {
  meta: {
    messages: {
      lost: 'This handler would swallow a programmer error. Call crashOnBug(error) first, or use a handler from src/base/expected-errors.ts.',
      settled: 'Promise.allSettled would swallow a programmer error. Use allSettled from src/base/errors.ts.',
    },
  },
  create(context) {
    const passesOn = ({ identifier: { parent } }) =>
      parent.type === 'ThrowStatement' ||
      (parent.type === 'CallExpression' && !NO_HANDLERS.has(parent.callee.name ?? parent.callee.property?.name));
    const check = (node) => {
      const [caught] = context.sourceCode.getDeclaredVariables(node);
      if (!caught?.references.some(passesOn)) context.report({ node, messageId: 'lost' });
    };
    return {
      CatchClause: check,
      'CallExpression[callee.property.name="catch"] > ArrowFunctionExpression': check,
      'CallExpression[callee.property.name="then"] > ArrowFunctionExpression:nth-child(2)': check,
      'MemberExpression[object.name="Promise"][property.name="allSettled"]': (node) =>
        context.report({ node, messageId: 'settled' }),
    };
  },
};

/** The methods that change an array, and those that change a map or a set. */
const ARRAY_CHANGES = '/^(push|unshift|pop|shift|splice)$/';
const COLLECTION_CHANGES = '/^(add|set|delete)$/';

/** Returns "condition" or "argument" if an expression lies in one within its own statement and function. */
function placeOf(expression) {
  let place;
  for (let node = expression; !/Statement|Declaration|Function/.test(node.type); node = node.parent) {
    const { test, discriminant, arguments: args } = node.parent;
    if (node === test || node === discriminant) return 'condition';
    if (args?.includes(node)) place = 'argument';
  }
  return place;
}

/** A side effect gets a statement of its own, where a reader sees it. */
const visibleEffects = {
  meta: { messages: { hidden: 'Move this step out of the {{place}}, and name its result.' } },
  create(context) {
    const forbidIn = (places) => (node) => {
      const place = placeOf(node);
      if (places.includes(place)) context.report({ node, messageId: 'hidden', data: { place } });
    };
    const forbidInBoth = forbidIn(['condition', 'argument']);
    const forbidInCondition = forbidIn(['condition']);
    return {
      'AssignmentExpression, UpdateExpression, UnaryExpression[operator="delete"]': forbidInBoth,
      [`CallExpression[callee.property.name=${ARRAY_CHANGES}]`]: forbidInBoth,
      [`CallExpression[callee.property.name=${COLLECTION_CHANGES}]`]: forbidInCondition,
      'CallExpression[callee.property.name="catch"]': forbidInCondition,
    };
  },
};

const PACKED_LINES = [
  {
    selector: 'VariableDeclarator[id.type="ArrayPattern"] > ArrayExpression.init[elements.length>1]',
    message: 'Give each variable a declaration of its own.',
  },
  {
    selector: 'VariableDeclarator[id.type="ArrayPattern"] > TSAsExpression.init > ArrayExpression[elements.length>1]',
    message: 'Give each variable a declaration of its own.',
  },
  {
    selector: 'AssignmentExpression[left.type="ArrayPattern"] > ArrayExpression.right[elements.length>1]',
    message: 'Give each assignment a statement of its own.',
  },
  {
    selector: ':matches(SpreadElement, JSXSpreadAttribute) > :matches(ArrayExpression, ObjectExpression)',
    message: 'Write the elements of this literal in place.',
  },
];

export default tseslint.config(
  {
    ignores: [
      'dist/',
      'node_modules/',
      'build/',
      'native/*/build/',
      '.build-*/',
      '.tap/',
      'types/',
      'eslint.config.js',
    ],
  },
  js.configs.recommended,
  ...tseslint.configs.recommendedTypeChecked,
  { languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname } } },
  {
    rules: {
      '@typescript-eslint/no-floating-promises': 'error',
      '@typescript-eslint/no-misused-promises': 'error',
      '@typescript-eslint/no-unused-vars': ['error', { ignoreUsingDeclarations: true }],
      '@typescript-eslint/no-explicit-any': 'error',
      '@typescript-eslint/switch-exhaustiveness-check': ['error', { considerDefaultExhaustiveForUnions: true }],
      '@typescript-eslint/consistent-type-imports': 'error',
      // The index's and the disks' interfaces are asynchronous by contract, also where one implementation needs no
      // await.
      '@typescript-eslint/require-await': 'off',
      '@typescript-eslint/prefer-promise-reject-errors': 'off',
      eqeqeq: ['error', 'always'],
    },
  },
  {
    name: 'one step a line',
    plugins: { local: { rules: { 'keep-bugs': keepBugs, 'visible-effects': visibleEffects } } },
    rules: {
      curly: ['error', 'multi-line', 'consistent'],
      'local/visible-effects': 'error',
      'no-multi-assign': 'error',
      'no-nested-ternary': 'error',
      'no-restricted-syntax': ['error', ...PACKED_LINES],
      'no-sequences': ['error', { allowInParentheses: false }],
      'one-var': ['error', 'never'],
    },
  },
  { files: ['bin/*.js'], ...tseslint.configs.disableTypeChecked },
  // tap's runner waits for its subtests itself.
  {
    files: ['test/**/*.ts'],
    rules: {
      '@typescript-eslint/no-floating-promises': [
        'error',
        { allowForKnownSafePromises: [{ from: 'package', name: 'PromiseWithSubtest', package: '@tapjs/core' }] },
      ],
    },
  },
  {
    files: ['src/**/*.ts'],
    // A programmer error in the browser endangers no data.
    ignores: ['src/base/errors.ts', 'src/web/**'],
    rules: { 'local/keep-bugs': 'error' },
  },
  // Only these may read the real clock, set real timers or draw real randomness; everything else gets them from base/.
  {
    files: ['src/**/*.ts'],
    ignores: ['src/base/**', 'src/cli/**', 'src/web/**'],
    rules: {
      'no-restricted-globals': ['error', 'setTimeout', 'setInterval', 'setImmediate'],
      'no-restricted-properties': [
        'error',
        { object: 'Date', property: 'now' },
        { object: 'Math', property: 'random' },
      ],
    },
  },
);
