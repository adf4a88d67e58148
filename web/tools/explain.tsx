/** KV.EXPLAIN as a timeline: the command, and after it the question to each replica for its version of the key. */

import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { Value } from '../../src/console/api.ts';
import { useCluster } from '../cluster/cluster-state.ts';
import { NodeName } from '../cluster/node-name.tsx';
import { DatabaseField } from '../keys/database-field.tsx';
import { quoted, textOf, wordsOf } from '../lib/bytes.ts';
import { countText, microsText } from '../lib/format.ts';
import { useWork } from '../lib/hooks.ts';
import { isFailure, isList, mapsIn, ReplyMap } from '../lib/replies.ts';
import { databaseIn, keyIn, type Route } from '../lib/route.ts';
import { call } from '../lib/server.ts';
import { colorOf } from '../lib/theme.ts';
import { Preview } from '../parts/bytes-view.tsx';
import { Badge, Card, Figures, Note, Problem } from '../parts/layout.tsx';

const SHOWN_ITEMS = 100;

export function ExplainPage({ route }: { route: Route }): VNode {
  const key = keyIn(route);
  const [line, setLine] = useState(key === undefined ? '' : `TYPE ${quoted(key)}`);
  const [database, setDatabase] = useState(databaseIn(route));
  const [result, setResult] = useState<ReplyMap | undefined>(undefined);
  const work = useWork();
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    work.start(async () => {
      setResult(undefined);
      setResult(new ReplyMap(await call(['KV.EXPLAIN', ...wordsOf(line)], { database })));
    });
  };
  return (
    <>
      <Card title="Explain" actions={<DatabaseField database={database} onDatabase={setDatabase} />}>
        <form class="row" onSubmit={onSubmit}>
          <label class="field">
            Command
            <input
              type="text"
              class="code"
              placeholder="GET greeting"
              required
              value={line}
              spellcheck={false}
              autocapitalize="off"
              onInput={({ currentTarget }) => setLine(currentTarget.value)}
            />
          </label>
          <button type="submit" class="primary">
            Run and explain
          </button>
        </form>
        <Note>A command on one key is executed, even if it writes. Quote arguments as in redis-cli.</Note>
        <Problem error={work.error} />
      </Card>
      {result && <Explanation result={result} />}
    </>
  );
}

function Member({ number }: { number: number }): VNode {
  const node = useCluster().value?.nodes.find((each) => each.number === number);
  return node === undefined ? <span>member {number}</span> : <NodeName node={node} />;
}

function Explanation({ result }: { result: ReplyMap }): VNode {
  const route = result.get('route') === null ? undefined : new ReplyMap(result.get('route'));
  const hasRun = result.get('microseconds') !== null;
  const figures = {
    Command: result.text('command').toUpperCase(),
    Path: route?.text('path') ?? result.text('path'),
    ...(hasRun && { Level: result.text('level'), Slot: countText(result.number('slot')) }),
    ...(route && { Reason: route.text('reason') }),
  };
  return (
    <Card title="Timeline">
      <Figures figures={figures} />
      {hasRun ? (
        <>
          <Timeline result={result} runner={route?.number('member') ?? result.number('coordinator')} />
          <Note>
            The first bar is the command. After it, this node has asked each replica for its version of the key.
          </Note>
          <h3>Reply</h3>
          <div class="value">
            <Reply value={result.get('reply')} />
          </div>
        </>
      ) : (
        <Note>The command was not executed, because it does not name exactly one replicated key.</Note>
      )}
    </Card>
  );
}

function Timeline({ result, runner }: { result: ReplyMap; runner: number }): VNode {
  const commandUs = result.number('microseconds');
  const replicas = mapsIn(result.get('owners'));
  const totalUs = commandUs + replicas.reduce((most, replica) => Math.max(most, replica.number('microseconds')), 1);
  const newest = replicas.reduce((most, replica) => Math.max(most, parseFloat(replica.text('version')) || 0), 0);
  const span = (member: number, startUs: number, us: number, what: ComponentChildren): VNode => (
    <li>
      <div>
        <Member number={member} />
        <div class="muted">{what}</div>
      </div>
      <div class="lane">
        <span
          style={{
            marginLeft: `${(100 * startUs) / totalUs}%`,
            width: `${(100 * us) / totalUs}%`,
            background: colorOf(member),
          }}
        />
      </div>
      <span class="number">{microsText(us)}</span>
    </li>
  );
  return (
    <ol class="timeline" aria-label="Steps">
      {span(runner, 0, commandUs, 'runs the command')}
      {replicas.map((replica) =>
        span(replica.number('member'), commandUs, replica.number('microseconds'), answerOf(replica, newest)),
      )}
      <li aria-hidden>
        <div />
        <div class="axis">
          {[0, 0.5, 1].map((share) => (
            <span key={share}>{microsText(share * totalUs)}</span>
          ))}
        </div>
      </li>
    </ol>
  );
}

/** `newest` is the highest timestamp among the versions of all replicas. */
function answerOf(replica: ReplyMap, newest: number): VNode {
  const version = replica.text('version');
  if (replica.text('answer') !== 'held') return <Badge tone="bad">no version: {replica.text('answer')}</Badge>;
  if ((parseFloat(version) || 0) < newest) return <Badge tone="warn">has an older version</Badge>;
  return <span title={version}>{newest === 0 ? 'does not have the key' : 'has the newest version'}</span>;
}

function Reply({ value }: { value: Value }): VNode {
  if (value === null) return <i class="muted">nil</i>;
  if (isFailure(value)) return <Problem error={textOf(value.error)} />;
  if (!isList(value)) return <Preview value={value} />;
  if (value.length === 0) return <i class="muted">empty array</i>;
  return (
    <ol>
      {value.slice(0, SHOWN_ITEMS).map((item, i) => (
        <li key={i}>
          <Reply value={item} />
        </li>
      ))}
      {value.length > SHOWN_ITEMS && <li class="muted">and {countText(value.length - SHOWN_ITEMS)} more</li>}
    </ol>
  );
}
