import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';
import fc from 'fast-check';
import { directivesOfArguments, parseLine, quoteWord } from '../../src/config/config-file.ts';
import { bytesOfText, textOfBytes } from '../../src/config/byte-text.ts';
import { OptionError } from '../../src/config/option.ts';
import { Config, ConfigError, ConfigSetError } from '../../src/config/config.ts';
import { NodeDisk } from '../../src/env/disk.ts';
import { boundClients } from '../../src/cli/start-up.ts';

const disk = new NodeDisk();
const directory = mkdtempSync(join(tmpdir(), 'kvorum-config-'));
after(() => rmSync(directory, { recursive: true, force: true }));

let files = 0;
function file(text: string, name = `${files++}.conf`): string {
  const path = join(directory, name);
  writeFileSync(path, text);
  return path;
}

function load(text: string, ...args: string[]): Config {
  return Config.load(disk, { path: file(text), args });
}

/** What is wrong, without the directory of the file. */
function problems(text: string, ...args: string[]): string[] {
  try {
    load(text, ...args);
  } catch (error) {
    assert.ok(error instanceof ConfigError);
    return error.problems.map(({ place, message }) => `${place.replace(/^.*\/\d+\.conf/, 'conf')}: ${message}`);
  }
  return [];
}

function shown(config: Config, ...patterns: string[]): Record<string, string> {
  return Object.fromEntries(config.matching(patterns));
}

async function refusal(config: Config, ...pairs: [string, string][]): Promise<string> {
  try {
    await config.set(pairs);
  } catch (error) {
    assert.ok(error instanceof ConfigSetError);
    return error.message;
  }
  return 'OK';
}

test('a file is read as redis-server reads it', () => {
  const config = load(
    [
      '# a comment',
      '',
      'PORT 7000',
      "  dir '/tmp/a dir'  ",
      'requirepass "s\\x41\\n\\"x"',
      'save 900 1',
      'save 300 10 60 5',
      'client-output-buffer-limit pubsub 1mb 2k 30',
      'client-output-buffer-limit replica 0 0 0',
      'bind 127.0.0.1 -::1',
      'proto-max-bulk-len 2gb',
      'slowlog-log-slower-than -1',
    ].join('\r\n'),
  );
  assert.equal(config.get('port'), 7000);
  assert.equal(config.get('dir'), '/tmp/a dir');
  assert.equal(config.get('requirepass'), 'sA\n"x');
  assert.deepEqual(shown(config, 'save', 'client-output-buffer-limit', 'bind', 'proto-max-bulk-len', 'slowlog-log*'), {
    save: '900 1 300 10 60 5',
    'client-output-buffer-limit': 'normal 0 0 0 slave 0 0 0 pubsub 1048576 2000 30',
    bind: '127.0.0.1 -::1',
    'proto-max-bulk-len': '2147483648',
    'slowlog-log-slower-than': '-1',
  });
});

test('flags stand above the file and add up among themselves', () => {
  const config = load(
    'port 7000\nsave 900 1\nmaxclients 5',
    '--port',
    '7001',
    '--save',
    '60',
    '1',
    '--save',
    '30',
    '2',
  );
  assert.deepEqual(shown(config, 'port', 'save', 'maxclients'), { port: '7001', save: '60 1 30 2', maxclients: '5' });
  assert.equal(load('save 900 1', '--save', '').get('save').length, 0);
  assert.equal(load('', '--port=7002').get('port'), 7002);
});

test('a flag replaces the option by whatever name, and leaves users and renamed commands of the file', () => {
  const text = 'slaveof db 6379\nrename-command KEYS ""\nuser app on\nlua-time-limit 7';
  const config = load(text, '--replicaof', 'no', 'one', '--rename-command', 'DEBUG', '', '--busy-reply-threshold', '9');
  assert.deepEqual([...config.renamedCommands.keys()], ['keys', 'debug']);
  assert.deepEqual(
    config.userLines.map(({ name }) => name),
    ['app'],
  );
  assert.equal(config.get('busy-reply-threshold'), 9);
  assert.equal(load('port 1', '--include', file('port 7400', 'flag.inc')).get('port'), 7400);
});

test('memory values have units', () => {
  for (const [word, bytes] of [
    ['5242880', 5_242_880],
    ['5242880b', 5_242_880],
    ['2000K', 2_000_000],
    ['2048kB', 2_097_152],
    ['3m', 3_000_000],
    ['3MB', 3_145_728],
    ['1g', 1_000_000_000],
    ['1gb', 1_073_741_824],
  ] as const) {
    assert.equal(load(`client-query-buffer-limit ${word}`).get('client-query-buffer-limit'), bytes);
  }
});

test('everything that is wrong is told at once, with its place and what would be right', () => {
  assert.deepEqual(
    problems(
      [
        'prot 6379',
        'maxclients many',
        'port 6379 6380',
        'dir "unbalanced',
        'xyzzy 1',
        'save 1',
        'requirepass my secret',
        'include /nowhere/*.conf',
        'sentinel monitor one 127.0.0.1 6379 2',
        'port=6379',
        '; a comment',
        'port\u00a06379',
      ].join('\n'),
      '--port',
      '99999',
      'x',
      '--loglevel',
      'loud',
    ),
    [
      'conf:4: unbalanced quotes',
      "conf:1: unknown directive 'prot': did you mean 'port'?",
      "conf:2: 'maxclients many': argument couldn't be parsed into an integer (initially: 10000)",
      "conf:5: unknown directive 'xyzzy': neither Redis nor Valkey has it; delete the line, or see --help directives",
      "conf:7: 'requirepass': wrong number of arguments",
      "conf:9: 'sentinel monitor one 127.0.0.1 6379 2': this is a Redis Sentinel configuration; a Kvorum cluster needs no Sentinel",
      'conf:10: unknown directive \'port=6379\': separate name and value with a space, as in "port 6379"',
      "conf:11: unknown directive ';': a comment begins with #",
      "conf:12: unknown directive 'port\u00a06379'; the line contains an invisible character (U+00A0): retype it",
      "--port: 'port 99999 x': wrong number of arguments (initially: 6379)",
      "--loglevel: 'loglevel loud': argument(s) must be one of the following: debug, verbose, notice, warning (initially: notice)",
    ],
  );
});

test('a name is only taken for another one when a letter or two are wrong', () => {
  const said = (name: string): string | undefined =>
    problems(`${name} 1`)[0]?.replace(/^conf:1: unknown directive /, '');
  assert.deepEqual(['max-clients', 'requirepas', 'tls-cert', 'maxmem', 'log', 'master'].map(said), [
    "'max-clients': did you mean 'maxclients'?",
    "'requirepas': did you mean 'requirepass'?",
    "'tls-cert': neither Redis nor Valkey has it; delete the line, or see --help directives",
    "'maxmem': neither Redis nor Valkey has it; delete the line, or see --help directives",
    "'log': neither Redis nor Valkey has it; delete the line, or see --help directives",
    "'master': neither Redis nor Valkey has it; delete the line, or see --help directives",
  ]);
});

test('a replica of Redis is not started as a master, and the message has the line to write', () => {
  const said = problems('replicaof 10.0.0.1 6379')[0] ?? '';
  assert.match(said, /^conf:1: 'replicaof 10\.0\.0\.1 6379': .*write "join 10\.0\.0\.1:6379"/);
  assert.match(problems('slaveof ::1 7000')[0] ?? '', /write "join \[::1\]:7000"/);
  assert.deepEqual(problems('replicaof no one'), []);
});

test("join names the clients' ports, and those of buses that listen elsewhere", () => {
  const config = load('', '--join', '10.0.0.1:7001,[::1]:7002@9000', 'db:60000@9001');
  assert.deepEqual(config.get('join'), [
    { host: '10.0.0.1', port: 7001, busPort: 17_001 },
    { host: '::1', port: 7002, busPort: 9000 },
    { host: 'db', port: 60_000, busPort: 9001 },
  ]);
  assert.deepEqual(shown(config, 'join'), { join: '10.0.0.1:7001,[::1]:7002@9000,db:60000@9001' });
  const wrong = (word: string, reason: string): void =>
    assert.deepEqual(problems('', '--join', word), [`--join: 'join ${word}': ${reason}`]);
  for (const word of ['db', 'db:1@', 'db:1@x', 'db:0@1', '@1']) {
    wrong(word, `'${word}' is not a valid host:port`);
  }
  wrong('db:60000', "'db:60000': 70000 is not a valid cluster bus port; use host:port@busport");
  wrong('db:1@0', "'db:1@0': 0 is not a valid cluster bus port; use host:port@busport");
});

test('a file that cannot be read names its place', () => {
  assert.throws(() => Config.load(disk, { path: '/nowhere/kvorum.conf' }), /cannot read '\/nowhere\/kvorum\.conf'/);
});

test('directives of Redis without an effect are taken, shown, and warned of by what happens instead', async () => {
  const config = load(
    'hash-max-ziplist-entries 64\nsave ""\nappendonly no\nlocale-collate ""\nmaxmemory 100mb\nmaxmemory-policy allkeys-lru',
  );
  assert.deepEqual(shown(config, 'hash-max-*-entries', 'appendonly', 'maxmemory', 'maxmemory-p*'), {
    'hash-max-listpack-entries': '64',
    'hash-max-ziplist-entries': '64',
    appendonly: 'no',
    maxmemory: '104857600',
    'maxmemory-policy': 'allkeys-lru',
  });
  assert.deepEqual(
    config.warnings.map((warning) => warning.replace(/^.*\/\d+\.conf/, 'conf').replace(/, since .*$/, '')),
    [
      "conf:1: 'hash-max-ziplist-entries 64': no effect here",
      "conf:2,3: 'save \"\"', 'appendonly no': no effect here",
      "conf:5,6: 'maxmemory 100mb', 'maxmemory-policy allkeys-lru': no effect here",
      'conf:4: locale-collate: no effect here',
    ],
  );
  assert.equal(await refusal(config, ['list-max-listpack-size', '5']), 'OK');
  assert.equal(shown(config, 'list-max-ziplist-size')['list-max-ziplist-size'], '5');
});

test('CONFIG SET of a directive without an effect says so to the log, and refuses what Redis refuses', async () => {
  const config = load('');
  assert.match(
    (await config.set([['maxmemory', '1gb']]))[0] ?? '',
    /^CONFIG SET maxmemory: no effect here, since data/,
  );
  assert.deepEqual(await config.set([['maxmemory', '0']]), []);
  const [later] = await config.set([['cluster-announce-ip', '10.0.0.1']]);
  assert.match(later ?? '', /^CONFIG SET cluster-announce-ip: takes effect at the next start/);
  for (const [name, value, why] of [
    ['maxmemory-clients', '110%', 'percentage argument must be less or equal to 100'],
    ['maxmemory-clients', 'x', 'argument must be a memory or percent value'],
    ['active-expire-effort', '11', 'argument must be between 1 and 10 inclusive'],
    ['activedefrag', 'maybe', "argument must be 'yes' or 'no'"],
    ['repl-backlog-size', '0', 'argument must be between 1 and 9223372036854775807 inclusive'],
    ['oom-score-adj-values', '1 2', 'wrong number of arguments'],
    ['rdbchecksum', 'no', "can't set immutable config"],
    ['daemonize', 'yes', "can't set immutable config"],
    ['enable-debug-command', 'yes', "can't set immutable config"],
  ] as const) {
    const text = `ERR CONFIG SET failed (possibly related to argument '${name}') - ${why}`;
    assert.equal(await refusal(config, [name, value]), text);
  }
  assert.equal(await refusal(config, ['maxmemory-clients', '05%']), 'OK');
  assert.deepEqual(shown(config, 'maxmemory-clients', 'enable-debug-command'), {
    'maxmemory-clients': '5%',
    'enable-debug-command': 'no',
  });
});

test('a bad value of a directive without an effect is no reason not to start', () => {
  const config = load('repl-timeout 0\nvm-enabled no');
  assert.match(
    config.warnings[0] ?? '',
    /:1: repl-timeout: argument must be between 1 and 2147483647 inclusive; ignored$/,
  );
  assert.deepEqual(shown(config, 'repl-timeout', 'vm-*'), { 'repl-timeout': '60' }, 'what Redis has dropped is hidden');
  assert.deepEqual(shown(config, 'vm-enabled'), { 'vm-enabled': 'no' });
});

test('a comment behind a value is one, with a warning', () => {
  const config = load(
    "port 7000 # the port\nrequirepass secret #1\nbind 127.0.0.1 # don't serve others\nproc-title-template #x",
  );
  assert.deepEqual(
    [config.get('port'), config.get('requirepass'), config.get('bind')],
    [7000, 'secret', ['127.0.0.1']],
  );
  assert.match(config.warnings[0] ?? '', /:1,2,3: the text after # is treated as a comment/);
  assert.equal(shown(config, 'proc-title-template')['proc-title-template'], '#x');
});

test('values beyond what there is here are the nearest that there is', () => {
  const config = load('databases 1000\nhz 0');
  assert.deepEqual([config.get('databases'), config.get('hz')], [255, 1]);
  assert.deepEqual(
    config.warnings.map((warning) => warning.replace(/^.*:/, '')),
    [' 255 instead of 1000', ' 1 instead of 0'],
  );
});

test('include takes files in order, and a circle ends', () => {
  file('port 7100\ndatabases 4', 'part-a.inc');
  file('port 7101', 'part-b.inc');
  const config = load(`port 1\ninclude ${directory}/part-*.inc\nmaxclients 9`);
  assert.deepEqual([config.get('port'), config.get('databases'), config.get('maxclients')], [7101, 4, 9]);
  const circle = join(directory, 'circle.conf');
  writeFileSync(circle, `include ${circle}\n`);
  assert.throws(() => Config.load(disk, { path: circle }), /includes are nested more than/);
});

test('include takes patterns of folders, no hidden files, and nothing where nothing is', () => {
  for (const [name, text] of [
    ['b/one.conf', 'port 7201'],
    ['a/two.conf', 'port 7200\ntimeout 7'],
    ['a/.hidden.conf', 'port 7299'],
  ] as const) {
    mkdirSync(join(directory, 'parts', name, '..'), { recursive: true });
    file(text, join('parts', name));
  }
  const config = load(`include ${directory}/parts/*/*.conf\ninclude ${directory}/nowhere/*.conf\nhz 20`);
  assert.deepEqual([config.get('port'), config.get('timeout'), config.get('hz')], [7201, 7, 20]);
  assert.match(problems('include /nowhere/one.conf')[0] ?? '', /^conf:1: cannot read '\/nowhere\/one\.conf'/);
});

test('CONFIG REWRITE leaves included files alone and writes what they set into the file itself', async () => {
  const part = file('port 7300\ntimeout 7\n', 'rewritten.inc');
  const config = load(`# top\ninclude ${part}\nhz 20\n`);
  await config.set([['timeout', '8']]);
  config.rewrite(disk);
  const lines = readFileSync(config.path as string, 'utf8')
    .trimEnd()
    .split('\n');
  assert.deepEqual(lines.slice(0, 4), ['# top', `include ${part}`, 'hz 20', '# Generated by CONFIG REWRITE']);
  assert.deepEqual(lines.slice(4).sort(), ['port 7300', 'timeout 8']);
  assert.equal(readFileSync(part, 'utf8'), 'port 7300\ntimeout 7\n');
  assert.equal(Config.load(disk, { path: config.path }).get('timeout'), 8);
});

test('warnings say who is served, where that differs from Redis', () => {
  const said = (text: string): string => load(text).warnings.join('\n');
  assert.match(
    said('requirepass x'),
    /listening on loopback only, since bind is not set: "bind \* -::\*" listens on all/,
  );
  assert.equal(said('requirepass x\nbind 127.0.0.1'), '');
  assert.match(
    said('bind 0.0.0.0\nprotected-mode no'),
    /any client that reaches the port can read and change all data/,
  );
  assert.equal(said('bind 0.0.0.0\nprotected-mode no\nrequirepass x'), '');
});

test('CONFIG SET changes all or nothing, with the errors of Redis', async () => {
  const config = load('');
  const failed = (name: string, why: string): string =>
    `ERR CONFIG SET failed (possibly related to argument '${name}') - ${why}`;
  const cases: readonly [[string, string][], string][] = [
    [
      [
        ['timeout', '5'],
        ['nosuch', '1'],
      ],
      "ERR Unknown option or number of arguments for CONFIG SET - 'nosuch'",
    ],
    [
      [
        ['timeout', '5'],
        ['Timeout', '6'],
      ],
      failed('Timeout', 'duplicate parameter'),
    ],
    [
      [
        ['timeout', '5'],
        ['maxclients', '0'],
      ],
      failed('maxclients', 'argument must be between 1 and 4294967295 inclusive'),
    ],
    [
      [['slowlog-max-len', '-1']],
      failed('slowlog-max-len', 'argument must be between 0 and 9223372036854775807 inclusive'),
    ],
    [[['maxmemory', 'x']], failed('maxmemory', 'argument must be a memory value')],
    [[['databases', '4']], failed('databases', "can't set immutable config")],
    [[['dir', '/tmp']], failed('dir', "can't set protected config")],
    [[['save', '1 x']], failed('save', 'Invalid save parameters')],
    [
      [['notify-keyspace-events', 'Q']],
      failed('notify-keyspace-events', "Invalid event class character. Use 'Ag$lshzxeKEtmdn'."),
    ],
  ];
  for (const [pairs, error] of cases) assert.equal(await refusal(config, ...pairs), error);
  assert.equal(config.get('timeout'), 0);
  assert.equal(await refusal(config, ['TIMEOUT', '5'], ['save', '']), 'OK');
  assert.deepEqual(shown(config, 'timeout', 'save'), { timeout: '5', save: '' });
});

test('a listener that refuses undoes the whole change', async () => {
  const config = load('');
  const heard: number[] = [];
  config.follow('timeout', (seconds) => void heard.push(seconds));
  config.onChange('port', (port) => {
    if (port === 1) throw new OptionError('Unable to listen on this port. Check server logs.');
  });
  assert.match(await refusal(config, ['timeout', '9'], ['port', '1']), /argument 'port'\) - Unable to listen/);
  assert.deepEqual([config.get('timeout'), config.get('port')], [0, 6379]);
  assert.deepEqual(heard, [0, 9, 0]);
});

test('CONFIG REWRITE keeps comments and order', async () => {
  const config = load('# top\nport 7000\n\nsave 900 1\n# mid\nsave 300 10\ntimeout 0010\nmaxclients 5\n# end\n');
  await config.set([
    ['save', '60 1'],
    ['timeout', '10'],
    ['maxclients', '10000'],
    ['requirepass', 'a b\n"'],
    ['loglevel', 'debug'],
  ]);
  config.rewrite(disk);
  const text = readFileSync(config.path as string, 'utf8');
  assert.equal(
    text,
    [
      '# top',
      'port 7000',
      '',
      'save 60 1',
      '# mid',
      'timeout 0010',
      'maxclients 10000',
      '# end',
      '# Generated by CONFIG REWRITE',
      'requirepass "a b\\x0a\\""',
      'loglevel debug',
      '',
    ].join('\n'),
  );
  const again = Config.load(disk, { path: config.path });
  assert.deepEqual(again.matching(['*']), config.matching(['*']));
  again.rewrite(disk);
  assert.equal(readFileSync(config.path as string, 'utf8'), text);
});

test('a renamed directive keeps its released name, and CONFIG REWRITE adds no line that a release cannot read', async () => {
  const rewritten = async (text: string, name: string): Promise<string[]> => {
    const config = load(text);
    await config.set([[name, 'no']]);
    assert.equal(config.get('cluster-leases'), 'no');
    assert.deepEqual(config.matching(['cluster-journals']), [['cluster-journals', 'no']]);
    config.rewrite(disk);
    return readFileSync(config.path as string, 'utf8').match(/^cluster-.*/gm) ?? [];
  };
  assert.equal(load('cluster-journals slot\n').get('cluster-leases'), 'slot');
  assert.deepEqual(await rewritten('', 'cluster-leases'), ['cluster-journals no']);
  assert.deepEqual(await rewritten('cluster-journals slot\n', 'cluster-leases'), ['cluster-journals no']);
  assert.deepEqual(await rewritten('cluster-leases slot\n', 'cluster-journals'), ['cluster-leases no']);
});

test('CONFIG REWRITE without a file is refused', () => {
  assert.throws(
    () => Config.initial().rewrite(disk),
    new ConfigSetError('ERR The server is running without a config file'),
  );
});

test('words of any bytes survive text and quoting', () => {
  fc.assert(
    fc.property(fc.array(fc.uint8Array({ maxLength: 12 }), { maxLength: 5 }), (words) => {
      const texts = words.map(textOfBytes);
      assert.deepEqual(
        texts.map((text) => [...bytesOfText(text)]),
        words.map((word) => [...word]),
      );
      const line = Buffer.from(['name', ...texts.map(quoteWord)].join(' ')).toString('latin1');
      assert.deepEqual(parseLine(line), { name: 'name', words: texts });
    }),
  );
});

test('any line is words or unbalanced, never an exception', () => {
  fc.assert(fc.property(fc.uint8Array(), (line) => void parseLine(Buffer.from(line).toString('latin1'))));
});

test('bytes that are no UTF-8 stay as they are, also through CONFIG REWRITE', async () => {
  const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1');
  const path = file('');
  writeFileSync(path, latin1('# Serveur du caf\xe9\r\nrequirepass caf\xe9\r\ntimeout 5\r\n'));
  const config = Config.load(disk, { path });
  assert.deepEqual(bytesOfText(config.get('requirepass')), latin1('caf\xe9'));
  await config.set([['timeout', '6']]);
  config.rewrite(disk);
  assert.deepEqual(readFileSync(path), latin1('# Serveur du caf\xe9\r\nrequirepass caf\xe9\r\ntimeout 6\r\n'));
  await config.set([['requirepass', textOfBytes(latin1('\xe9t\xe9'))]]);
  config.rewrite(disk);
  assert.match(readFileSync(path, 'latin1'), /^requirepass "\\xe9t\\xe9"\r$/m);
  assert.deepEqual(bytesOfText(Config.load(disk, { path }).get('requirepass')), latin1('\xe9t\xe9'));
});

test('files as Windows and old programs write them', () => {
  assert.equal(load('\ufeffport 7000\r\ntimeout 5\r\n').get('port'), 7000);
  assert.equal(load('# top\rport 7000\rtimeout 5\r').get('port'), 7000);
  const utf16 = file('');
  writeFileSync(utf16, Buffer.from('\ufeffport 7000\n', 'utf16le'));
  assert.throws(() => Config.load(disk, { path: utf16 }), /is not a text file, or is UTF-16: save it as UTF-8/);
  const odd = load('requirepass \u201csecret\u201d\npidfile à');
  assert.deepEqual([odd.get('requirepass'), odd.get('pidfile')], ['\u201csecret\u201d', 'à']);
  assert.match(odd.warnings[0] ?? '', /:1: requirepass: \u201c is treated as part of the value: use " for quotes$/);
});

test('arguments before the first flag are a problem', () => {
  const found: { place: string; message: string }[] = [];
  assert.deepEqual(directivesOfArguments(['x', '--port', '1'], found), [
    { place: '--port', name: 'port', words: ['1'] },
  ]);
  assert.deepEqual(found, [{ place: 'command line', message: "'x' is not a --directive" }]);
});

test('maxclients leaves files for the data', async () => {
  const warnings: string[] = [];
  const ignore = (): void => undefined;
  const log = { debug: ignore, info: ignore, warn: (message: string) => void warnings.push(message), error: ignore };
  const config = load('');
  await boundClients(config, 1_048_576, log);
  assert.deepEqual(shown(config, 'maxclients'), { maxclients: '10000' });
  const bounded = load('');
  await boundClients(bounded, 1_024, log);
  assert.deepEqual(shown(bounded, 'maxclients'), { maxclients: '768' });
  assert.equal(warnings.length, 1);
  assert.match(await refusal(bounded, ['maxclients', '769']), /not able to handle .* try with 768/);
  assert.equal(await refusal(bounded, ['maxclients', '10']), 'OK');
});
