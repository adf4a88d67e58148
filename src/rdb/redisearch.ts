/**
 * The definitions of search indexes, which RediSearch 2.0 and later and Redis 8 save as auxiliary data of the module type
 * `ft_index0`. They are read as arguments of FT.CREATE. Everything is a part as in foreign.ts, and an integer unless a
 * type is given. A name is a string that ends with a zero byte, and an optional one follows a 1 or is a 0.
 *
 * ```
 * data       count | indexes
 * index      name | flags | count | fields | rule | [count | strings: stop words] | [count | synonyms] | timeout
 *            | count | names: aliases
 * field      name | from version 18: optional name: path | type | options | sort position
 *            | TEXT: id, f64 weight   TAG: flags, string separator   VECTOR: see `vector`   GEOSHAPE, from 23: system
 * rule       name: HASH or JSON | count | names: prefixes | optional names: filter, language field, score field,
 *            payload field | f64 score | language | from version 24: whether all keys are listed
 * synonym    name: the word | count | names: its groups
 * ```
 *
 * The dictionaries of FT.DICTADD follow the keys, under the module type `scdtype00`:
 *
 * ```
 * data       count | each: name | count | each: name: the word | f64 score
 * ```
 */

import { DamagedError } from '../util/byte-cursor.ts';
import { latin1 } from '../util/bytes.ts';
import { modulePart } from './foreign.ts';
import { doublePart, expectPart, integerPart, stringPart } from './module-parts.ts';
import type { RdbReader } from './reader.ts';

export const SEARCH_MODULE = 'ft_index0';
export const DICTIONARY_MODULE = 'scdtype00';

/** An index as the commands that create it. All text is in Latin-1, one character for each byte. */
export interface SavedIndex {
  readonly name: string;
  /** What follows the name in FT.CREATE. */
  readonly definition: readonly string[];
  /** The words of each group. */
  readonly synonyms: ReadonlyMap<string, readonly string[]>;
  readonly aliases: readonly string[];
}

export interface SavedDictionary {
  readonly name: string;
  readonly words: readonly string[];
}

/** The encoding versions that have changed the layout. */
const since = {
  FIRST: 17,
  JSON: 18,
  VECTOR_BYTES: 20,
  MULTI_VECTORS: 21,
  SHAPE_SYSTEM: 23,
  INDEX_ALL: 24,
  VAMANA: 25,
  RERANK: 27,
} as const;
const NEWEST_VERSION = 27;

const indexFlag = { OFFSETS: 1, FIELDS: 2, STOP_WORDS: 8, FREQUENCIES: 0x10, HIGHLIGHTS: 0x40 } as const;
const WIDE = 0x80;
const SYNONYMS = 0x100;
const TEMPORARY = 0x200;

const FIELD_TYPES: Readonly<Record<number, string>> = {
  1: 'TEXT',
  2: 'NUMERIC',
  4: 'GEO',
  8: 'TAG',
  16: 'VECTOR',
  32: 'GEOSHAPE',
};

/** Redis does not save which language of PHONETIC was named, because it treats them all alike. */
const FIELD_OPTIONS: readonly (readonly [bit: number, ...words: string[]])[] = [
  [0x02, 'NOSTEM'],
  [0x08, 'PHONETIC', 'dm:en'],
  [0x40, 'WITHSUFFIXTRIE'],
  [0x100, 'INDEXEMPTY'],
  [0x200, 'INDEXMISSING'],
  [0x01, 'SORTABLE'],
  [0x20, 'UNF'],
  [0x04, 'NOINDEX'],
];

/** The options above, and one that Redis derives from the path. */
const KNOWN_OPTIONS = FIELD_OPTIONS.reduce((all, [bit]) => all | bit, 0x80);
const CASE_SENSITIVE = 1;

const LANGUAGES = (
  'english arabic basque catalan chinese danish dutch finnish french german greek hindi hungarian italian indonesian ' +
  'irish lithuanian nepali norwegian portuguese romanian russian spanish swedish tamil turkish armenian serbian ' +
  'yiddish tagalog malay'
).split(' ');

const algorithm = { FLAT: 0, HNSW: 1, TIERED: 2, VAMANA: 3 } as const;
const ELEMENTS = ['FLOAT32', 'FLOAT64', 'BFLOAT16', 'FLOAT16', 'INT8', 'UINT8'];
const METRICS = ['L2', 'IP', 'COSINE'];

/** Reads all indexes of a file, up to the end of the module's data. Throws `DamagedError`. */
export function readIndexes(from: RdbReader, version: number): SavedIndex[] {
  const reader = new IndexReader(from, version);
  const indexes = readList(from, () => reader.index());
  expectPart(from, modulePart.END);
  return indexes;
}

/** Like `readIndexes`, for the dictionaries. */
export function readDictionaries(from: RdbReader): SavedDictionary[] {
  const word = (): string => {
    const text = readName(from);
    doublePart(from);
    return text;
  };
  const dictionaries = readList(from, () => ({ name: readName(from), words: readList(from, word) }));
  expectPart(from, modulePart.END);
  return dictionaries.filter(({ words }) => words.length > 0);
}

/** Reads one index, as Redis Cluster sends it with a migrating slot. Throws `DamagedError`. */
export function readIndex(from: RdbReader, version: number): SavedIndex {
  return new IndexReader(from, version).index();
}

class IndexReader {
  private readonly from: RdbReader;
  private readonly version: number;

  constructor(from: RdbReader, version: number) {
    if (!(version >= since.FIRST && version <= NEWEST_VERSION)) {
      throw new DamagedError(
        `their encoding version is ${version}, and only ${since.FIRST} to ${NEWEST_VERSION} are known`,
      );
    }
    this.from = from;
    this.version = version;
  }

  index(): SavedIndex {
    const name = this.name();
    const flags = this.integer();
    const schema = this.list(() => this.field()).flat();
    const options = [...this.rule(), ...optionsOf(flags)];
    const stopWords =
      (flags & indexFlag.STOP_WORDS) === 0
        ? []
        : counted(
            'STOPWORDS',
            this.list(() => this.string()),
          );
    const synonyms = (flags & SYNONYMS) === 0 ? new Map<string, string[]>() : this.synonyms();
    const timeoutMs = this.integer();
    if ((flags & TEMPORARY) !== 0) options.push('TEMPORARY', String(Math.ceil(timeoutMs / 1000)));
    const aliases = this.list(() => this.name());
    return { name, definition: options.concat(stopWords, 'SCHEMA', schema), synonyms, aliases };
  }

  private list<T>(read: () => T): T[] {
    return readList(this.from, read);
  }

  private field(): string[] {
    const name = this.name();
    const path = this.version >= since.JSON ? this.optionalName() : undefined;
    const type = known(FIELD_TYPES[this.integer()], `the type of the field ${name}`);
    const options = this.integer();
    if ((options & ~KNOWN_OPTIONS) !== 0) throw new DamagedError(`the field ${name} has an unknown option`);
    this.skip(1);
    const named = path === undefined ? [name] : [path, 'AS', name];
    const words = FIELD_OPTIONS.flatMap(([bit, ...option]) => ((options & bit) === 0 ? [] : option));
    return [...named, type, ...this.parameters(type), ...words];
  }

  private parameters(type: string): string[] {
    if (type === 'VECTOR') return this.vector();
    if (type === 'TEXT') {
      this.skip(1);
      return ['WEIGHT', String(doublePart(this.from))];
    }
    if (type === 'TAG') {
      const flags = (this.integer() & CASE_SENSITIVE) === 0 ? [] : ['CASESENSITIVE'];
      const separator = this.string();
      // A JSON field has no separator by default.
      return separator === '\0' ? flags : ['SEPARATOR', separator, ...flags];
    }
    if (type === 'GEOSHAPE' && this.version >= since.SHAPE_SYSTEM) this.skip(1);
    return [];
  }

  /**
   * ```
   * from version 20: bytes | algorithm | if TIERED: the real algorithm, a threshold | element | dimensions | metric
   * | from 21: whether a document has several | the algorithm's own parameters
   * ```
   */
  private vector(): string[] {
    const { version } = this;
    if (version >= since.VECTOR_BYTES) this.skip(1);
    let kind = this.integer();
    if (kind === algorithm.TIERED) {
      kind = this.integer();
      this.skip(1);
    }
    const words = ['TYPE', known(ELEMENTS[this.integer()], 'the type of a vector'), 'DIM', String(this.integer())];
    words.push('DISTANCE_METRIC', known(METRICS[this.integer()], 'the metric of a vector'));
    if (version >= since.MULTI_VECTORS) this.skip(1);
    if (kind === algorithm.FLAT) {
      if (version < since.VAMANA) this.skip(2);
      return counted('FLAT', words);
    }
    if (kind === algorithm.HNSW) {
      if (version < since.VAMANA) this.skip(1);
      for (const name of ['M', 'EF_CONSTRUCTION', 'EF_RUNTIME']) words.push(name, String(this.integer()));
      if (version >= since.VAMANA) words.push('EPSILON', String(doublePart(this.from)));
      if (version >= since.RERANK) this.skip(1);
      return counted('HNSW', words);
    }
    if (kind !== algorithm.VAMANA) throw new DamagedError('the algorithm of a vector is unknown');
    // The compression and the reduced dimensions only save memory.
    this.skip(1);
    for (const name of ['GRAPH_MAX_DEGREE', 'CONSTRUCTION_WINDOW_SIZE']) words.push(name, String(this.integer()));
    this.skip(1);
    words.push('SEARCH_WINDOW_SIZE', String(this.integer()), 'EPSILON', String(doublePart(this.from)));
    return counted('SVS-VAMANA', words);
  }

  private rule(): string[] {
    const words = ['ON', this.name()].concat(
      counted(
        'PREFIX',
        this.list(() => this.name()),
      ),
    );
    for (const option of ['FILTER', 'LANGUAGE_FIELD', 'SCORE_FIELD', 'PAYLOAD_FIELD']) {
      const value = this.optionalName();
      if (value !== undefined) words.push(option, value);
    }
    words.push('SCORE', String(doublePart(this.from)));
    const language = this.integer();
    // Releases with the first version numbered the languages in two ways.
    const isCertain = this.version > since.FIRST || language === 0;
    words.push('LANGUAGE', known(isCertain ? LANGUAGES[language] : undefined, 'the language of an index'));
    if (this.version >= since.INDEX_ALL) this.skip(1);
    return words;
  }

  private synonyms(): Map<string, string[]> {
    return synonymGroups(this.list(() => [this.name(), this.list(() => this.name())] as const));
  }

  private integer(): number {
    return Number(integerPart(this.from));
  }

  private skip(integers: number): void {
    for (let i = 0; i < integers; i++) integerPart(this.from);
  }

  private string(): string {
    return latin1(stringPart(this.from));
  }

  private name(): string {
    return readName(this.from);
  }

  private optionalName(): string | undefined {
    return this.integer() === 0 ? undefined : this.name();
  }
}

function readList<T>(from: RdbReader, read: () => T): T[] {
  const items: T[] = [];
  for (let left = integerPart(from); left > 0n; left--) items.push(read());
  return items;
}

function readName(from: RdbReader): string {
  const text = latin1(stringPart(from));
  return text.endsWith('\0') ? text.slice(0, -1) : text;
}

/** Turns the groups of each word into the words of each group. */
export function synonymGroups(words: Iterable<readonly [string, readonly string[]]>): Map<string, string[]> {
  const groups = new Map<string, string[]>();
  for (const [word, ids] of words) {
    for (const id of ids) {
      if (!groups.has(id)) groups.set(id, []);
      groups.get(id)?.push(word);
    }
  }
  return groups;
}

/** Returns an option of FT.CREATE that takes a list. */
export function counted(option: string, words: readonly string[]): string[] {
  return [option, String(words.length)].concat(words);
}

function optionsOf(flags: number): string[] {
  const lacks = (flag: number): boolean => (flags & flag) === 0;
  return Object.entries({
    MAXTEXTFIELDS: !lacks(WIDE),
    NOOFFSETS: lacks(indexFlag.OFFSETS),
    NOHL: lacks(indexFlag.HIGHLIGHTS) && !lacks(indexFlag.OFFSETS),
    NOFIELDS: lacks(indexFlag.FIELDS),
    NOFREQS: lacks(indexFlag.FREQUENCIES),
  }).flatMap(([option, isSet]) => (isSet ? [option] : []));
}

function known(name: string | undefined, what: string): string {
  if (name === undefined) throw new DamagedError(`${what} is unknown`);
  return name;
}
