// The units of the release gate, and the nightly suites that it leaves out.

export interface GateUnit {
  readonly name: string
  /** The nightly suite of which the unit runs all or a part. */
  readonly suite: string
  /** The lane `brokers` runs beside `simulations`, and then beside `packages`. Nothing runs beside the lane `alone`. */
  readonly lane: 'brokers' | 'simulations' | 'packages' | 'alone'
  /** A Bash command. `NARU_SEED` selects its random choices, and `NARU_FAILED_SEEDS` lists the seeds that once failed. */
  readonly command: string
  /** Files and folders in addition to `COMMON_INPUTS`. The files that tests import are inputs too, unlike those of scripts. */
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

function packageSuite(suite: string, budgetMinutes: number, ...inputs: string[]): GateUnit {
  return { ...wholeSuite(suite, budgetMinutes, ...inputs), lane: 'packages' }
}

function kafka(file: string, budgetMinutes: number): GateUnit {
  const command = `test/nightly/kafka/run --clients-only ./test/nightly/kafka/${file}.test.ts`
  return { ...wholeSuite('kafka', budgetMinutes, 'test/nightly/kafka'), name: `kafka_${file}`, command }
}

/** The rest of a simulation's budget is for its earlier failures, its last seed, and the real brokers beside it. */
const NEW_SEEDS_CPU_SHARE = 0.75

/** Runs the seeds that once failed, and then new ones for a fixed CPU time, so that a busy machine tests no fewer. */
function simulation(
  name: string,
  suite: string,
  budgetMinutes: number,
  flags: string,
  failedSeeds: number[] = [],
): GateUnit {
  const run = `bun scripts/checks/sim.ts ${flags} --seeds`
  const command = `for seed in ${failedSeeds.join(' ')} $NARU_FAILED_SEEDS; do ${run} $seed..$seed; done
    ${run} $((NARU_SEED + 1))..$((NARU_SEED + 1000000)) --cpu-seconds ${budgetMinutes * 60 * NEW_SEEDS_CPU_SHARE}`
  return { name: `sim_${name}`, suite, lane: 'simulations', command, inputs: ['test/sim'], budgetMinutes }
}

function crowd(name: string, budgetMinutes: number, selection: string): GateUnit {
  const folder = 'test/nightly/slow-clients'
  const command = `NARU_CROWDS=rotating ${folder}/run test --timeout=3600000 ./${folder}/${selection}`
  return { name: `crowd_${name}`, suite: 'slow_clients', lane: 'alone', command, inputs: [folder], budgetMinutes }
}

export const GATE_UNITS: readonly GateUnit[] = [
  // The units that need the most CPU time come first, because a simulation takes less of it from them than a build does.
  shortSuite('maintenance', 7, 'test/nightly/maintenance', 'test/nightly/kafka/requirements.txt'),
  wholeSuite('previous_release', 11, 'test/nightly/previous-release.test.ts'),
  kafka('clients', 3),
  kafka('failover', 2),
  shortSuite('cluster', 2, 'test/e2e/soak.ts'),
  shortSuite('upgrades', 5, 'test/compat'),
  shortSuite('kept_jobs', 3, 'test/nightly/kept-jobs.test.ts'),
  {
    ...wholeSuite('job_features', 1, 'test/nightly/job-features.test.ts'),
    command: 'NARU_SCALE=0.1 bun test ./test/nightly/job-features.test.ts',
  },
  wholeSuite('bounds', 2, 'test/nightly/bounds'),
  wholeSuite('recoveries', 2, 'test/nightly/recoveries.test.ts', 'docs'),
  wholeSuite('roles', 2, 'test/nightly/cloud/roles.test.ts'),
  wholeSuite('single_sign_on', 3, 'test/nightly/cloud/single-sign-on.test.ts', 'docs'),

  simulation('raft', 'sim', 1, '--world raft', [52703600]),
  simulation('quorum', 'sim', 1, '--world quorum', [1019583995]),
  simulation('group', 'sim', 1, '--world group'),
  simulation('queue', 'sim', 1, '--world queue'),
  simulation('cluster', 'sim', 3, '--world cluster'),
  simulation(
    'services',
    'sim',
    3,
    '--world cluster --queues --schedules --push --relays --key-index',
    [799281547, 906784517, 431907230],
  ),
  simulation('maintenance', 'maintenance_sim', 3, '--world maintenance', [906784479]),
  simulation('maintenance_large', 'maintenance_sim', 2, '--world maintenance --large-records', [1, 2]),
  simulation('kafka', 'kafka_sim', 2, '--world cluster --kafka-only'),
  simulation('ledger', 'keep', 1, '--world ledger', [1017657422, 775383412, 5047, 5139]),
  simulation('keep', 'keep', 1, '--world cluster --keep', [11421250]),
  simulation('backup', 'restores', 2, '--world backup --keep', [11421095, 11421182, 28403235, 28403244]),
  simulation('job_features', 'job_features', 1, '--world cluster --job-features', [737332091, 1061177494]),
  simulation('job_restores', 'job_features', 1, '--world backup --job-features', [1061177494]),
  simulation('disaster', 'disasters', 1, '--world disaster'),
  simulation('filters', 'filters', 1, '--world cluster --filters --transactions', [737332103]),
  simulation('resizes', 'resize', 1, '--world cluster --resizes'),
  simulation('large_records', 'large_records', 1, '--world cluster --large-records --queues', [14]),
  simulation('erasures', 'sim', 2, '--world cluster --erasures', [737332090, 1061177494]),
  simulation('cuts', 'cuts', 2, '--world cluster --cuts', [942652951, 1061177495]),
  simulation('impairments', 'impairments', 1, '--world cluster --impairments'),
  {
    name: 'sim_fault_pairs',
    suite: 'impairments',
    lane: 'simulations',
    command: 'NARU_PAIR_SEEDS=1..20 bun test --timeout=300000 ./test/sim/cluster/fault-pairs.test.ts',
    inputs: ['test/sim'],
    budgetMinutes: 1,
  },

  packageSuite('install', 6, 'test/nightly/install.test.ts', 'docs'),
  packageSuite(
    'javascript_hosts',
    5,
    'test/nightly/javascript-hosts.test.ts',
    'test/client/hosts',
    'docs/guides/functions.md',
  ),
  packageSuite('python_hosts', 5, 'test/nightly/python', 'test/client-python', 'docs'),

  crowd('all_rows', 6, `crowds.test.ts -t 'all rows'`),
  crowd('floods', 2, 'floods.test.ts'),
  crowd('frames', 3, 'frames.test.ts'),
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
  'A simulation checks the same rules in less time': ['wrong_clock', 'push', 'keys', 'endings'],
  'CI tests the feature, and the suite adds examples, sizes or third-party programs': [
    'streamed_answer',
    'languages',
    'audit',
    'alerts',
    'senders',
    'sqs',
    'console',
    'shop',
    'topic_restores',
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
