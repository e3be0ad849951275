/** Lets a module import its style sheet, which esbuild adds to the bundle. */
declare module '*.css';
