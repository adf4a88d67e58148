/** LangGraph: a graph that keeps its state in the checkpointers, and the store with and without embeddings. */

import assert from 'node:assert/strict';
import { Annotation, Command, interrupt, START, StateGraph } from '@langchain/langgraph';
import { RedisSaver } from '@langchain/langgraph-checkpoint-redis';
import { ShallowRedisSaver } from '@langchain/langgraph-checkpoint-redis/shallow';
import { RedisStore } from '@langchain/langgraph-checkpoint-redis/store';
import { DIMENSIONS, LetterEmbeddings } from './support.js';

const State = Annotation.Root({ log: Annotation({ reducer: (a, b) => [...a, ...b], default: () => [] }) });

/** A graph that stops to ask a question. Each has its own connection, as if it were another process. */
async function graphAt(Saver, url, context) {
  const checkpointer = await Saver.fromUrl(url());
  context.after(() => checkpointer.end());
  return new StateGraph(State)
    .addNode('greet', () => ({ log: ['hello'] }))
    .addNode('ask', () => ({ log: [interrupt('name?')] }))
    .addEdge(START, 'greet')
    .addEdge('greet', 'ask')
    .compile({ checkpointer });
}

async function collect(items) {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

async function checkpoints(url, context) {
  const [first, second] = [await graphAt(RedisSaver, url, context), await graphAt(RedisSaver, url, context)];
  const config = { configurable: { thread_id: 'user-1@example.com' } };
  await first.invoke({ log: ['start'] }, config);
  await first.invoke({ log: ['other'] }, { configurable: { thread_id: 'user-2' } });
  assert.deepEqual((await second.getState(config)).next, ['ask']);
  assert.deepEqual((await second.invoke(new Command({ resume: 'Ada' }), config)).log, ['start', 'hello', 'Ada']);

  const steps = async (options) =>
    (await collect(first.getStateHistory(config, options))).map(({ metadata }) => metadata.step);
  assert.deepEqual(await steps(), [2, 1, 0, -1]);
  assert.deepEqual(await steps({ limit: 2 }), [2, 1]);
  assert.deepEqual(await steps({ filter: { source: 'input' } }), [-1]);
  assert.deepEqual(await steps({ filter: { step: 1 } }), [1]);

  await second.checkpointer.deleteThread(config.configurable.thread_id);
  assert.deepEqual(await steps(), []);
}

async function shallowCheckpoints(url, context) {
  const [first, second] = [
    await graphAt(ShallowRedisSaver, url, context),
    await graphAt(ShallowRedisSaver, url, context),
  ];
  const config = { configurable: { thread_id: 'shallow' } };
  await first.invoke({ log: [] }, config);
  assert.deepEqual((await second.invoke(new Command({ resume: 'Ada' }), config)).log, ['hello', 'Ada']);
  assert.equal((await collect(first.checkpointer.list(config, { filter: { source: 'loop' } }))).length, 1);
}

async function store(url, context) {
  const index = { dims: DIMENSIONS, embed: new LetterEmbeddings(), distanceType: 'cosine', fields: ['text'] };
  const writer = await RedisStore.fromConnString(url(), { index, ttl: { defaultTTL: 60 } });
  const reader = await RedisStore.fromConnString(url(), { index });
  context.after(() => Promise.all([writer.close(), reader.close()]));
  const keys = (items) => items.map(({ key }) => key);
  const namespace = ['memories', 'user-123'];

  await writer.put(namespace, 'food:1', { text: 'pizza', rank: 1 });
  await writer.put(namespace, 'sport 1', { text: 'tennis', rank: 2 });
  await writer.put(['notes', 'user-9'], 'food:1', { text: 'pizza pizza' });
  await writer.put(namespace, 'food:1', { text: 'pizza and pasta', rank: 3 });
  assert.deepEqual((await reader.get(namespace, 'food:1')).value, { text: 'pizza and pasta', rank: 3 });
  assert.equal(await reader.get(namespace, 'food'), null);
  assert.deepEqual(keys(await reader.search(['memories'])), ['sport 1', 'food:1']);
  assert.deepEqual(keys(await reader.search(namespace, { filter: { rank: { $gt: 2 } } })), ['food:1']);

  const nearest = await reader.search(['memories'], { query: 'tennis', limit: 5 });
  assert.deepEqual(keys(nearest), ['sport 1', 'food:1']);
  assert.equal(nearest[0].score, 1);
  assert.deepEqual(await reader.listNamespaces({ maxDepth: 1 }), [['memories'], ['notes']]);

  await writer.delete(namespace, 'sport 1');
  const { totalDocuments, vectorDocuments, indexInfo } = await reader.getStatistics();
  assert.deepEqual([totalDocuments, vectorDocuments, Number(indexInfo.numDocs)], [2, 2, 2]);
}

export const langgraphPrograms = {
  'the checkpointer of LangGraph': checkpoints,
  'the shallow checkpointer of LangGraph': shallowCheckpoints,
  'the store of LangGraph': store,
};
