// Runs the instrumenter and the sandbox of scripts/mutate on small projects.

import { expect } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Baseline, Sandbox } from '../../scripts/checks/mutation/sandbox.ts'
import { instrument } from '../../scripts/checks/mutation/stryker.ts'
import { createScratchFolder } from '../support/broker-process.ts'
import { suiteRequiring } from '../support/requirements.ts'

const { afterAll, test } = suiteRequiring('bubblewrap')

const project = createScratchFolder('mutation')
const SOURCE_PATH = join(project.folder, 'a.ts')
const SOURCE = `export const isOn = (): boolean => true
export const check = (a: number) => { assert(a > 0); return NARU_INJECT_BUGS && isBugInjected('x') }
export const unselected = false
export async function run(guard) { await guard() }
`
afterAll(() => project.remove())

/** Creates a project with one test. `args` are the arguments of `test` after the name. */
async function createSandbox(args: string): Promise<Sandbox> {
  await Bun.$`git init`.cwd(project.folder).quiet()
  await Bun.write(SOURCE_PATH, SOURCE)
  await Bun.write(join(project.folder, 'a.test.ts'), `import { isOn, run } from './a.ts'\ntest('a', ${args})`)
  return new Sandbox(project.folder, new AbortController().signal)
}

test.each([
  ['passed', '() => void isOn()'],
  ['failed', '() => expect(isOn()).toBe(true)'],
  ['failed', '() => { while (!isOn()); }'],
  ['endless', '() => { if (!isOn()) for (;;); }'],
  ['timeout', 'async () => isOn() || Bun.sleep(1e6), 2_000'],
  ['timeout', 'async () => isOn() || Bun.sleep(1e6)'],
] as const)('the result of a mutant is "%s" for the test %s', async (result, args) => {
  using sandbox = await createSandbox(args)
  const mutants = await instrument(sandbox.checkout, new Map([['a.ts', [[1, 2]]]]))
  expect(mutants).toMatchObject([{ line: 1, original: 'true', replacement: 'false' }])
  const baseline = (await sandbox.measure('a.test.ts')) as Baseline
  expect(baseline.hits).toEqual({ [mutants[0].id]: 1 })
  expect(await sandbox.tryMutant(mutants[0].id, baseline)).toBe(result)
  expect(readFileSync(SOURCE_PATH, 'utf8')).toBe(SOURCE)
})

test('removes an awaited guard', async () => {
  using sandbox = await createSandbox('() => expect(run(() => Promise.reject(new Error()))).rejects.toThrow()')
  const mutants = await instrument(sandbox.checkout, new Map([['a.ts', [[4, 4]]]]))
  expect(mutants).toMatchObject([{ original: 'await guard()', replacement: ';' }])
  expect(await sandbox.tryMutant(mutants[0].id, (await sandbox.measure('a.test.ts')) as Baseline)).toBe('failed')
})

test('a test has its own /tmp and loopback, and cannot change the checkout or reach a server of the host', async () => {
  await using server = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response() })
  using sandbox = await createSandbox(`async () => {
    await expect(fetch('${server.url}')).rejects.toThrow()
    await expect(Bun.file('${SOURCE_PATH}').delete()).rejects.toThrow()
    await expect(Bun.file('a.ts').delete()).rejects.toThrow()
    await Bun.write('/tmp/a', 'a')
    await fetch(Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response() }).url)
  }`)
  expect(await sandbox.measure('a.test.ts')).toMatchObject({ file: 'a.test.ts' })
})
