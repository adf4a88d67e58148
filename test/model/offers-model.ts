/**
 * A model of a direct batch on two keys that one replica has refused, while the other is silent towards the proposer
 * (docs/design/batches.md). It shares no code with the product. The silent replica may take the offer, write a key and
 * be heard at any time. A write that reaches the refusing replica before the key's fence adopts the batch's state of it.
 */

export type OfferMutant = 'noReport' | 'keepsReading' | 'resumesEarly' | 'noWithdrawal' | 'commitsOnSilence';

type Fate = 'open' | 'applied' | 'void';

/** A number is a write of that key which builds on the batch. */
type Message = 'stored' | 'taken' | 'refused' | number;

interface State {
  readonly offer: 'sent' | 'taken' | 'withdrawn';
  readonly isAnswered: boolean;
  readonly written: readonly number[];
  /** What the silent replica has sent to the refusing one, which reads it in order. */
  readonly sent: readonly Message[];
  readonly verdict: 'none' | 'taken' | 'refused' | 'silent';
  readonly fates: readonly Fate[];
}

const KEYS = [0, 1];

function* stepsOfSilent(state: State, mutant: OfferMutant | undefined): Generator<Partial<State>> {
  const { offer, sent, written } = state;
  if (offer === 'sent') yield { offer: 'taken', sent: mutant === 'noReport' ? sent : [...sent, 'stored'] };
  for (const key of KEYS)
    if (offer === 'taken' && !written.includes(key)) yield { written: [...written, key], sent: [...sent, key] };
  if (state.isAnswered) return;
  if (offer === 'taken') yield { isAnswered: true, sent: [...sent, 'taken'] };
  else yield { isAnswered: true, sent: [...sent, 'refused'], offer: mutant === 'noWithdrawal' ? offer : 'withdrawn' };
}

function* stepsOfOthers({ sent, verdict, fates }: State, mutant: OfferMutant | undefined): Generator<Partial<State>> {
  const decided = (key: number, fate: Fate): readonly Fate[] => (fates[key] === 'open' ? fates.with(key, fate) : fates);
  const commits = verdict === 'taken' || (verdict === 'silent' && mutant === 'commitsOnSilence');
  if (verdict === 'none') yield { verdict: 'silent' };
  else for (const key of KEYS) yield { fates: decided(key, commits ? 'applied' : 'void') };
  const isSettled = mutant === 'resumesEarly' ? fates.includes('void') : !fates.includes('open');
  const [message, ...rest] = sent;
  if (message === undefined || (verdict === 'silent' && !isSettled && mutant !== 'keepsReading')) return;
  if (typeof message === 'number') yield { sent: rest, fates: decided(message, 'applied') };
  else yield { sent: rest, verdict: verdict !== 'none' ? verdict : message === 'refused' ? message : 'taken' };
}

/** Tries every schedule. Returns the ways in which the batch can end. */
export function searchOffers(mutant?: OfferMutant): string[] {
  const ends = new Set<string>();
  const seen = new Set<string>();
  const open: State[] = [
    { offer: 'sent', isAnswered: false, written: [], sent: [], verdict: 'none', fates: KEYS.map(() => 'open') },
  ];
  for (let state = open.pop(); state !== undefined; state = open.pop()) {
    const { fates, offer } = state;
    if (fates.includes('applied') && offer !== 'taken') ends.add('without a majority');
    if (!fates.includes('open')) ends.add(fates[0] === fates[1] ? String(fates[0]) : 'torn');
    for (const change of [...stepsOfSilent(state, mutant), ...stepsOfOthers(state, mutant)]) {
      const next = { ...state, ...change };
      const { size } = seen;
      if (seen.add(JSON.stringify(next)).size > size) open.push(next);
    }
  }
  return [...ends].sort();
}
