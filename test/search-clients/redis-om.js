/** redis-om: every type of field and every kind of search in its README, on hashes and on JSON. */

import assert from 'node:assert/strict';
import { EntityId, Repository, Schema, SearchError } from 'redis-om';
import { connect } from './support.js';

const FIELDS = {
  artist: { type: 'string', sortable: true },
  label: { type: 'string', caseSensitive: true },
  title: { type: 'text', sortable: true, weight: 2 },
  producer: { type: 'text', matcher: 'dm:en', stemming: false },
  year: { type: 'number', sortable: true },
  inPrint: { type: 'boolean' },
  genres: { type: 'string[]' },
  released: { type: 'date', sortable: true },
  studio: { type: 'point' },
  note: { type: 'string', indexed: false },
};

const ALBUMS = {
  a: {
    artist: 'Mushroomhead',
    label: 'Mega-Force, Inc.',
    title: 'The Righteous & The Butterfly',
    producer: 'Smith',
    year: 2014,
    inPrint: true,
    genres: ['metal', 'hard rock'],
    released: new Date('2014-05-13'),
    studio: { longitude: -81.69, latitude: 41.5 },
    note: 'signed',
  },
  b: {
    artist: 'Björk',
    title: 'Beautiful stories for ugly butterflies',
    year: 1997,
    inPrint: false,
    genres: ['pop'],
    released: new Date('1997-09-22'),
    studio: { longitude: -21.9, latitude: 64.1 },
  },
  c: { artist: 'AC/DC', title: 'Back in Black', year: 1980, inPrint: true, genres: ['hard rock'] },
};

async function repositories(url, context, schema) {
  const writer = new Repository(schema, await connect(url(), context));
  await writer.createIndex();
  return { writer, reader: new Repository(schema, await connect(url(), context)) };
}

async function albums(dataStructure, url, context) {
  const schema = new Schema(`album-${dataStructure}`, FIELDS, { dataStructure });
  const { writer, reader } = await repositories(url, context, schema);
  for (const [id, album] of Object.entries(ALBUMS)) await writer.save(id, album);
  const where = (field) => reader.search().where(field);
  const expectIds = async (search, ids) =>
    assert.equal((await search.return.allIds()).sort().join(''), ids, search.query);

  const found = await where('artist').eq('mushroomhead').return.first();
  assert.deepEqual(Object.fromEntries(Object.entries(found)), ALBUMS.a);
  assert.equal(found[EntityId], 'a');
  await expectIds(where('artist').eq('AC/DC').or('artist').eq('BJÖRK'), 'bc');
  await expectIds(where('label').eq('Mega-Force, Inc.'), 'a');
  await expectIds(where('label').eq('mega-force, inc.'), '');
  await expectIds(where('artist').not.eq('Björk').and('year').gt(1980), 'a');
  await expectIds(where('year').between(1980, 1997), 'bc');
  await expectIds(where('inPrint').is.true(), 'ac');
  await expectIds(where('inPrint').is.not.true(), 'b');
  await expectIds(where('genres').containsOneOf('hard rock', 'jazz'), 'ac');
  await expectIds(where('released').after('2000-01-01'), 'a');
  await expectIds(
    where('studio').inRadius((circle) => circle.origin(-81.7, 41.4).radius(50).miles),
    'a',
  );
  await expectIds(where('title').match('butterfly'), 'ab');
  await expectIds(where('title').match('ugly story'), 'b');
  await expectIds(where('title').match('right*'), 'a');
  await expectIds(where('title').matchExactly('beautiful stories'), 'b');
  await expectIds(where('title').match('blakc', { fuzzyMatching: true, levenshteinDistance: 2 }), 'c');
  await expectIds(where('producer').match('Smyth'), 'a');
  await expectIds(
    where('inPrint')
      .true()
      .and((search) => search.where('year').lt(1990).or('genres').contain('pop')),
    'c',
  );
  await expectIds(reader.searchRaw('@artist:{Mushroomhead} @title:righteous @year:[2000 +inf]'), 'a');
  await assert.rejects(where('title').matchExactly('the righteous').return.all(), SearchError);

  const years = (entities) => entities.map(({ year }) => year);
  assert.deepEqual(years(await reader.search().sortDescending('year').return.all({ pageSize: 2 })), [2014, 1997, 1980]);
  assert.deepEqual(years(await reader.search().sortAscending('title').return.page(1, 1)), [1997]);
  assert.equal(await reader.search().return.minId('artist'), 'c');
  assert.equal((await reader.search().return.max('released')).year, 2014);

  await writer.save('c', { ...ALBUMS.c, year: 2020 });
  await writer.remove('a');
  await expectIds(where('year').gte(2000), 'c');
  assert.equal(await reader.search().return.count(), 2);

  // A changed schema drops the index and creates it again, over the keys that exist.
  const changed = new Schema(
    schema.schemaName,
    { ...FIELDS, note: { type: 'text' } },
    { dataStructure, useStopWords: 'OFF' },
  );
  const again = await repositories(url, context, changed);
  await expectIds(again.reader.search().where('title').match('in'), 'c');
  await again.writer.dropIndex();
  await again.writer.dropIndex();
}

async function nestedPaths(url, context) {
  const schema = new Schema('studio', {
    city: { type: 'string', path: '$.address.city' },
    rooms: { type: 'number[]', path: '$.rooms[*]' },
  });
  const { writer, reader } = await repositories(url, context, schema);
  const studio = { address: { city: 'New York', zip: '10011' }, rooms: [20, 45] };
  await writer.save('a', studio);
  await writer.save('b', { address: { city: 'York' }, rooms: [30] });
  const found = await reader.search().where('city').eq('New York').and('rooms').gt(40).return.all();
  assert.deepEqual(JSON.parse(JSON.stringify(found)), [studio]);
}

export const redisOmPrograms = {
  'redis-om on hashes': (url, context) => albums('HASH', url, context),
  'redis-om on JSON': (url, context) => albums('JSON', url, context),
  'redis-om with nested paths': nestedPaths,
};
