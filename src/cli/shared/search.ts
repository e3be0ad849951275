/** What `snapshot find` and `backup find` have in common. */
export const PATTERN_ABOUT = 'a part of a name, or a name or a path with the wildcards of .gitignore';

export const IGNORE_CASE = { '-i, --ignore-case': 'let a path match in any case too, as a name always does' } as const;

export const PATTERN_HELP = `A word matches the names that contain it. A pattern with wildcards matches whole
names at any depth, and one with a slash inside begins at the top. A directory
that such a pattern matches is listed with its contents. If nothing matches, the
exit code is 3.`;
