// Runs everything that CI runs, cheapest first: the static checks, the unit tests and simulations, and then the suites
// that need the executable. It prints output only for failed steps. Seeds are fixed, so every run has the same tests.
//
//   scripts/test            everything
//   scripts/test --quick    the static checks and the unit tests, without the simulations and the executable
//
// With `--update-timings`, it also rewrites test/timings.json, which lets the runner start the slowest files first.

import { Glob } from 'bun'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isAvailable, MISSING_REQUIREMENT_PREFIX } from '../test/support/host.ts'

const ROOT = join(import.meta.dir, '..')
const BINARY = join(ROOT, 'dist/naru')
const CLIENT = join(ROOT, 'dist/client')
const PAGE_FOLDER = 'src/edge/console/page'

const SHOWN_CHARS_MAX = 20_000
const SLOWEST_SHOWN = 8
const XML_ENTITIES: Readonly<Record<string, string>> = { amp: '&', apos: "'", gt: '>', lt: '<', quot: '"' }

interface Step {
  name: string
  command: string[]
  env?: Record<string, string>
  /** The step is skipped if the host lacks one of these programs or capabilities. */
  requires?: string[]
}

interface Outcome {
  passed: number
  failed: number
  skipped?: number
}

const tool = (name: string) => join(ROOT, 'node_modules/.bin', name)
const script = (name: string, ...args: string[]) => ['bun', join(ROOT, 'scripts', name), ...args]

const STATIC: readonly Step[] = [
  { name: 'types', command: ['bun', 'check', '--no-script', '-p', 'src'] },
  { name: 'types of the core, without platform APIs', command: ['bun', 'check', '--no-script', '-p', 'src/core'] },
  { name: 'types of the browser pages', command: ['bun', 'check', '--no-script', '-p', PAGE_FOLDER] },
  { name: 'lint', command: [tool('oxlint'), '--type-aware'] },
  // Generated documents and Markdown are not formatted.
  {
    name: 'format',
    command: ['bun', 'fmt', '--no-script', '--check', '--ignore-pattern=openapi/**', '--ignore-pattern=*.md'],
  },
  { name: 'layers', command: script('layers.ts') },
  { name: 'unused code', command: [tool('knip')] },
  { name: 'OpenAPI and AsyncAPI documents are up to date', command: script('openapi.ts', '--check') },
  { name: 'docs/reference is up to date', command: script('reference.ts', '--check') },
  { name: 'openapi/client is up to date', command: script('client.ts', '--check') },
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

const IS_QUICK = process.argv.includes('--quick')
/** The default test timeout. Tests that need longer set their own. */
const TEST = ['bun', 'test', '--only-failures', '--timeout=60000', '--timings=test/timings.json']
if (process.argv.includes('--update-timings')) TEST.push('--update-timings')

const UNIT: Step = {
  name: IS_QUICK ? 'unit tests' : 'unit tests and simulations',
  command: [
    ...TEST,
    '--parallel=2',
    './test/core',
    './test/edge',
    './test/tidy.test.ts',
    ...(IS_QUICK ? [] : ['./test/sim']),
  ],
}
const BUILDS: readonly Step[] = [
  { name: 'build', command: script('build.ts') },
  { name: 'client build', command: script('build.ts', '--client') },
]
/** Sends a fixed set of requests. `scripts/nightly` runs it for longer. */
const PROPERTIES: Step = {
  name: 'Schemathesis against the served OpenAPI document',
  command: [join(ROOT, 'scripts/properties')],
  requires: ['python venv'],
}
/** `scripts/nightly` runs six more generators. The first run installs the generator, so it has a low priority. */
const GENERATED: Step = {
  name: 'generated Python client',
  command: ['nice', join(ROOT, 'scripts/generated/run'), 'openapi-python-client'],
  requires: ['python venv', 'curl'],
}
const BUILT: Step = {
  name: 'client, compatibility, conformance and end-to-end tests',
  // These tests mostly wait, so more of them run at once than there are cores.
  command: [...TEST, '--parallel=3', ...testFiles('{client,compat,conformance,e2e}')],
  env: { NARU_BINARY: BINARY, NARU_CLIENT: CLIENT },
}

function testFiles(folders: string): string[] {
  return [...new Glob(`./test/${folders}/**/*.test.ts`).scanSync(ROOT)].sort()
}

async function run({ name, command, env = {}, requires = [] }: Step): Promise<Outcome> {
  const missing = requires.filter((requirement) => !isAvailable(requirement))
  if (missing.length > 0) {
    console.log(`skip  ${name}: requires ${missing.join(', ')}`)
    return { passed: 0, failed: 0, skipped: 1 }
  }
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
  const report = isTests ? await readAndDelete(times) : ''
  if (report !== '') console.log(`      slowest: ${listSlowestFiles(report)}`)
  const skipped = listSkippedTests(report, out + err)
  for (const line of skipped) console.log(`skip  ${line}`)
  if (!ok) console.log(tailOf(`${out}${err}`))
  if (counted === null) return ok ? { passed: 1, failed: 0 } : { passed: 0, failed: 1 }
  return { passed: counted.passed, failed: Math.max(counted.failed, ok ? 0 : 1), skipped: skipped.length }
}

/** Returns the text of a file and deletes the file. Returns an empty string if it does not exist. */
async function readAndDelete(path: string): Promise<string> {
  const file = Bun.file(path)
  if (!(await file.exists())) return ''
  const text = await file.text()
  await file.delete()
  return text
}

/** Lists each skipped test in the runner's JUnit report, with the missing requirements that its file logged. */
function listSkippedTests(report: string, output: string): string[] {
  const notices = [
    ...Bun.stripANSI(output).matchAll(new RegExp(`${MISSING_REQUIREMENT_PREFIX}(.+) requires (.+)`, 'g')),
  ]
  return [...report.matchAll(/<testcase name="([^"]*)"[^>]* file="([^"]+)"[^>]*>\s*<skipped/g)].map(
    ([, title, file]) => {
      const missing = new Set(notices.filter(([, path]) => path.endsWith(file)).map(([, , requirement]) => requirement))
      const reason = missing.size > 0 ? `requires ${[...missing].join(', ')}` : 'not applicable to this configuration'
      return `${file} (${reason}): ${title.replaceAll(/&(\w+);/g, (entity, name: string) => XML_ENTITIES[name] ?? entity)}`
    },
  )
}

/** Lists the slowest test files in the runner's JUnit report. */
function listSlowestFiles(report: string): string {
  const files = [...report.matchAll(/^  <testsuite name="test\/([^"]+)\.test\.ts".* time="([\d.]+)"/gm)]
  const slowest = files.map(([, name, time]) => ({ name, s: Number(time) })).toSorted((a, b) => b.s - a.s)
  return slowest
    .slice(0, SLOWEST_SHOWN)
    .map(({ name, s }) => `${name} ${s.toFixed(0)} s`)
    .join(', ')
}

function tailOf(output: string): string {
  return output.length <= SHOWN_CHARS_MAX ? output.trimEnd() : `…${output.slice(-SHOWN_CHARS_MAX).trimEnd()}`
}

/** Parses Bun's summary lines, such as ` 12 pass` and ` 0 fail`. */
function countOf(output: string): Outcome | null {
  const plain = Bun.stripANSI(output)
  const passed = /^ *(\d+) pass$/m.exec(plain)
  const failed = /^ *(\d+) fail$/m.exec(plain)
  return passed === null || failed === null ? null : { passed: Number(passed[1]), failed: Number(failed[1]) }
}

/** Runs two steps at a time, because each uses at least one core. */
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
if (!IS_QUICK) {
  const built = await runAll(BUILDS)
  outcomes.push(...built)
  if (built.every(({ failed }) => failed === 0)) outcomes.push(...(await runAll([PROPERTIES, BUILT, GENERATED])))
}
const passed = outcomes.reduce((sum, outcome) => sum + outcome.passed, 0)
const failed = outcomes.reduce((sum, outcome) => sum + outcome.failed, 0)
const skipped = outcomes.reduce((sum, outcome) => sum + (outcome.skipped ?? 0), 0)
if (skipped > 0) console.log(`${skipped} skipped (listed above)`)
console.log(`${passed} passed, ${failed} failed`)
process.exit(failed === 0 ? 0 : 1)
