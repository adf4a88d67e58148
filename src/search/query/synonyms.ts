/** The groups of synonyms in a definition. */

import { type ByteText, foldCase } from '../../util/byte-text.ts';
import type { IndexDefinition } from './definition.ts';

/** Adds the words to the group, which need not exist. */
export function withSynonyms(definition: IndexDefinition, id: ByteText, added: readonly ByteText[]): IndexDefinition {
  const groups = new Map(definition.synonyms?.map((group) => [group.id, group]));
  groups.set(id, { id, words: [...new Set([...(groups.get(id)?.words ?? []), ...added.map(foldCase)])] });
  return { ...definition, synonyms: [...groups.values()] };
}

/** The other words of all groups that contain this word. */
export function synonymsOf({ synonyms = [] }: IndexDefinition, word: ByteText): ByteText[] {
  const all = new Set(synonyms.flatMap(({ words }) => (words.includes(word) ? words : [])));
  all.delete(word);
  return [...all];
}

/** For each word, the ids of the groups that contain it. */
export function groupsByWord({ synonyms = [] }: IndexDefinition): Map<ByteText, ByteText[]> {
  const groups = new Map<ByteText, ByteText[]>();
  for (const { id, words } of synonyms) for (const word of words) groups.set(word, [...(groups.get(word) ?? []), id]);
  return groups;
}
