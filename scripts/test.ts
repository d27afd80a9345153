// All that CI runs, in the order of what fails cheapest: the static checks, the unit tests, then the executable is built and the
// client's, conformance and end-to-end suites run against it. Output is shown for what failed.
//
//   scripts/test            everything, of the long suites every sixth one by turns
//   scripts/test --all      these, too
//   scripts/test --quick    without the executable

import { Glob } from 'bun'
import { existsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { rotatingSample, ROTATION_SEED } from '../test/sim/seeds.ts'

const ROOT = join(import.meta.dir, '..')
const BINARY = join(ROOT, 'dist/naru')
const CLIENT = join(ROOT, 'dist/client')
const PAGE_FOLDER = 'src/edge/console/page'

const SHOWN_CHARS_MAX = 20_000
const SLOWEST_SHOWN = 8

interface Step {
  name: string
  command: string[]
  env?: Record<string, string>
}

interface Outcome {
  passed: number
  failed: number
}

const tool = (name: string) => join(ROOT, 'node_modules/.bin', name)
const script = (name: string, ...args: string[]) => ['bun', join(ROOT, 'scripts', name), ...args]

const STATIC: readonly Step[] = [
  { name: 'types', command: ['bun', 'check', '--no-script'] },
  { name: 'types of the core, which sees no platform', command: ['bun', 'check', '--no-script', '-p', 'src/core'] },
  { name: 'types of the pages, which see a browser', command: ['bun', 'check', '--no-script', '-p', PAGE_FOLDER] },
  { name: 'lint', command: [tool('oxlint'), '--type-aware'] },
  // emitted documents are laid out by what emits them, prose by who writes it
  {
    name: 'format',
    command: ['bun', 'fmt', '--no-script', '--check', '--ignore-pattern=openapi/**', '--ignore-pattern=*.md'],
  },
  { name: 'layers', command: script('layers.ts') },
  { name: 'unused code', command: [tool('knip')] },
  { name: 'openapi and asyncapi are what the shapes emit', command: script('openapi.ts', '--check') },
  { name: 'docs/reference is up to date', command: script('reference.ts', '--check') },
  { name: 'the client is what openapi generates', command: script('client.ts', '--check') },
  {
    name: 'openapi and asyncapi lint',
    command: [
      tool('redocly'),
      'lint',
      'openapi/openapi.json',
      'openapi/asyncapi.json',
      '--config',
      'openapi/redocly.yaml',
    ],
    env: { REDOCLY_TELEMETRY: 'off', REDOCLY_SUPPRESS_UPDATE_NOTICE: 'true' },
  },
]

/** Each file in a world of its own; files share the cores. */
const TEST = ['bun', 'test', '--parallel=2', '--only-failures']
/** Brokers under load and crash are slow where cores are few; each test says so itself, this is for the rest. */
const TEST_MS_MAX = '--timeout=20000'

const UNIT: Step = {
  name: 'unit tests',
  command: [...TEST, TEST_MS_MAX, ...testFolders(['core', 'edge', 'sim', 'tidy.test.ts'])],
}
const BUILDS: readonly Step[] = [
  { name: 'build', command: script('build.ts') },
  { name: 'build of the client', command: script('build.ts', '--client') },
]
/** A part of what `scripts/nightly` runs for longer. */
const PROPERTIES: Step = {
  name: 'requests that the served document allows and forbids',
  command: [join(ROOT, 'scripts/properties'), '--seconds', '35'],
}
/**
 * Python or Go, by turns, and Python where there is no Go; `scripts/nightly` has these and five more. On a bare machine the generator is
 * installed or compiled first, which gives way to the tests beside it.
 */
const GENERATORS = ['openapi-python-client', ...(Bun.which('go') === null ? [] : ['oapi-codegen'])]
const GENERATOR = GENERATORS[ROTATION_SEED % GENERATORS.length]
const GENERATED: Step = {
  name: `a client that ${GENERATOR} generates from the served document`,
  command: ['nice', join(ROOT, 'scripts/generated/run'), GENERATOR],
}
/**
 * The suites that take most of the processor, 10 to 30 s each. To stay below ten minutes on two cores each version of the sources runs
 * every sixth one, by turns; scripts/nightly runs all.
 */
const LONG_NAMES =
  'admin-tasks archive-broker-crash archive-readers browser browser-access browser-origins cli cli-exit cluster ' +
  'cluster-access cluster-failover cluster-views commands compaction console console-resilience corruption ' +
  'cursors-over-failover dashboards delivery descriptors disk-freed doctor event-loop-latency groups-churn ' +
  'groups-cli groups-replicated idle-connections jwt key-ownership metadata-record options peer-encryption ' +
  'pictures push queue-topics queues-cluster queues-soak remote-partitions restore schedules-cluster ' +
  'schedules-soak stale-metadata storage tables-wide transactions-failover unreadable-files upgrade'
const LONG = LONG_NAMES.split(' ')
/** These take minutes, or times of a machine that does nothing else: scripts/nightly runs each alone. */
const ALONE = ['alerts', 'crowded']
const BUILT: Step = {
  name: 'client, compatibility, conformance and end to end, on the executable',
  // Much of it is waiting, so there are more of them than cores.
  command: [
    'bun',
    'test',
    '--parallel=3',
    '--only-failures',
    TEST_MS_MAX,
    ...testFolders(['client', 'compat', 'conformance']),
    ...endToEnd(),
  ],
  env: { NARU_BINARY: BINARY, NARU_CLIENT: CLIENT },
}

function testFolders(names: readonly string[]): string[] {
  return names.filter((name) => existsSync(join(ROOT, 'test', name))).map((name) => `./test/${name}`)
}

function endToEnd(): string[] {
  const taken = process.argv.includes('--all') ? LONG : rotatingSample(6, LONG.length).map((n) => LONG[n - 1])
  const files = [...new Glob('./test/e2e/**/*.test.ts').scanSync(ROOT)].sort()
  return files.filter((file) => {
    const name = basename(file, '.test.ts')
    return taken.includes(name) || ![...LONG, ...ALONE].includes(name)
  })
}

async function run({ name, command, env = {} }: Step): Promise<Outcome> {
  const started = performance.now()
  const isTests = command[1] === 'test'
  const times = join(tmpdir(), `naru-tests-${process.pid}.xml`)
  const timed = isTests ? [...command, '--reporter=junit', `--reporter-outfile=${times}`] : command
  const child = Bun.spawn(timed, {
    cwd: ROOT,
    env: { ...process.env, ...env },
    stdin: 'ignore',
    stdout: 'pipe',
    stderr: 'pipe',
  })
  const [out, err, code] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited])
  const counted = isTests ? countOf(out + err) : null
  const ok = code === 0 && (!isTests || (counted !== null && counted.passed > 0))
  const figures = counted === null ? '' : `  ${counted.passed} passed, ${counted.failed} failed`
  console.log(`${ok ? 'ok  ' : 'FAIL'}  ${name}  ${((performance.now() - started) / 1000).toFixed(1)} s${figures}`)
  if (isTests) console.log(`      slowest: ${await slowestOf(times)}`)
  if (!ok) console.log(tailOf(`${out}${err}`))
  if (counted === null) return ok ? { passed: 1, failed: 0 } : { passed: 0, failed: 1 }
  return ok ? counted : { passed: counted.passed, failed: Math.max(counted.failed, 1) }
}

/** The files that took longest, by what the runner has written down of each. */
async function slowestOf(times: string): Promise<string> {
  const report = Bun.file(times)
  if (!(await report.exists())) return 'not told'
  const files = [...(await report.text()).matchAll(/^  <testsuite name="test\/([^"]+)\.test\.ts".* time="([\d.]+)"/gm)]
  await report.delete()
  const slowest = files.map(([, name, time]) => ({ name, s: Number(time) })).toSorted((a, b) => b.s - a.s)
  return slowest
    .slice(0, SLOWEST_SHOWN)
    .map(({ name, s }) => `${name} ${s.toFixed(0)} s`)
    .join(', ')
}

function tailOf(output: string): string {
  return output.length <= SHOWN_CHARS_MAX ? output.trimEnd() : `…${output.slice(-SHOWN_CHARS_MAX).trimEnd()}`
}

/** From bun's closing lines, ` 12 pass` and ` 0 fail`. */
function countOf(output: string): Outcome | null {
  const plain = Bun.stripANSI(output)
  const passed = /^ *(\d+) pass$/m.exec(plain)
  const failed = /^ *(\d+) fail$/m.exec(plain)
  return passed === null || failed === null ? null : { passed: Number(passed[1]), failed: Number(failed[1]) }
}

/** Two at a time: each uses a core or more. */
async function runAll(steps: readonly Step[]): Promise<Outcome[]> {
  const outcomes: Outcome[] = []
  const left = [...steps]
  const lane = async () => {
    for (let step = left.shift(); step !== undefined; step = left.shift()) outcomes.push(await run(step))
  }
  await Promise.all([lane(), lane()])
  return outcomes
}

const outcomes = await runAll(STATIC)
outcomes.push(await run(UNIT))
if (!process.argv.includes('--quick')) {
  const built = await runAll(BUILDS)
  outcomes.push(...built)
  if (built.every(({ failed }) => failed === 0)) outcomes.push(...(await runAll([BUILT, PROPERTIES, GENERATED])))
}
const passed = outcomes.reduce((sum, outcome) => sum + outcome.passed, 0)
const failed = outcomes.reduce((sum, outcome) => sum + outcome.failed, 0)
console.log(`${passed} passed, ${failed} failed`)
process.exit(failed === 0 ? 0 : 1)
