/** The names of the tools that work on a data directory. */

const toolNames = ['check', 'dump', 'repair'] as const;
export type ToolName = (typeof toolNames)[number];

export function isToolName(word: string | undefined): word is ToolName {
  return toolNames.some((name) => name === word);
}
