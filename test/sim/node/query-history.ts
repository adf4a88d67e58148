/**
 * Judges the replies to queries by the writes that clients have made. It knows nothing of the product.
 *
 * Every write replaces a whole document. A query is no snapshot, so each key may be in any state that it could have had
 * at some moment of the query. A reply is right if some choice of one such state per key gives that page and total.
 * The matches beyond a full page may be counted later than the page is read, so a key that has begun to match in
 * between may be in the total without being on the page.
 */

export interface Doc {
  readonly color: string;
  readonly rank: number;
  /** Identifies the write. */
  readonly version: string;
}

export interface Write {
  readonly key: string;
  /** Undefined for a deletion. */
  readonly doc: Doc | undefined;
  readonly calledAt: number;
  /** When it was first known to have taken effect. Infinite while it is under way or its outcome is unknown. */
  knownAt: number;
  isRefused: boolean;
}

export interface Query {
  readonly matches: (doc: Doc) => boolean;
  /** 1 for ascending ranks, -1 for descending ones, and 0 for the order of the keys. */
  readonly direction: -1 | 0 | 1;
  readonly offset: number;
  readonly limit: number;
  /** For KNN, the rank from which distances are measured. */
  readonly near?: number;
  /** An approximate KNN may pass over any match that is not at distance 0, but it must still fill its page. */
  readonly isApproximate?: boolean;
}

export interface Answer {
  /** Undefined if the command reports none. */
  readonly total: number | undefined;
  readonly hits: readonly { readonly key: string; readonly version: string }[];
}

interface Placed {
  readonly key: string;
  readonly doc: Doc;
}

export class QueryHistory {
  private readonly writes = new Map<string, Write[]>();
  private clock = 0;

  constructor(keys: readonly string[]) {
    for (const key of keys) this.writes.set(key, [{ key, doc: undefined, calledAt: -1, knownAt: 0, isRefused: false }]);
  }

  /** Returns a time that is later than all earlier ones. */
  now(): number {
    return ++this.clock;
  }

  called(key: string, doc: Doc | undefined): Write {
    const write = { key, doc, calledAt: this.now(), knownAt: Infinity, isRefused: false };
    this.writes.get(key)?.push(write);
    return write;
  }

  /** Notes that a write was acknowledged, or that a read has shown it. */
  took(key: string, version: string | Write): void {
    const write = this.writes.get(key)?.find((each) => each === version || each.doc?.version === version);
    if (write !== undefined) write.knownAt = Math.min(write.knownAt, this.now());
  }

  /** Returns what is wrong with the answer, which has just arrived, or undefined if it is right. */
  judge(query: Query, askedAt: number, { total, hits }: Answer): string | undefined {
    const page: Placed[] = [];
    for (const { key, version } of hits) {
      const doc = this.statesOf(key, askedAt).find((state) => state?.version === version);
      if (doc === undefined) return `${key} is shown in the outdated or unknown version ${version}`;
      if (!query.matches(doc)) return `${key} is shown in version ${version}, which does not match`;
      if (page.some((each) => each.key === key)) return `${key} is shown twice`;
      const previous = page.at(-1);
      if (previous !== undefined && compare(query, previous, { key, doc }) > 0) return `${key} is out of order`;
      page.push({ key, doc });
    }
    if (page.length > query.limit) return `the page has ${page.length} keys`;
    const others = [...this.writes.keys()].filter((key) => !page.some((each) => each.key === key));
    const places = others.map((key) => ({ key, places: this.placesOf(key, query, askedAt, page) }));
    const missed = places.find((each) => each.places.size === 0);
    if (missed !== undefined) return `${missed.key} is missing from the page`;
    const must = (...among: Place[]): number =>
      places.filter((each) => [...each.places].every((place) => among.includes(place))).length;
    const may = (...among: Place[]): number => places.filter((each) => among.some((p) => each.places.has(p))).length;
    if (must('before') > query.offset) return `at least ${must('before')} matches precede the page`;
    if (page.length > 0 && may('before') < query.offset) return `at most ${may('before')} matches precede the page`;
    const mayMatch = (key: string): boolean =>
      this.statesOf(key, askedAt).some((doc) => doc !== undefined && query.matches(doc));
    const least = page.length + must('before', 'after');
    const most = page.length + (page.length === query.limit ? others.filter(mayMatch).length : may('before'));
    if (total !== undefined && (total < least || total > most)) return `the total is ${total}, not ${least} to ${most}`;
    for (const { key, version } of hits) this.took(key, version);
    return undefined;
  }

  /** Where a key that is not on the page can be without contradicting it. */
  private placesOf(key: string, query: Query, askedAt: number, page: readonly Placed[]): ReadonlySet<Place> {
    const [first, last] = [page[0], page.at(-1)];
    const isFull = page.length === query.limit;
    const places = new Set<Place>();
    for (const doc of this.statesOf(key, askedAt)) {
      if (doc === undefined || !query.matches(doc)) places.add('no match');
      else if (query.limit === 0) places.add('after');
      else if (isFull && query.isApproximate === true && doc.rank !== query.near) places.add('after');
      else if (first === undefined || compare(query, { key, doc }, first) < 0) places.add('before');
      else if (isFull && last !== undefined && compare(query, { key, doc }, last) > 0) places.add('after');
    }
    return places;
  }

  /** The states that the key may have had at some moment since `askedAt`. */
  private statesOf(key: string, askedAt: number): (Doc | undefined)[] {
    const writes = (this.writes.get(key) ?? []).filter(({ isRefused }) => !isRefused);
    const isReplaced = ({ knownAt }: Write): boolean =>
      writes.some((later) => later.calledAt > knownAt && later.knownAt < askedAt);
    return writes.filter((write) => !isReplaced(write)).map(({ doc }) => doc);
  }
}

type Place = 'no match' | 'before' | 'after';

function compare({ direction, near = 0 }: Query, a: Placed, b: Placed): number {
  const byKey = a.key < b.key ? -1 : 1;
  return direction === 0 ? byKey : direction * (Math.abs(a.doc.rank - near) - Math.abs(b.doc.rank - near) || byKey);
}
