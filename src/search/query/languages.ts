/** Stemming and phonetic codes. */

import { createRequire } from 'node:module';
import { doubleMetaphone } from 'double-metaphone';
import { stem as stemEnglish } from 'porter2';
import { type ByteText, decodeText, encodeText } from '../../util/byte-text.ts';
import { CHINESE } from './chinese.ts';
import { notSupported, SearchError } from './search-error.ts';
import { budget } from '../../util/budget.ts';
import { cost } from './limits.ts';

/**
 * Stems and phonetic codes are stored in index entries, so package.json pins the exact versions of the packages that
 * compute them. An upgrade that changes their output, like a change to the tokenizer, needs a new version here.
 *
 * Version 2 needs the feature `index-options`. It knows Chinese, refuses an empty array as a vector, and numbers words as
 * Redis does.
 */
export const ANALYZER_VERSION = 2;
export const RELEASED_ANALYZER = 1;

/** Shorter words are not stemmed, as in Redis. */
export const MIN_STEM_LENGTH = 4;
/** No language has longer words, and a stemmer may take more than linear time. */
const MAX_STEM_LENGTH = 64;
const MIN_PHONETIC_LENGTH = 3;

/** Stems that are remembered for each language. Most of any text consists of a few thousand words. */
const MAX_CACHED_STEMS = 20_000;

/** The languages other than English, with their modules in `@orama/stemmers`. */
const MODULES: ReadonlyMap<string, string> = new Map([
  ...(
    'arabic armenian danish dutch finnish french german greek hungarian indonesian irish italian lithuanian nepali ' +
    'norwegian portuguese romanian russian serbian spanish swedish tamil turkish'
  )
    .split(' ')
    .map((language) => [language, language] as const),
  ['hindi', 'indian'],
]);

/** Redis knows these too. */
const UNSUPPORTED = ['basque', 'catalan', 'malay', 'tagalog', 'yiddish'];

export function isLanguage(language: string, analyzer = ANALYZER_VERSION): boolean {
  return language === 'english' || MODULES.has(language) || (language === CHINESE && analyzer > RELEASED_ANALYZER);
}

/** Returns the name in lower case. Throws `SearchError`, with the given message if Redis does not know it either. */
export function languageNamed(name: ByteText, unknown: string): string {
  const language = name.toLowerCase();
  if (isLanguage(language)) return language;
  throw UNSUPPORTED.includes(language) ? notSupported(`LANGUAGE ${language}`) : new SearchError(unknown);
}

interface Stemmer {
  readonly stem: (word: string) => string;
  readonly cache: Map<ByteText, ByteText>;
}

const stemmers = new Map<string, Stemmer>([['english', { stem: stemEnglish, cache: new Map() }]]);

/** Loads a stemmer at its first use, so that a node does not load two dozen of them at every start. */
function stemmerOf(language: string): Stemmer {
  let stemmer = stemmers.get(language);
  if (stemmer === undefined) {
    const loaded = createRequire(import.meta.url)(`@orama/stemmers/${MODULES.get(language)}`) as {
      stemmer: Stemmer['stem'];
    };
    stemmers.set(language, (stemmer = { stem: loaded.stemmer, cache: new Map() }));
  }
  return stemmer;
}

function isStemmable(word: ByteText, language: string): boolean {
  return word.length >= MIN_STEM_LENGTH && word.length <= MAX_STEM_LENGTH && language !== CHINESE;
}

function stemWith({ stem }: Stemmer, word: ByteText): ByteText {
  return encodeText(stem(decodeText(word))) || word;
}

/** Requires: the word is in lower case, and `isLanguage(language)`. */
export function stemOf(word: ByteText, language: string): ByteText {
  if (!isStemmable(word, language)) return word;
  // A cached stem is charged too, so that the same request always costs the same.
  budget.spend(cost.STEM);
  const stemmer = stemmerOf(language);
  const { cache } = stemmer;
  let found = cache.get(word);
  if (found === undefined) {
    if (cache.size === MAX_CACHED_STEMS) cache.clear();
    // The word may be a slice of a long text, which the cache would keep alive.
    const copy = Buffer.from(word, 'latin1').toString('latin1');
    cache.set(copy, (found = stemWith(stemmer, copy)));
  }
  return found;
}

/** Like `stemOf`, for a caller that meets each word once. Its words would only displace the common ones from the cache. */
export function uncachedStemOf(word: ByteText, language: string): ByteText {
  if (!isStemmable(word, language)) return word;
  budget.spend(cost.STEM);
  return stemWith(stemmerOf(language), word);
}

/** An English stem keeps the first letter of its word, so most words need not be stemmed to tell. */
export function hasStem(word: ByteText, language: string, stem: ByteText): boolean {
  const first = word.charCodeAt(0);
  if (language === 'english' && first >= 0x61 && first <= 0x7a && first !== stem.charCodeAt(0)) return false;
  return stemOf(word, language) === stem;
}

/** The primary Double Metaphone code of the word, if it has one. */
export function soundOf(word: ByteText): ByteText | undefined {
  if (word.length < MIN_PHONETIC_LENGTH || word.length > MAX_STEM_LENGTH) return undefined;
  budget.spend(cost.SOUND);
  return doubleMetaphone(decodeText(word))[0] || undefined;
}
