import { Embeddings } from '@langchain/core/embeddings';
import { createClient } from 'redis';

/** Connects a client of node-redis 4, which is closed when the test ends. */
export async function connect(url, context) {
  const client = await createClient({ url }).connect();
  context.after(() => client.disconnect());
  return client;
}

export const DIMENSIONS = 26;

/** Embeds a text as the counts of its letters, so that texts with the same words are close. */
export class LetterEmbeddings extends Embeddings {
  constructor() {
    super({});
  }

  async embedQuery(text) {
    const counts = Array.from({ length: DIMENSIONS }, () => 0);
    for (const [letter] of text.toLowerCase().matchAll(/[a-z]/g)) counts[letter.charCodeAt(0) - 'a'.charCodeAt(0)]++;
    return counts;
  }

  embedDocuments(texts) {
    return Promise.all(texts.map((text) => this.embedQuery(text)));
  }
}
