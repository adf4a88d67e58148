/** LangChain: both vector stores, with each kind of filter. */

import assert from 'node:assert/strict';
import { FluentRedisVectorStore, Geo, Num, RedisVectorStore, Tag, Text } from '@langchain/redis';
import { connect, LetterEmbeddings } from './support.js';

const DOCUMENTS = [
  { pageContent: 'apple pie', metadata: { kind: 'cake', price: 4, about: 'baked daily', shop: [13.4, 52.5] } },
  {
    pageContent: 'apple juice',
    metadata: { kind: 'soft-drink', price: 2, about: 'pressed cold', shop: [2.35, 48.85] },
  },
  { pageContent: 'rhubarb crumb', metadata: { kind: 'cake', price: 6, about: 'baked on Sundays', shop: [13.4, 52.5] } },
];

/** Adds the documents in two calls: the store numbers its keys by the count that FT.INFO gives. */
async function filled(Store, options, url, context) {
  const open = async () =>
    new Store(new LetterEmbeddings(), { redisClient: await connect(url(), context), ...options });
  const [writer, reader] = [await open(), await open()];
  await writer.addDocuments(DOCUMENTS.slice(0, 2));
  await reader.addDocuments(DOCUMENTS.slice(2));
  return { writer, reader };
}

function contents(results) {
  return results.map((result) => (Array.isArray(result) ? result[0] : result).pageContent);
}

async function vectorStore(url, context) {
  const { writer, reader } = await filled(RedisVectorStore, { indexName: 'menu' }, url, context);
  const results = await reader.similaritySearchWithScore('apple pie', 10);
  assert.deepEqual(contents(results), ['apple pie', 'apple juice', 'rhubarb crumb']);
  assert.deepEqual([results[0][0].metadata, results[0][1]], [DOCUMENTS[0].metadata, 0]);
  assert.deepEqual(contents(await reader.asRetriever(1).invoke('rhubarb')), ['rhubarb crumb']);
  assert.deepEqual(contents(await reader.similaritySearch('apple', 5, ['daily', 'nightly'])), []);
  assert.deepEqual(contents(await reader.similaritySearch('apple', 5, '*sundays*')), ['rhubarb crumb']);

  await writer.delete({ ids: ['0'] });
  assert.deepEqual(contents(await reader.similaritySearch('apple pie', 1)), ['apple juice']);
  await writer.delete({ deleteAll: true });
  assert.equal(await reader.checkIndexExists(), false);
  assert.deepEqual(await reader.redisClient.keys('doc:menu:*'), []);
}

async function customSchema(url, context) {
  const schema = { kind: { type: 'TAG' }, price: { type: 'NUMERIC', SORTABLE: true }, about: { type: 'TEXT' } };
  const { reader } = await filled(RedisVectorStore, { indexName: 'typed', customSchema: schema }, url, context);
  const vector = await reader.embeddings.embedQuery('apple pie');
  const search = async (filter) => contents(await reader.similaritySearchVectorWithScoreAndMetadata(vector, 5, filter));
  assert.deepEqual(await search({ kind: 'cake', price: { min: 5 } }), ['rhubarb crumb']);
  assert.deepEqual(await search({ kind: ['soft-drink', 'soup'] }), ['apple juice']);
  assert.deepEqual(await search({ about: 'baking' }), ['apple pie', 'rhubarb crumb']);
}

async function fluentFilters(url, context) {
  const types = { kind: 'tag', price: 'numeric', about: 'text', shop: 'geo' };
  const schema = Object.entries(types).map(([name, type]) => ({ name, type }));
  const { reader } = await filled(FluentRedisVectorStore, { indexName: 'fluent', customSchema: schema }, url, context);
  const search = async (filter) => contents(await reader.similaritySearch('apple pie', 5, filter));
  assert.deepEqual(await search(Tag('kind').eq('cake').and(Num('price').lt(5))), ['apple pie']);
  assert.deepEqual(await search(Tag('kind').ne('cake').or(Num('price').gte(6))), ['apple juice', 'rhubarb crumb']);
  assert.deepEqual(await search(Text('about').eq('baked daily')), ['apple pie']);
  assert.deepEqual(await search(Text('about').fuzzy('presed')), ['apple juice']);
  assert.deepEqual(await search(Text('about').wildcard('sun*')), ['rhubarb crumb']);
  assert.deepEqual(await search(Geo('shop').within(2.3, 48.8, 20, 'km')), ['apple juice']);
}

export const langchainPrograms = {
  'the vector store of LangChain': vectorStore,
  'the vector store of LangChain with a schema': customSchema,
  'the fluent vector store of LangChain': fluentFilters,
};
