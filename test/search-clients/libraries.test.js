/** Libraries that need JSON.* and FT.*, unmodified, on one node and on three. Run them with `npm run check -- search-clients`. */

import { after, before, describe, test } from 'node:test';
import { startCluster } from '../../dist/test/support/cluster-process.js';
import { startKvorum } from '../../dist/test/support/server-process.js';
import { langchainPrograms } from './langchain.js';
import { langgraphPrograms } from './langgraph.js';
import { redisOmPrograms } from './redis-om.js';

/** A program gets a function that returns the URL of the next node, so that it writes at one node and searches at another. */
const programs = Object.entries({ ...redisOmPrograms, ...langgraphPrograms, ...langchainPrograms });
const flags = ['--appendfsync', 'no'];

describe('on one node', () => {
  let server;

  before(async () => {
    server = await startKvorum({ flags });
  });

  after(() => server.stop());

  for (const [name, program] of programs) {
    test(name, { timeout: 60_000 }, (context) => program(() => `redis://127.0.0.1:${server.port}`, context));
  }
});

describe('on three nodes', () => {
  let cluster;
  let next = 0;

  before(async () => {
    cluster = await startCluster({ nodes: 3, flags });
  });

  after(() => cluster.stop());

  for (const [name, program] of programs) {
    test(name, { timeout: 120_000 }, (context) =>
      program(() => `redis://127.0.0.1:${cluster.node(next++ % 3).port}`, context),
    );
  }
});
