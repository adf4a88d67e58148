/** Parses the arguments of FT.AGGREGATE, and checks that each step uses only properties that its rows can have. */

import { ArgumentReader, badArguments } from '../query/argument-reader.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { compileSearch, distanceNames } from '../query/compile.ts';
import { attributeNamed, type IndexDefinition } from '../query/definition.ts';
import { parseQueryOption, type QueryOptions } from '../query/request-parser.ts';
import { notSupported, SearchError } from '../query/search-error.ts';
import { compileExpression, type Evaluate } from './expression.ts';
import { MAX_PARTS } from './limits.ts';
import { compileLoad, KEY_PROPERTY, type Load, SCORE_PROPERTY } from './loads.ts';
import type { Aggregation, CursorOptions, GroupStep, LimitStep, SortStep, Step } from './plan.ts';
import { REDUCERS } from './reducers.ts';
import type { Search, SearchRequest } from '../query/search.ts';

/** From this dialect on, a JSON path yields an array of all its matches. */
const ARRAY_DIALECT = 3;

/** The rows that a SORTBY keeps if neither MAX nor LIMIT says how many, as in Redis. */
const DEFAULT_SORTED_ROWS = 10;

type Compile = (definition: IndexDefinition, request: SearchRequest) => Search;

/** What another command that has a pipeline adds to it. */
interface Extension {
  /** Consumes the next option and returns true, if it is one of that command. */
  option(reader: ArgumentReader): boolean;
  /** The properties that the command gives to the rows. */
  properties(): readonly ByteText[];
}

/** Parses the arguments after the query, which `defaults` contains. Throws `SearchError` and `JsonError`. */
export function parseAggregation(
  definition: IndexDefinition,
  defaults: QueryOptions,
  words: readonly ByteText[],
  compile: Compile = compileSearch,
  extension?: Extension,
): Aggregation {
  return new AggregateParser(definition, defaults, words).parse(compile, extension);
}

/** A step that is completed when all arguments have been read, because PARAMS comes last. */
type PendingStep = () => Step;

class AggregateParser {
  private readonly definition: IndexDefinition;
  private readonly options: QueryOptions;
  private readonly words: readonly ByteText[];
  private readonly reader: ArgumentReader;
  private readonly pending: PendingStep[] = [];
  /** The source of each property that is read from the keys, by its name. */
  private readonly sources = new Map<ByteText, ByteText>();
  private readonly explicit = new Set<ByteText>();
  private readonly used = new Set<ByteText>();
  /** The properties that the query and the steps so far have made. */
  private made = new Set<ByteText>();
  /** The properties of the first GROUPBY. */
  private groupedBy: readonly ByteText[] | undefined = undefined;
  private isGrouped = false;
  private loadsAll = false;
  private countsAll = false;
  private cursor: CursorOptions | undefined = undefined;
  private parts = 0;

  constructor(definition: IndexDefinition, options: QueryOptions, words: readonly ByteText[]) {
    this.definition = definition;
    this.options = options;
    this.words = words;
    this.reader = new ArgumentReader(words);
  }

  parse(compile: Compile, extension: Extension | undefined): Aggregation {
    const { reader, options, words } = this;
    while (!reader.isAtEnd) {
      if (extension?.option(reader) === true) continue;
      if (this.ownOption() || this.step() || parseQueryOption(reader, options)) continue;
      throw new SearchError(
        `Unknown argument \`${words[reader.position]}\` at position ${reader.position + 1} for <main>`,
      );
    }
    const search = compile(this.definition, { ...options.request, isUnordered: true });
    this.made = new Set(extension?.properties() ?? distanceNames(search));
    if (options.request.showsScores === true) this.made.add(SCORE_PROPERTY);
    const steps = arranged(this.pending.map((complete) => complete()));
    const { loadsAll, countsAll, cursor } = this;
    return { search, timeoutMs: options.timeoutMs, loads: this.loads(), loadsAll, steps, countsAll, cursor };
  }

  private ownOption(): boolean {
    const { reader } = this;
    if (reader.take('LOAD')) this.load();
    else if (reader.take('ADDSCORES')) this.options.request.showsScores = true;
    else if (reader.take('WITHCOUNT')) this.countsAll = true;
    else if (reader.take('WITHCURSOR')) this.cursor = cursorOptions(reader);
    else if (reader.take('WITHSCHEMA')) throw notSupported('WITHSCHEMA');
    else return false;
    return true;
  }

  private load(): void {
    if (this.reader.take('*')) {
      this.loadsAll = true;
      return;
    }
    const list = new ArgumentReader(this.reader.list('LOAD'));
    while (!list.isAtEnd) {
      const source = withoutSigil(list.text('LOAD'));
      const hasName = list.take('AS');
      if (hasName && list.isAtEnd) throw new SearchError('LOAD path AS name - must be accompanied with NAME');
      const name = hasName ? list.text('LOAD') : source;
      this.sources.set(name, source);
      this.explicit.add(name);
      this.countPart();
    }
  }

  private step(): boolean {
    const { reader } = this;
    let step: PendingStep;
    if (reader.take('APPLY')) step = this.apply();
    else if (reader.take('FILTER')) step = this.filter();
    else if (reader.take('GROUPBY')) step = this.group();
    else if (reader.take('SORTBY')) step = this.sort();
    else if (reader.take('LIMIT')) step = limit(reader);
    else return false;
    this.pending.push(step);
    this.countPart();
    return true;
  }

  private apply(): PendingStep {
    const text = this.reader.text('APPLY');
    const name = this.reader.take('AS') ? this.reader.text('AS') : text;
    return () => {
      const evaluate = this.expression(text);
      this.made.add(name);
      return { kind: 'apply', name, evaluate };
    };
  }

  private filter(): PendingStep {
    const text = this.reader.text('FILTER');
    return () => ({ kind: 'filter', evaluate: this.expression(text) });
  }

  private expression(text: ByteText): Evaluate {
    const { evaluate, properties } = compileExpression(text, new Map(this.options.request.params));
    const names = new Map(properties.map((property) => [property, this.use(property)]));
    if (properties.every((property) => names.get(property) === property)) return evaluate;
    return (row) => evaluate({ get: (name) => row.get(names.get(name) ?? name) });
  }

  private group(): PendingStep {
    const { reader } = this;
    const words = reader.list('GROUPBY');
    this.countPart(words.length);
    const bare = words.find((word) => !word.startsWith('@'));
    if (bare !== undefined) throw badArguments('GROUPBY', `Unknown property \`${bare}\`. Did you mean \`@${bare}\`?`);
    this.groupedBy ??= words.map(withoutSigil);
    const reducers: (() => GroupStep['reducers'][number])[] = [];
    while (reader.take('REDUCE')) reducers.push(this.reducer());
    return () => {
      const properties = words.map((word) => this.need(withoutSigil(word)));
      const step: GroupStep = { kind: 'group', properties, reducers: reducers.map((complete) => complete()) };
      this.isGrouped = true;
      this.made = new Set();
      for (const name of [...properties, ...step.reducers.map((reducer) => reducer.name)]) {
        if (this.made.has(name)) throw new SearchError(`Property \`${name}\` specified more than once`);
        this.made.add(name);
      }
      return step;
    };
  }

  private reducer(): () => GroupStep['reducers'][number] {
    const word = this.reader.text('REDUCE');
    const name = word.toUpperCase();
    const reducer = REDUCERS.get(name);
    if (name === 'COLLECT' || name === 'HLL' || name === 'HLL_SUM') throw notSupported(`the reducer ${name}`);
    if (reducer === undefined) throw new SearchError(`No such reducer: ${word}`);
    const words = this.reader.list(name);
    const alias = this.reader.take('AS') ? this.reader.text('AS') : generatedAlias(name, words);
    this.countPart();
    return () => {
      const reader = new ArgumentReader(words);
      const start = reducer({ name, reader, property: () => this.use(withoutSigil(reader.text(name))) });
      if (!reader.isAtEnd) throw badArguments(name, `Unknown argument \`${words[reader.position]}\``);
      return { name: alias, start };
    };
  }

  private sort(): PendingStep {
    const list = new ArgumentReader(this.reader.list('SORTBY'));
    const keys: SortStep['keys'][number][] = [];
    while (!list.isAtEnd) {
      keys.push({ property: withoutSigil(list.text('SORTBY')), isDescending: !list.take('ASC') && list.take('DESC') });
      this.countPart();
    }
    // As in Redis, MAX 0 is the same as no MAX.
    const max = (this.reader.take('MAX') ? this.reader.integer('MAX') : 0) || Infinity;
    return () => ({ kind: 'sort', keys: keys.map((key) => ({ ...key, property: this.use(key.property) })), max });
  }

  /** Checks that the rows can have this property at the current step. An attribute is loaded without being asked for. */
  private need(name: ByteText): ByteText {
    if (this.made.has(name)) return name;
    if (this.isGrouped) throw new SearchError(`Property \`${name}\` not loaded nor in pipeline`);
    if (this.sources.has(name)) return name;
    if (name === KEY_PROPERTY || attributeNamed(this.definition, name) >= 0) this.sources.set(name, name);
    else if (!this.loadsAll) throw new SearchError(`Property \`${name}\` not loaded nor in schema`);
    return name;
  }

  /**
   * Returns the name under which a step finds the first match of a JSON path, with which it computes in every dialect.
   * If GROUPBY needs all matches of the same path, that is a hidden property, which the grouping drops.
   */
  private use(name: ByteText): ByteText {
    const source = this.sources.get(this.need(name));
    if (this.made.has(name) || source === undefined) return name;
    const first = this.showsArrays && this.groupedBy?.includes(name) === true ? `\0${name}` : name;
    this.sources.set(first, source);
    this.used.add(first);
    return first;
  }

  private get showsArrays(): boolean {
    return this.definition.on === 'json' && this.options.request.dialect >= ARRAY_DIALECT;
  }

  private loads(): Load[] {
    const { showsArrays } = this;
    return [...this.sources].map(([name, source]) =>
      compileLoad(this.definition, {
        name,
        source,
        isExplicit: this.loadsAll || this.explicit.has(name),
        showsAllMatches: showsArrays && !this.used.has(name),
      }),
    );
  }

  private countPart(count = 1): void {
    this.parts += count;
    if (this.parts > MAX_PARTS) {
      throw new SearchError(`ERR an aggregation may have at most ${MAX_PARTS} steps, reducers and properties`);
    }
  }
}

function withoutSigil(word: ByteText): ByteText {
  return word.startsWith('@') ? word.slice(1) : word;
}

/** The name that Redis gives to a reducer without AS. */
function generatedAlias(name: string, words: readonly ByteText[]): ByteText {
  return `__generated_alias${name}${words.map(withoutSigil).join(',')}`.replaceAll(/[A-Z]/g, (letter) =>
    letter.toLowerCase(),
  );
}

function limit(reader: ArgumentReader): PendingStep {
  const step: LimitStep = { kind: 'limit', offset: reader.integer('LIMIT'), count: reader.integer('LIMIT') };
  if (step.count === 0 && step.offset !== 0)
    throw new SearchError('The `offset` of the LIMIT must be 0 when `num` is 0');
  return () => step;
}

function cursorOptions(reader: ArgumentReader): CursorOptions {
  let count: number | undefined;
  let maxIdleMs: number | undefined;
  for (;;) {
    if (reader.take('COUNT')) count = reader.integer('COUNT', 1);
    else if (reader.take('MAXIDLE')) maxIdleMs = reader.integer('MAXIDLE', 1);
    else return { count, maxIdleMs };
  }
}

/**
 * Redis treats a LIMIT directly before a SORTBY as if it came after it, and clients rely on that. A sort also need not
 * keep more rows than the next LIMIT lets through.
 */
function arranged(given: readonly Step[]): Step[] {
  const steps = [...given];
  for (let i = 1; i < steps.length; i++) {
    const [before, step] = [steps[i - 1] as Step, steps[i] as Step];
    const followsSort = steps[i - 2]?.kind === 'sort';
    if (before.kind === 'limit' && step.kind === 'sort' && !followsSort) steps.splice(i - 1, 2, step, before);
  }
  return steps.map((step, i) => {
    const next = steps.slice(i + 1).find(({ kind }) => kind !== 'apply');
    if (step.kind !== 'sort') return step;
    if (next?.kind === 'limit') return { ...step, max: Math.min(step.max, next.offset + next.count) };
    return step.max < Infinity || hasLimitNear(steps, i) ? step : { ...step, max: DEFAULT_SORTED_ROWS };
  });
}

/** Whether there is a LIMIT before or after this step, with no GROUPBY between them. */
function hasLimitNear(steps: readonly Step[], i: number): boolean {
  const isBound = ({ kind }: Step): boolean => kind === 'limit' || kind === 'group';
  return [steps.slice(0, i).findLast(isBound), steps.slice(i).find(isBound)].some((step) => step?.kind === 'limit');
}
