/** Works on the text of JSON, because parsing and serialising it would round large integers and turn 13.0 into 13. */

const TOKEN = /"(?:\\.|[^"\\])*"|\{\}|\[\]|[{}[\],:]/g;

/** Requires: the text has no white space between its tokens, as in a reply of JSON.GET. */
export function indented(json: string): string {
  let depth = 0;
  const lineBreak = (): string => `\n${'  '.repeat(depth)}`;
  return json.replaceAll(TOKEN, (token) => {
    if (token === '{' || token === '[') depth++;
    if (token === '}' || token === ']') depth--;
    if (token === '{' || token === '[' || token === ',') return token + lineBreak();
    if (token === '}' || token === ']') return lineBreak() + token;
    return token === ':' ? ': ' : token;
  });
}

/** Returns the only match in the reply to a JSONPath, or undefined if there are none or several. */
export function onlyMatch(matches: string): string | undefined {
  return (JSON.parse(matches) as unknown[]).length === 1 ? matches.slice(1, -1) : undefined;
}
