// The units of the release gate, and the nightly suites that it leaves out.

export interface GateUnit {
  readonly name: string
  /** The nightly suite of which the unit runs all or a part. */
  readonly suite: string
  /** The lanes `brokers` and `simulations` run beside each other. Nothing runs beside the lane `alone`. */
  readonly lane: 'brokers' | 'simulations' | 'alone'
  /** A Bash command. `NARU_SEED` selects its random choices, and `NARU_FAILED_SEEDS` lists the seeds that once failed. */
  readonly command: string
  /** Files and folders in addition to `COMMON_INPUTS`. The files that they import are inputs too. */
  readonly inputs: readonly string[]
  /** The unit's share of the gate's time on two idle cores. */
  readonly budgetMinutes: number
}

export const COMMON_INPUTS = [
  'src',
  'openapi',
  'scripts',
  'test/support',
  'package.json',
  'bun.lock',
  'bunfig.toml',
  'tsconfig.json',
]

function wholeSuite(suite: string, budgetMinutes: number, ...inputs: string[]): GateUnit {
  return { name: suite, suite, lane: 'brokers', command: `scripts/nightly ${suite}`, inputs, budgetMinutes }
}

function shortSuite(suite: string, budgetMinutes: number, ...inputs: string[]): GateUnit {
  return { ...wholeSuite(suite, budgetMinutes, ...inputs), command: `scripts/nightly --short ${suite}` }
}

function kafka(file: string, budgetMinutes: number): GateUnit {
  const command = `test/nightly/kafka/run --clients-only ./test/nightly/kafka/${file}.test.ts`
  return { ...wholeSuite('kafka', budgetMinutes, 'test/nightly/kafka'), name: `kafka_${file}`, command }
}

/** Runs the seeds that once failed, and then `count` new ones. */
function simulation(
  name: string,
  suite: string,
  budgetMinutes: number,
  flags: string,
  count: number,
  failedSeeds: number[] = [],
): GateUnit {
  const run = `bun scripts/checks/sim.ts ${flags} --seeds`
  const command = `for seed in ${failedSeeds.join(' ')} $NARU_FAILED_SEEDS; do ${run} $seed..$seed; done
    ${run} $((NARU_SEED + 1))..$((NARU_SEED + ${count}))`
  return { name: `sim_${name}`, suite, lane: 'simulations', command, inputs: ['test/sim'], budgetMinutes }
}

function crowd(name: string, budgetMinutes: number, selection: string): GateUnit {
  const folder = 'test/nightly/slow-clients'
  const command = `NARU_CROWDS=rotating ${folder}/run test --timeout=3600000 ./${folder}/${selection}`
  return { name: `crowd_${name}`, suite: 'slow_clients', lane: 'alone', command, inputs: [folder], budgetMinutes }
}

export const GATE_UNITS: readonly GateUnit[] = [
  wholeSuite('previous_release', 10, 'test/nightly/previous-release.test.ts'),
  wholeSuite('upgrades', 7, 'test/compat'),
  shortSuite('maintenance', 6, 'test/nightly/maintenance', 'test/nightly/kafka/requirements.txt'),
  wholeSuite('bounds', 2, 'test/nightly/bounds'),
  shortSuite('cluster', 2, 'test/e2e/soak.ts'),
  shortSuite('kept_jobs', 3, 'test/nightly/kept-jobs.test.ts'),
  wholeSuite('recoveries', 3, 'test/nightly/recoveries.test.ts', 'docs'),
  wholeSuite('install', 3, 'test/nightly/install.test.ts', 'docs'),
  wholeSuite('python_hosts', 3, 'test/nightly/python', 'test/client-python'),
  wholeSuite(
    'javascript_hosts',
    3,
    'test/nightly/javascript-hosts.test.ts',
    'test/client/hosts',
    'docs/guides/functions.md',
  ),
  kafka('clients', 3),
  kafka('failover', 3),

  simulation('raft', 'sim', 1, '--world raft', 200),
  simulation('quorum', 'sim', 1, '--world quorum', 50),
  simulation('group', 'sim', 1, '--world group', 100),
  simulation('queue', 'sim', 2, '--world queue', 100),
  simulation('cluster', 'sim', 8, '--world cluster', 100),
  simulation('services', 'sim', 4, '--world cluster --queues --schedules --push --relays --key-index', 20),
  simulation('maintenance', 'maintenance', 4, '--world maintenance', 20),
  simulation('kafka', 'kafka_sim', 3, '--world cluster --kafka-only', 30),
  simulation('ledger', 'keep', 2, '--world ledger', 15),
  simulation('keep', 'keep', 2, '--world cluster --keep', 15, [11421250]),
  simulation('backup', 'restores', 3, '--world backup --keep', 15, [11421095, 11421182, 28403235, 28403244]),
  simulation('disaster', 'disasters', 2, '--world disaster', 20),
  simulation('filters', 'filters', 2, '--world cluster --filters --transactions', 10),
  simulation('resizes', 'resize', 2, '--world cluster --resizes', 10),
  simulation('large_records', 'large_records', 2, '--world cluster --large-records --queues', 10),
  simulation('cuts', 'cuts', 1, '--world cluster --cuts', 10),
  simulation('impairments', 'impairments', 1, '--world cluster --impairments', 10),
  {
    name: 'sim_fault_pairs',
    suite: 'impairments',
    lane: 'simulations',
    command: 'NARU_PAIR_SEEDS=1..20 bun test --timeout=300000 ./test/sim/cluster/fault-pairs.test.ts',
    inputs: ['test/sim'],
    budgetMinutes: 2,
  },

  crowd('all_rows', 5, `crowds.test.ts -t 'all rows'`),
  crowd('floods', 2, 'floods.test.ts'),
  crowd('frames', 2, 'frames.test.ts'),
  crowd('each_row', 8, `crowds.test.ts -t 'each row'`),
]

/** The suites without a unit, by reason. */
export const OMITTED_SUITES: Readonly<Record<string, readonly string[]>> = {
  'CI runs the same tests with fewer cases or configurations': [
    'tests',
    'client',
    'client_history',
    'python',
    'conformance',
    'properties',
    'fuzz',
    'intake',
    'generated',
    'scale',
    'disks',
    'permissions',
    'archive',
    'points',
  ],
  'It measures durations, so it would have to run alone': ['timing', 'steady_rate', 'bulk_work', 'growth', 'backup'],
  'It finds a fault only in a long run': ['soak', 'queues', 'leaks', 'sustained', 'endurance', 'python_history'],
  'A simulation checks the same rules in less time': ['wrong_clock', 'push', 'keys'],
  'CI tests the feature, and the suite adds examples, sizes or third-party programs': [
    'streamed_answer',
    'languages',
    'audit',
    'alerts',
    'senders',
    'sqs',
    'console',
    'shop',
    'roles',
    'single_sign_on',
  ],
  'It builds for every platform, or installs a deployment platform': [
    'release',
    'deployment',
    'systemd',
    'kubernetes',
    'reproduced',
  ],
  'It measures the tests instead of the product': ['mutation'],
}
