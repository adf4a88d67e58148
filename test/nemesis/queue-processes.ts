/** Sidekiq and Celery as Debian ships them, each with a worker process and a producer process. */

import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { PYTHON } from '../support/programs.ts';
import { scratch } from '../support/scratch.ts';
import { startProgram } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import type { Endpoint, QueueLoad } from './queue-load.ts';

/** A job appends its id to the file `done`. The producer reads ids, and prints for each whether it was added. */
interface Application {
  readonly files: Readonly<Record<string, string>>;
  readonly worker: readonly [string, ...string[]];
  readonly producer: readonly [string, ...string[]];
  /** What the worker prints when it has started. */
  readonly started: RegExp;
  /** Both libraries take a job out of the queue before they do it, so a broken connection can lose this many. */
  readonly mayLose: number;
}

export const SIDEKIQ: Application = {
  files: {
    'job.rb': `require 'sidekiq'
if ENV['SENTINELS']
  redis = { url: 'redis://mymaster', sentinels: JSON.parse(ENV['SENTINELS'], symbolize_names: true), network_timeout: 2 }
  Sidekiq.configure_server { |config| config.redis = redis }
  Sidekiq.configure_client { |config| config.redis = redis }
end
class Job
  include Sidekiq::Job
  def perform(id)
    File.open('done', 'a') { |file| file.write("#{id}\\n") }
  end
end
`,
    'add.rb': `require_relative 'job'
STDOUT.sync = true
STDIN.each_line do |line|
  id = line.to_i
  begin
    Job.perform_async(id)
    puts "#{id} added"
  rescue StandardError => error
    puts "#{id} #{error.inspect}"
  end
end
`,
  },
  worker: ['sidekiq', '-r', './job.rb', '-c', '10'],
  producer: ['ruby', 'add.rb'],
  started: /Running in ruby/,
  mayLose: 10,
};

/** Without these, a worker of Celery 5.2 often stops taking jobs after it has reconnected, also to redis-server. */
const RECONNECTING = ['--without-heartbeat', '--without-gossip', '--without-mingle'];

export const CELERY: Application = {
  files: {
    'jobs.py': `import json, os, socket
from celery import Celery
if 'SENTINELS' in os.environ:
    app = Celery('jobs', broker=';'.join('sentinel://{host}:{port}'.format(**each) for each in json.loads(os.environ['SENTINELS'])))
    app.conf.broker_transport_options = {'master_name': 'mymaster', 'socket_timeout': 2, 'sentinel_kwargs': {'socket_timeout': 0.5},
        'socket_keepalive': True, 'socket_keepalive_options': {socket.TCP_KEEPIDLE: 1, socket.TCP_KEEPINTVL: 1, socket.TCP_USER_TIMEOUT: 3000}}
else:
    app = Celery('jobs', broker=os.environ['REDIS_URL'])

@app.task
def job(id):
    with open('done', 'a') as file:
        file.write(f'{id}\\n')
`,
    'add.py': `import sys
from jobs import job
for line in sys.stdin:
    id = int(line)
    try:
        job.delay(id)
        print(id, 'added', flush=True)
    except Exception as error:
        print(id, repr(error), flush=True)
`,
  },
  worker: [PYTHON, '-u', '-m', 'celery', '-A', 'jobs', 'worker', '--concurrency', '2', ...RECONNECTING],
  producer: [PYTHON, 'add.py'],
  started: /\[queues]/,
  mayLose: 8,
};

export async function startApplication(
  application: Application,
  [from, to]: readonly [Endpoint, Endpoint],
): Promise<QueueLoad> {
  const directory = scratch();
  for (const [name, text] of Object.entries({ ...application.files, done: '' }))
    writeFileSync(join(directory, name), text);
  const at = (endpoint: Endpoint): Record<string, string> =>
    typeof endpoint === 'number'
      ? { REDIS_URL: `redis://127.0.0.1:${endpoint}` }
      : { SENTINELS: JSON.stringify(endpoint) };
  const worker = startProgram(application.worker, { directory, environment: at(to) });
  await until('the worker has started', () => !worker.running || application.started.test(worker.output));
  if (!worker.running) throw new Error(`the worker ended at its start:\n${worker.output}`);
  const [command, ...words] = application.producer;
  const env = { ...process.env, ...at(from) };
  const producer = spawn(command, words, { cwd: directory, env, stdio: ['pipe', 'pipe', 'ignore'] });
  const waiting = new Map<number, (line: string) => void>();
  createInterface(producer.stdout).on('line', (line) => waiting.get(Number.parseInt(line, 10))?.(line));
  return {
    add: (id) =>
      new Promise<void>((resolve, reject) => {
        waiting.set(id, (line) => (line === `${id} added` ? resolve() : reject(new Error(line))));
        producer.stdin.write(`${id}\n`);
      }),
    get done() {
      const done = new Map<number, number>();
      const ids = readFileSync(join(directory, 'done'), 'latin1').split('\n').slice(0, -1).map(Number);
      for (const id of ids) done.set(id, (done.get(id) ?? 0) + 1);
      return done;
    },
    taken: new Map(),
    mayLose: application.mayLose,
    worker,
    stateOf: () => Promise.resolve('unknown'),
    close: async () => {
      producer.kill();
      await worker.stop();
    },
  };
}
