/** Converts the name of a field from camelCase to the snake_case that JSON output uses. */

export function snakeCase(name: string): string {
  return name.replace(/(?<=[a-z\d])[A-Z]/g, (capital) => `_${capital.toLowerCase()}`);
}
